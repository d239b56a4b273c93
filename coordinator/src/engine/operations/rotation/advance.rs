//! Stores each stage of a rotation before its steps start, and ends the rotation.

use crate::engine::execute::{Context, completion};
use crate::engine::observe::{View, join_tokens};
use crate::engine::operations::operation::{Effect, discard_leftover};
use crate::engine::state::{desired, load_balancer};
use quorate_planner::health::reachable;
use quorate_planner::model::{ActiveOperation, Advance, Decision, NodeName, Rotation, Stage};
use quorate_proto::v1::Problem;

pub async fn advance(
    cx: &mut Context,
    view: &View,
    rotation: &Rotation,
    decision: &Decision,
) -> Result<Effect, Problem> {
    if view.operation.is_none() {
        return match rotation.other {
            // The operator continues it or rolls it back.
            Some(_) => Ok(Effect::Unchanged),
            None => discard_leftover(cx, view).await,
        };
    }
    match decision.advance {
        Some(Advance::To(stage)) if view.may_start_steps() => {
            enter(cx, view, rotation, stage).await?
        }
        Some(Advance::Complete) => {
            let mut record = view.record.idle();
            if !record.behind.is_empty() {
                let old = rotation.other.iter().map(|other| other.host.clone());
                record.gone.extend(old.chain(rotation.drop.clone()));
            }
            record.retired = load_balancer::retired_after(&view.record, rotation);
            completion::succeed(cx, view, record).await?;
        }
        Some(Advance::To(_)) | None => return Ok(Effect::Unchanged),
    }
    Ok(Effect::Changed)
}

async fn enter(
    cx: &mut Context,
    view: &View,
    rotation: &Rotation,
    stage: Stage,
) -> Result<(), Problem> {
    let mut entered = rotation.clone();
    entered.stage = stage;
    let mut record = view.record.with(ActiveOperation::Rotation(entered));
    let part = |name: &&NodeName| {
        let node = record.spec.node(&name.0);
        node.is_some_and(|node| node.config.member || node.config.worker)
    };
    let away: Vec<String> = reachable::away(&view.facts, &view.intent)
        .iter()
        .filter(part)
        .map(|name| name.0.clone())
        .collect();
    match stage {
        Stage::Accept => {}
        Stage::Switch => {
            record.behind.extend(away);
            record.join_tokens = join_tokens::alive(&view.agents);
            record.spec.cluster.endpoint = Some(desired::endpoint(&rotation.target));
            record.external = rotation.external;
        }
        Stage::Soak | Stage::Drop | Stage::Retire => record.behind.extend(away),
    }
    cx.write(view, &record, &format!("endpoint-{}", stage.word()))
        .await?;
    cx.log(view, "", &stage_message(rotation, stage));
    if stage == Stage::Drop
        && let Some(farewell) = join_tokens::drop_warning(&record, &view.agents)
    {
        cx.log(view, "", &farewell);
    }
    Ok(())
}

fn stage_message(rotation: &Rotation, stage: Stage) -> String {
    let target = &rotation.target;
    match stage {
        Stage::Accept => format!("certificates are to cover {target}"),
        Stage::Switch => {
            format!("{target} is proven to lead to this cluster; everything moves to it")
        }
        Stage::Soak => match &rotation.other {
            Some(other) => format!("everything holds {target}; waiting until nobody dials {other}"),
            None => format!("everything holds {target}"),
        },
        Stage::Drop => "dropping names that are not wanted any more".to_owned(),
        Stage::Retire => "retiring front ends that are not wanted any more".to_owned(),
    }
}
