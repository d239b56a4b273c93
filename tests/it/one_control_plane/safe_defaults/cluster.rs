//! What a new cluster protects, and what is left after it is forgotten.

use crate::support::wiki::Wiki;
use quorate_tests::runner::Steps;

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps
}
