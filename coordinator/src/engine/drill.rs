//! Drills on a live cluster: `quorate drill`. One part goes down for a bounded time, while another node measures what clients notice.
//!
//! - [`ask`]: what operators may ask for, and what is refused; [`shown`]: the plan;
//! - [`orders`]: the part and the measurement as orders;
//! - [`turn`]: notes that clients are answered, and the end.

pub mod ask;
pub mod orders;
mod shown;
#[cfg(test)]
mod tests;
mod turn;

use super::records::{ClusterRecord, OrderRecord};
use quorate_planner::step::StepKind;
use quorate_proto::v1::Problem;

/// Why everything else has to wait.
pub fn in_the_way(record: &ClusterRecord) -> Option<Problem> {
    let drill = record.drill.as_ref()?;
    let watch = record.operation.as_deref().unwrap_or_default();
    Some(
        Problem::new(
            "refused-busy",
            format!("a drill is under way on {}", drill.node),
        )
        .at(record.name.clone())
        .next(format!("quorate operation watch {watch}, then ask again")),
    )
}

/// Written with the order's result.
pub fn note(record: &mut ClusterRecord, ended: &OrderRecord) {
    let Some(drill) = record.drill.as_mut() else {
        return;
    };
    drill.measured |= ended.step == StepKind::Measure;
    drill.returned |= ended.step == StepKind::TakeDown;
}
