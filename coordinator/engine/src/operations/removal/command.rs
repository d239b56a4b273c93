//! The command line that continues a removal.

use quorate_planner::model::Removal;

pub fn resume(removal: &Removal) -> String {
    let node = &removal.node;
    match &removal.replacement {
        None => format!("quorate node remove {node}"),
        Some(same) if same == node => format!("quorate node replace {node}"),
        Some(other) => format!("quorate node replace {node} {other}"),
    }
}
