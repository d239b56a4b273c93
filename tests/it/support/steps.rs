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

pub fn timed(name: &str, step: impl FnOnce() -> Result<()>) -> Result<()> {
    let start = Instant::now();
    step().with_context(|| format!("step: {name}"))?;
    println!("{name}: {:.0?}", start.elapsed());
    Ok(())
}
