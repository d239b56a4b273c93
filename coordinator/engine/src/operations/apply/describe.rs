//! The output of `quorate plan`: the predicted steps, their effect on the quorum, and what the cluster will survive.

use super::architectures;
use super::dropped::Dropped;
use super::resolve::evaluate;
use crate::observe::{Observation, availability, components, versions};
use crate::operations::admission::Admission;
use crate::operations::plan;
use quorate_planner::model::{DesiredState, Facts, NodeName, Outcome};
use quorate_planner::safety::availability::layout;
use quorate_planner::safety::quorum;
use quorate_planner::{health, predict, round};
use quorate_proto::v1::{PlanRequest, PlanResponse, Problem, Severity, ZoneEffect};
use quorate_spec::{APPLICATION, Spec, SpecNode, apt};
use quorate_state::{pending_settings, services};
use quorate_system::clock;
use std::collections::BTreeMap;

pub async fn plan(
    admission: &Admission<'_>,
    request: &PlanRequest,
) -> Result<PlanResponse, Problem> {
    let shared = admission.shared;
    let proposal = match evaluate(admission, request)? {
        Ok(proposal) => proposal,
        Err(refusals) => {
            return Ok(PlanResponse {
                refusals,
                ..PlanResponse::default()
            });
        }
    };
    let deleted = proposal.deleted(admission).await?;
    let is_setting =
        services::keeps_version(&shared.store, &proposal.record.name, &request.attachments);
    let dropped = Dropped::find(admission, &proposal, is_setting).await;
    let record = &proposal.record;
    let Observation { desired, facts, .. } = &proposal.observation;
    let now = proposal.observation.now;
    let mut warnings = warnings(&record.spec, desired, facts);
    warnings.extend_from_slice(&proposal.warnings);
    let ended = versions::support_ended(&record.spec, now);
    warnings.extend(ended.map(
        |problem| match request.attachments.contains_key(APPLICATION) {
            true => format!("{}; ask the vendor for an update", problem.what),
            false => format!("{}; {}", problem.what, problem.next),
        },
    ));
    let agents = shared.agents_of(record);
    let around = availability::surroundings(shared, &record.spec, desired, &agents);
    let lines = components::lines(record, &agents, now);
    let pending_settings = pending_settings::of(record, facts, &lines);
    warnings.extend(pending_settings.iter().map(|it| it.message.clone()));
    let down = lines.iter().filter(|it| it.severity() == Severity::Fatal);
    let down = down.filter_map(|it| it.problem());
    warnings.extend(down.map(|it| format!("the cluster is not healthy: {}", it.what)));
    let new_platform = |node: &SpecNode| {
        let name = &node.config.name;
        let known = desired.node(&NodeName(name.clone()))?;
        let agent = agents.get(name)?;
        (!health::joined(facts, known)).then(|| agent.platform())
    };
    let missing = architectures::warnings(&*shared.artifacts, &record.spec, new_platform);
    warnings.extend(missing);
    let outcome = round::next(facts, desired, now).outcome;
    // The prediction would wait forever for a step that is running, so that step is planned as if it had not started.
    let mut idle = proposal.observation.clone();
    idle.facts.running = Default::default();
    let (stages, quorum) = plan::predict(record, &idle);
    if desired.update.active && stages.len() >= predict::MAX_UPDATE_STAGES {
        warnings.push(
            "the plan shows only the first stages; the remaining workers follow in the same way"
                .to_owned(),
        );
    }
    warnings.extend(crate::operations::pinned::warnings(
        shared, record, &idle, &stages,
    ));
    let stages = Vec::from_iter(deleted.stage().into_iter().chain(stages));
    warnings.extend(deleted.warning);
    warnings.extend(dropped.warnings);
    let no_work = deleted.objects.is_empty()
        && proposal.unchanged
        && outcome == Outcome::Settled
        && !record.awaits_apply();
    Ok(PlanResponse {
        cluster: record.name.clone(),
        revision: shared.cluster(&record.name)?.map_or(0, |r| r.revision),
        stages,
        changes: [proposal.changes.clone(), dropped.changes].concat(),
        warnings,
        refusals: [proposal.refusals.clone(), dropped.refusals].concat(),
        quorum,
        zones: zone_effects(desired),
        availability: Some(availability::planned(desired, &around)),
        nothing_to_do: no_work && pending_settings.is_empty(),
        only_pending_settings: no_work && !pending_settings.is_empty(),
        pending_settings,
    })
}

fn warnings(spec: &Spec, desired: &DesiredState, facts: &Facts) -> Vec<String> {
    let voters = layout::voters(desired).count();
    let mut warnings = Vec::new();
    // Fewer voters are reported as single points of failure.
    if voters > 2 && voters.is_multiple_of(2) {
        let even = quorum::tolerance(voters, voters);
        let odd = quorum::tolerance(voters - 1, voters - 1);
        warnings.push(format!(
            "an even number of voters adds no failure tolerance: {voters} tolerate {even}, and {} tolerate {odd}; use {} or {}",
            voters - 1,
            voters - 1,
            voters + 1
        ));
    }
    if spec.has_kubernetes() && spec.listed_addons().is_empty() && facts.bootstrap_node.is_none() {
        warnings.push(
            "kubernetes.addons is empty: nodes become Ready only after you apply a pod network"
                .into(),
        );
    }
    let key = apt::key_expiry(spec.apt.as_ref(), clock::unix().unsigned_abs());
    if let Some((Severity::Warning, it)) = key {
        warnings.push(format!("{}; {}; {}", it.what, it.cause, it.next));
    }
    for node in &spec.nodes {
        let seen = facts.node(&NodeName(node.config.name.clone()));
        if seen.enrolled && !seen.connected {
            warnings.push(format!("{} is not connected", node.config.name));
        }
    }
    warnings
}

/// For the JSON output. `availability` says more.
fn zone_effects(desired: &DesiredState) -> Vec<ZoneEffect> {
    let voters = layout::voters(desired).count();
    let mut lost: BTreeMap<&str, usize> = BTreeMap::new();
    for zone in layout::voters(desired).filter_map(|node| node.zone.as_deref()) {
        *lost.entry(zone).or_default() += 1;
    }
    lost.into_iter()
        .map(|(zone, lost)| ZoneEffect {
            zone: zone.to_owned(),
            voters_lost: lost as u32,
            voters_left: (voters - lost) as u32,
            quorum_kept: quorum::tolerance(voters, voters - lost) >= 0,
        })
        .collect()
}
