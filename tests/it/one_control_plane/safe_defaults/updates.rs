//! The data before, during and after an update.

use crate::support::wiki::Wiki;
use quorate_tests::runner::Steps;

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps
}
