//! An application that takes all of the disk or the memory.

mod disk;

use crate::support::wiki::Wiki;
use quorate_tests::runner::Steps;

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    disk::add(steps)
}
