//! Runs the steps of a test in order.

use anyhow::{Context, Result};
use std::time::Instant;

/// Calls each function with the argument, prints how long it took, and stops at the first that fails.
macro_rules! steps {
    ($argument:expr => $($step:path),+ $(,)?) => {
        anyhow::Ok(())$(.and_then(|()| $crate::support::steps::timed(stringify!($step), || $step($argument))))+
    };
}
pub(crate) use steps;

/// Like [`steps`], but only those that are [`is_selected`], so that a test can resume on a kept lab.
macro_rules! selected_steps {
    ($argument:expr => $($step:path),+ $(,)?) => {
        anyhow::Ok(())$(.and_then(|()| match $crate::support::steps::is_selected(stringify!($step)) {
            true => $crate::support::steps::steps!($argument => $step),
            false => Ok(()),
        }))+
    };
}
pub(crate) use selected_steps;

/// With `QUORATE_STEPS=a,b`, only the steps whose names contain `a` or `b` are.
pub fn is_selected(step: &str) -> bool {
    let wanted = std::env::var("QUORATE_STEPS").unwrap_or_default();
    wanted.split(',').any(|part| step.contains(part))
}

pub fn timed(name: &str, step: impl FnOnce() -> Result<()>) -> Result<()> {
    let start = Instant::now();
    step().with_context(|| format!("step: {name}"))?;
    println!("{name}: {:.0?}", start.elapsed());
    Ok(())
}
