//! What `quorate plan` shows: the planner unrolled on predicted facts, and what it means for quorum and zones.

mod shown;
mod unfit;

pub(super) use shown::{action_word, quorum_effects, wire_stage};

use super::agents::AgentState;
use super::endpoint::refuse;
use super::observe::{self, Sources};
use super::records::*;
use super::shared::Shared;
use super::status::components;
use super::tracker::Tracker;
use super::{images, pending_settings, view, wants};
use crate::spec::resolve::{self, Examined};
use crate::spec::{Spec, compare};
use quorate_planner::facts::Facts;
use quorate_planner::intent::{Intent, NodeName};
use quorate_planner::predict;
use quorate_planner::quorum;
use quorate_planner::round::{self, Outcome};
use quorate_planner::side;
use quorate_planner::time::Time;
use quorate_proto::v1::*;
use shown::zone_effects;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A file, resolved and compared with what is in force.
pub struct Considered {
    pub record: ClusterRecord,
    /// The same wish is in force already.
    pub unchanged: bool,
    pub facts: Facts,
    pub intent: Intent,
    pub now: Time,
    pub refusals: Vec<Problem>,
    /// About the file itself.
    pub warnings: Vec<String>,
}

pub fn plan(shared: &Shared, request: &PlanRequest) -> Result<PlanResponse, Problem> {
    let considered = match consider(shared, request)? {
        Ok(considered) => considered,
        Err(refusals) => {
            return Ok(PlanResponse {
                refusals,
                ..PlanResponse::default()
            });
        }
    };
    let Considered {
        record,
        facts,
        intent,
        now,
        refusals,
        ..
    } = &considered;
    let mut warnings = warnings(&record.spec, facts);
    warnings.extend_from_slice(&considered.warnings);
    let lines = components::lines(record, &shared.agents_of(record), *now);
    let pending_settings = pending_settings::of(record, facts, &lines);
    warnings.extend(pending_settings.iter().map(|it| it.message.clone()));
    let down = components::down(&lines);
    warnings.extend(down.iter().map(|it| format!("the cluster waits for {it}")));
    warnings.extend(unfit::warnings(&*shared.artifacts, &record.spec, |node| {
        let name = &node.config.name;
        let known = intent.node(&NodeName(name.clone()))?;
        let agent = shared.agents.get(name)?;
        (!side::joined(facts, known)).then(|| agent.architecture().to_owned())
    }));
    let outcome = round::next(facts, intent, *now).outcome;
    // The prediction would wait forever for a step that is running, so that step is planned as if it had not started.
    let idle = Facts {
        running: Default::default(),
        ..facts.clone()
    };
    let stages = predict::unroll(&idle, intent, *now);
    let before = facts.members().iter().filter(|m| !m.learner).count();
    let no_work = considered.unchanged && outcome == Outcome::Settled && !record.unproven;
    Ok(PlanResponse {
        cluster: record.name.clone(),
        revision: shared.cluster(&record.name)?.map_or(0, |r| r.revision),
        stages: stages
            .iter()
            .map(|stage| wire_stage(stage, record))
            .collect(),
        warnings,
        refusals: refusals.clone(),
        quorum: quorum_effects(before, &stages),
        zones: zone_effects(&record.spec),
        nothing_to_do: no_work && pending_settings.is_empty(),
        only_pending_settings: no_work && !pending_settings.is_empty(),
        pending_settings,
    })
}

pub fn consider(
    shared: &Shared,
    request: &PlanRequest,
) -> Result<Result<Considered, Vec<Problem>>, Problem> {
    let attachments: BTreeMap<String, String> = request.attachments.clone().into_iter().collect();
    // Read only if a node has no address in the file.
    let stored = LazyCell::new(|| stored_addresses(shared, &request.file));
    let known = |name: &str| default_address(shared, &stored, name);
    let Examined {
        spec,
        mistakes,
        mut warnings,
        documents_as_written,
    } = match resolve::examine(&request.file, &attachments, &known) {
        Ok(examined) => examined,
        Err(problems) => return Ok(Err(problems)),
    };
    let existing = shared.cluster(&spec.cluster.name)?;
    // A running cluster stays manageable with the documents that an earlier release accepted for it.
    let accepted = existing.as_ref().is_some_and(|old| {
        let same = [&documents_as_written, &spec.cluster.kubeadm_documents];
        old.founder.is_some() && same.contains(&&old.spec.cluster.kubeadm_documents)
    });
    if !mistakes.is_empty() && !accepted {
        return Ok(Err(mistakes));
    }
    let tolerated = mistakes.iter();
    warnings.extend(tolerated.map(|it| format!("{} ({}); {}", it.what, it.r#where, it.next)));
    if let Some(old) = &existing
        && let Some(busy) = refuse::under_way(old)
    {
        let lasting = refuse::afterwards(old, &spec);
        return Ok(Err([vec![busy], lasting].concat()));
    }
    // Before anything was formed the file may be corrected in every way.
    let formed = existing.as_ref().filter(|old| old.founder.is_some());
    let mut refusals = formed
        .map(|old| compare::refusals(&old.spec, &spec))
        .unwrap_or_default();
    let images = images::digest(&spec, &*shared.artifacts);
    let unchanged = existing.as_ref().is_some_and(|old| {
        let mut stored = old.spec.clone();
        if stored.cluster.kubeadm_documents == documents_as_written {
            stored.cluster.kubeadm_documents = spec.cluster.kubeadm_documents.clone();
        }
        stored == spec && old.images == images
    });
    let known_nodes: BTreeSet<String> = existing
        .iter()
        .flat_map(|old| old.spec.nodes.iter().map(|node| node.config.name.clone()))
        .collect();
    refusals.extend(taken_nodes(shared, &spec));
    let mut record = match existing.clone() {
        Some(old) => ClusterRecord {
            spec,
            uploaded_documents: (old.uploaded_documents)
                .or(Some(old.spec.cluster.kubeadm_documents)),
            ..old
        },
        None => new_record(shared, spec),
    };
    record.images = images;
    let intent = wants::intent(&record);
    let now = Time(shared.now_ms());
    let facts = current_facts(shared, &record, &intent, now)?;
    refusals.extend(unreachable(&facts, &record.spec, &known_nodes));
    if let Some(old) = &existing {
        record.in_effect = pending_settings::after_apply(old, &record.spec, &record.images, &facts);
    }
    Ok(Ok(Considered {
        record,
        unchanged,
        facts,
        intent,
        now,
        refusals,
        warnings,
    }))
}

/// The address of a node for which the file names none. A node of a formed cluster keeps the one that it has, even if its agent lists
/// another one first by now.
fn default_address(
    shared: &Shared,
    stored: &BTreeMap<String, String>,
    node: &str,
) -> Option<String> {
    let report = shared.agents.get(node).and_then(|agent| agent.report);
    let host = report.as_ref().and_then(|report| report.host.as_ref());
    let reported = host.map_or(&[][..], |host| &host.addresses);
    let kept = stored.get(node);
    let kept = kept.filter(|it| reported.is_empty() || reported.contains(it));
    kept.or(reported.first()).cloned()
}

/// The addresses of the nodes of the formed cluster that `file` describes.
fn stored_addresses(shared: &Shared, file: &str) -> BTreeMap<String, String> {
    let name = crate::spec::file::parse(file).ok().map(|it| it.name);
    let record = name.and_then(|name| shared.cluster(&name).ok().flatten());
    let formed = record.iter().filter(|it| it.founder.is_some());
    let nodes = formed.flat_map(|it| it.spec.nodes.iter().map(|node| &node.config));
    nodes
        .map(|it| (it.name.clone(), it.address.clone()))
        .collect()
}

fn new_record(shared: &Shared, spec: Spec) -> ClusterRecord {
    ClusterRecord {
        id: shared.new_id().to_string().to_ascii_lowercase(),
        name: spec.cluster.name.clone(),
        revision: 0,
        spec,
        founder: None,
        dirty: BTreeSet::new(),
        operation: None,
        rotation: None,
        renewal: None,
        behind: BTreeSet::new(),
        gone: BTreeSet::new(),
        join_tokens: BTreeSet::new(),
        unproven: false,
        external: false,
        retired: BTreeSet::new(),
        leaving: None,
        recovery: None,
        shutdown: None,
        drill: None,
        formed: false,
        founded: false,
        may_hold: BTreeSet::new(),
        out_of_service: BTreeMap::new(),
        isolation: IsolationRecord::default(),
        stray: None,
        applied: None,
        images: String::new(),
        remembered: BTreeMap::new(),
        in_effect: pending_settings::InEffect::default(),
        uploaded_documents: None,
    }
}

/// Facts without the history of an operation: what is there now.
pub fn current_facts(
    shared: &Shared,
    record: &ClusterRecord,
    intent: &Intent,
    now: Time,
) -> Result<Facts, Problem> {
    facts_of(shared, record, intent, &shared.agents_of(record), now)
}

/// The same, from what these agents said.
pub fn facts_of(
    shared: &Shared,
    record: &ClusterRecord,
    intent: &Intent,
    agents: &BTreeMap<String, AgentState>,
    now: Time,
) -> Result<Facts, Problem> {
    let slot = shared.slot(&record.name)?;
    let pending = shared.pending(&record.name)?;
    let pending: Vec<_> = pending.into_iter().map(Arc::new).collect();
    let findings = BTreeMap::new();
    let sources = Sources {
        record,
        intent,
        agents,
        change: slot.map(|slot| slot.change),
        troubles: &[],
        running: view::running(&pending, &[]),
        findings: &findings,
        fresh_ms: observe::FRESH_AT_REST_MS,
        workers_fresh_ms: observe::FRESH_AT_REST_MS,
        ended: &BTreeMap::new(),
        membership_ended_ms: 0,
        objects_ended_ms: 0,
        approved_ms: 0,
        proven: &BTreeSet::new(),
        proxies: &BTreeSet::new(),
        verify: false,
        started_ms: shared.started_ms,
        storage: shared.storage.said(&record.name),
        now,
    };
    let mut facts = observe::facts(&sources, &mut Tracker::default());
    shared.since.recall(&record.name, &mut facts);
    Ok(facts)
}

pub(super) fn taken_nodes(shared: &Shared, spec: &Spec) -> Vec<Problem> {
    let names = spec.nodes.iter().map(|node| &node.config.name);
    let taken = names.filter_map(|name| {
        let other = shared.cluster_of(name)?;
        (*other != *spec.cluster.name).then(|| {
            Problem::new(
                "refused-taken",
                format!("{name} is part of the cluster {other}"),
            )
            .at("cluster file, nodes")
            .next("name another machine")
        })
    });
    taken.collect()
}

/// New nodes must be there when they are ordered to join: a voter that cannot come up would cost the tolerance it should bring.
fn unreachable(facts: &Facts, spec: &Spec, known: &BTreeSet<String>) -> Vec<Problem> {
    let voters = spec.members().count();
    let mut problems = Vec::new();
    for node in spec
        .nodes
        .iter()
        .filter(|node| !known.contains(&node.config.name))
    {
        let name = &node.config.name;
        let seen = facts.node(&quorate_planner::intent::NodeName(name.clone()));
        if seen.connected {
            continue;
        }
        let what = if seen.enrolled {
            "its agent is not connected"
        } else {
            "it is not enrolled"
        };
        let mut problem = Problem::new(
            "refused-unreachable",
            format!("{name} cannot be reached: {what}"),
        )
        .at(name.clone());
        if node.config.member {
            problem = problem.because(format!(
                "of {voters} voters {} must be healthy; a voter that never comes up only takes tolerance away",
                quorum::quorum(voters)
            ));
        }
        problems.push(problem.next(if seen.enrolled {
            format!("on {name}: systemctl status quorate-agent")
        } else {
            format!("quorate token create --node {name}, and run the line that it prints on {name}")
        }));
    }
    problems
}

fn warnings(spec: &Spec, facts: &Facts) -> Vec<String> {
    let voters = spec.members().count();
    let mut warnings = Vec::new();
    if voters.is_multiple_of(2) {
        let (even, odd) = (
            quorum::tolerance(voters, voters),
            quorum::tolerance(voters - 1, voters - 1),
        );
        warnings.push(format!(
            "an even number of voters: {voters} tolerate {even}, and {} tolerate {odd} with one machine less that can fail; use {} or {}",
            voters - 1,
            voters - 1,
            voters + 1
        ));
    }
    if voters == 1 {
        warnings.push("one voter tolerates no failure; three tolerate one".into());
    }
    if spec.is_kubeadm() && spec.manifests.is_empty() && facts.founder.is_none() {
        warnings.push("no add-on is named: nodes become ready only once somebody has applied a pod network (kubernetes.addons)".into());
    }
    for node in &spec.nodes {
        let seen = facts.node(&quorate_planner::intent::NodeName(node.config.name.clone()));
        if seen.enrolled && !seen.connected {
            warnings.push(format!("{} is not connected now", node.config.name));
        }
    }
    for zone in zone_effects(spec).iter().filter(|zone| !zone.quorum_kept) {
        warnings.push(format!(
            "the loss of zone {} would leave {} of {voters} voters: no quorum",
            zone.zone, zone.voters_left
        ));
    }
    warnings
}
