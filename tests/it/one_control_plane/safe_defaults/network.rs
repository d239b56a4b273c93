//! What visitors and pods can reach.

use crate::support::wiki::Wiki;
use quorate_tests::runner::Steps;

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps
}
