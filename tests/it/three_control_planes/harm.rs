//! Faults and operations in which quorate must do no harm that plain Kubernetes would not do. Each step can also run alone.

use crate::support::production::production_steps;
use anyhow::Result;

#[test]
#[ignore = "runs in tests/run full"]
fn quorate_does_no_harm() -> Result<()> {
    production_steps![
        // One step a line, such as `module::step,`.
    ]
}
