//! The state of `quorate coordinator rotate-ca`.

use quorate_proto::v1::{CaRotationStage, PendingReason, RotateCaResponse, RotationIntent};
use quorate_text::{clean, clean_lines, group_by};

const COMMAND: &str = "quorate coordinator rotate-ca";

pub fn summary(state: &RotateCaResponse, intent: RotationIntent) -> String {
    let lists = lists(state);
    match (state.stage(), intent) {
        (CaRotationStage::Unspecified, RotationIntent::Unspecified) => format!(
            "No rotation is under way. One would move {} agents to a new CA.\n{}",
            state.pending.len(),
            outside(state)
        ),
        (CaRotationStage::Unspecified, _) => "The coordinator has one CA.\n".to_owned(),
        (CaRotationStage::Paused, _) => format!(
            "The old and the new CA are both trusted.\n{lists}To complete it:  {COMMAND} --complete\nTo roll it back: {COMMAND} --rollback\n"
        ),
        (CaRotationStage::RollingBack, _) => format!(
            "The rollback has begun, and both CAs are still trusted.\n{lists}To discard the new CA: {COMMAND} --rollback\n"
        ),
    }
}

/// What depends on the CA that is dropped.
pub fn lists(state: &RotateCaResponse) -> String {
    let mut text = String::new();
    if !state.pending.is_empty() {
        text += "These agents have not moved. If the rotation ends without them, they have to be enrolled again:\n";
    }
    for (reason, agents) in group_by(&state.pending, |it| it.reason()) {
        let names = Vec::from_iter(agents.iter().map(|it| it.node.as_str())).join(", ");
        let why = match reason {
            PendingReason::Unspecified => "still renewing; see quorate logs NODE agent",
            PendingReason::Away => "away; an agent moves when it returns",
        };
        text += &format!("  - {}: {why}\n", clean(&names));
    }
    text + &outside(state)
}

fn outside(state: &RotateCaResponse) -> String {
    match state.outside.is_empty() {
        true => String::new(),
        false => format!(
            "What else has to change:\n{}",
            clean_lines(state.outside.iter().map(|it| format!("  - {it}")))
        ),
    }
}
