//! Lets a list be worked through to its end, and fail with its first problem.

use quorate_proto::v1::Problem;

#[derive(Default)]
pub struct Problems(Option<Problem>);

impl Problems {
    pub fn note<T>(&mut self, result: Result<T, Problem>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(problem) => {
                self.0.get_or_insert(problem);
                None
            }
        }
    }

    pub fn first(self) -> Result<(), Problem> {
        self.0.map_or(Ok(()), Err)
    }
}
