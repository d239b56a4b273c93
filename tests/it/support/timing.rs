//! Prints how long the parts of a step take.

use anyhow::{Context, Result};
use std::time::Instant;

pub fn timed(name: &str, part: impl FnOnce() -> Result<()>) -> Result<()> {
    let start = Instant::now();
    part().with_context(|| name.to_owned())?;
    println!("{name}: {:.0?}", start.elapsed());
    Ok(())
}
