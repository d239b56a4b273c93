//! Takes the rotation of the coordinator's CA to its next stage, and lists what the end of it would lock out.

use crate::server::Components;
use crate::server::connection::Caller;
use quorate_proto::v1::*;
use quorate_system::clock;
use quorate_text::causes::few;
use std::sync::Arc;

pub async fn rotate(
    parts: Components,
    caller: Arc<Caller>,
    request: RotateCaRequest,
) -> Result<RotateCaResponse, Problem> {
    let intent = RotationIntent::try_from(request.intent)
        .map_err(|_| Problem::new(Code::InvalidRequest, "the intent is unknown"))?;
    let auth = &parts.auth;
    let who = caller.identity.to_string();
    if !request.dry_run {
        parts
            .coordinators
            .rotate_ca(&who, &caller.issuer, &request)
            .await?;
    }
    let settling = parts.coordinators.is_ca_settling()?;
    let stage = auth.rotation_stage();
    let dependents = auth.dependents(intent)?;
    let mut outside = Vec::from_iter(dependents.users.iter().filter_map(|it| {
        let (role, name) = it.split_once('/')?;
        (*it != who).then(|| {
            format!("{name} needs a new context: quorate user create {name} --role {role} -o FILE")
        })
    }));
    match (intent, stage) {
        (RotationIntent::RollBack, _)
        | (RotationIntent::Complete, CaRotationStage::Unspecified) => {}
        (RotationIntent::Unspecified | RotationIntent::Complete, _) => {
            outside.extend(at_completion(&parts)?)
        }
    }
    Ok(RotateCaResponse {
        stage: stage.into(),
        pending: Vec::from_iter(dependents.nodes.into_iter().map(|it| pending(&parts, it))),
        outside,
        settling,
        ca_bundle_pem: auth.ca_pem(),
    })
}

fn pending(parts: &Components, node: String) -> PendingAgent {
    let reason = match parts.sessions.is_alive(&node) {
        true => PendingReason::Unspecified,
        false => PendingReason::Away,
    };
    PendingAgent {
        node,
        reason: reason.into(),
    }
}

fn at_completion(parts: &Components) -> Result<Vec<String>, Problem> {
    let tokens = parts.auth.tokens()?;
    let now = clock::unix();
    let live = tokens
        .iter()
        .filter(|it| it.state(now) == CredentialState::Live);
    let (joins, pushes): (Vec<_>, Vec<_>) = live.partition(|token| token.push.is_empty());
    let live = Vec::from_iter(joins.iter().map(|token| token.id.as_str()));
    let mut lines = vec![
        "Other copies of your own context, if they are older than the rotation, must be replaced too.".to_owned(),
    ];
    if !live.is_empty() {
        lines.push(format!(
            "These join tokens pin the old CA, and stop working at the completion: {}. Create new ones after it.",
            few(&live)
        ));
    }
    if !pushes.is_empty() {
        lines.push("The registry's clients need the new CA after the completion: quorate token create --push PREFIX --save-ca FILE".to_owned());
    }
    lines.extend([
        "The console gets a certificate of the new CA at the completion, unless it has its own. Browsers have to accept it again.".to_owned(),
        "Earlier backups do not know the new CA. Take one during the pause, and one after the completion: quorate coordinator backup FILE".to_owned(),
    ]);
    Ok(lines)
}
