//! The command line that continues a removal.

use quorate_planner::model::Leaving;

pub fn resume(removal: &Leaving) -> String {
    let node = &removal.node;
    match &removal.successor {
        None => format!("quorate node remove {node}"),
        Some(same) if same == node => format!("quorate node replace {node}"),
        Some(other) => format!("quorate node replace {node} {other}"),
    }
}
