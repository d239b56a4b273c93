//! The files that people give to quorate, and the location of the backups.

use crate::support::wiki::Wiki;
use quorate_tests::runner::Steps;

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps
}
