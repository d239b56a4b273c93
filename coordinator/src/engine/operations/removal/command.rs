//! The command line that continues a removal.

use quorate_planner::model::Leaving;

/// With which an operator goes on.
pub fn resume(leaving: &Leaving) -> String {
    let node = &leaving.node;
    match &leaving.successor {
        None => format!("quorate node remove {node}"),
        Some(same) if same == node => format!("quorate node replace {node}"),
        Some(other) => format!("quorate node replace {node} {other}"),
    }
}
