//! Decides how a request, or the coordinator by itself, continues a cluster's key rotation.

use crate::observe::{Observation, View};
use crate::operations::admission::{Admission, nothing_to_do};
use crate::operations::refusals::{self, ensure_none, ensure_planned};
use crate::shared::Shared;
use quorate_planner::health::reachable;
use quorate_planner::model::{
    ActiveOperation, ClusterKey, DesiredNode, Inputs, KeyPart, KeyRotation, KeyStage, NodeName,
};
use quorate_planner::operations::key_rotation;
use quorate_proto::v1::{ApplyResponse, Code, Problem, RotateKeysRequest, RotationIntent};
use quorate_spec::Spec;
use quorate_spec::security::ENCRYPTS;
use quorate_state::{ClusterRecord, OperationKind, updates};
use quorate_text::names::named;
use std::collections::BTreeSet;

pub async fn begin(
    admission: &Admission<'_>,
    request: &RotateKeysRequest,
) -> Result<ApplyResponse, Problem> {
    let entry = admission.idle(&request.cluster)?;
    let record = &entry.value;
    ensure_planned(record, request.expected_revision)
        .map_err(|problem| problem.next("run the command again"))?;
    let seen = Observation::of(admission.shared, record)?;
    let cx = seen.inputs();
    let rotation = propose(admission.shared, record, cx, request)?;
    if rotation.part.is_none() {
        return Ok(nothing_to_do());
    }
    ensure_none(obstacles(record, cx, &rotation))?;
    admission
        .start(
            OperationKind::CertificatesRotate,
            admitted(record, cx, rotation),
            entry.revision,
        )
        .await
}

/// The rotation as the request continues it. It has no part if there is nothing to do.
pub fn propose(
    shared: &Shared,
    record: &ClusterRecord,
    cx: Inputs<'_>,
    request: &RotateKeysRequest,
) -> Result<KeyRotation, Problem> {
    refusals::ensure_ordinary(&record.name)?;
    let command = format!("quorate certificates rotate --cluster {}", record.name);
    let refusal = |what: &str, flag: &str| {
        Problem::new(Code::RefusedKeys, what)
            .at(&record.name)
            .next(format!("{command}{flag}"))
    };
    let keys = requested_keys(&record.spec, &request.keys)?;
    let intent = request.intent();
    // Keys that may not exist yet are given up, so that no two nodes create different ones under one ID.
    let waiting = record.keys.rotation.as_ref();
    let Some(waiting) = waiting
        .filter(|it| it.part != Some(KeyPart::Create) || intent != RotationIntent::Unspecified)
    else {
        return match intent {
            RotationIntent::Unspecified => Ok(new(shared, record, cx, keys)),
            RotationIntent::Complete | RotationIntent::RollBack => Err(Problem::new(
                Code::RefusedNoRotation,
                "no key rotation has begun",
            )
            .at(&record.name)
            .next(command)),
        };
    };
    if !request.keys.is_empty() && keys != waiting.keys {
        let what = format!(
            "a rotation of {} is unfinished",
            Vec::from_iter(waiting.keys.iter().map(ToString::to_string)).join(", ")
        );
        return Err(refusal(&what, continuing_flag(waiting)));
    }
    let rotation = KeyRotation {
        nodes: participants(record, cx),
        resumed: cx.now,
        ..waiting.clone()
    };
    let begin = |stage| Ok(key_rotation::begin(&rotation, stage, cx.desired, cx.now));
    match (waiting.stage, intent) {
        (KeyStage::Trust, RotationIntent::Unspecified) if waiting.is_paused() => Ok(rotation),
        (KeyStage::Trust, RotationIntent::Complete) if waiting.is_paused() => begin(KeyStage::Sign),
        (KeyStage::Trust, RotationIntent::Complete) => {
            Err(refusal("the new keys are not trusted everywhere yet", ""))
        }
        (KeyStage::Trust, RotationIntent::RollBack) => begin(KeyStage::Undo),
        (KeyStage::Sign | KeyStage::Retire, RotationIntent::RollBack) => Err(refusal(
            "the rotation cannot be rolled back, because the new keys are in use",
            " --complete",
        )),
        (KeyStage::Undo, RotationIntent::Unspecified | RotationIntent::Complete) => {
            Err(refusal("the rotation is being rolled back", " --rollback"))
        }
        // A server may have joined since, with the keys of one that the stage had not reached.
        _ => Ok(key_rotation::enter(
            &rotation,
            Some(KeyPart::Servers),
            cx.desired,
            cx.now,
        )),
    }
}

/// The flag with which `quorate certificates rotate` takes a waiting rotation further.
pub fn continuing_flag(rotation: &KeyRotation) -> &'static str {
    match rotation.stage {
        KeyStage::Trust | KeyStage::CatchUp if !rotation.is_paused() => "",
        KeyStage::Undo => " --rollback",
        KeyStage::Trust | KeyStage::Sign | KeyStage::Retire | KeyStage::CatchUp => " --complete",
    }
}

fn new(
    shared: &Shared,
    record: &ClusterRecord,
    cx: Inputs<'_>,
    keys: BTreeSet<ClusterKey>,
) -> KeyRotation {
    let rotation = KeyRotation {
        id: shared.new_id().to_string().to_ascii_lowercase(),
        keys,
        stage: KeyStage::Trust,
        part: None,
        completes: false,
        nodes: participants(record, cx),
        todo: BTreeSet::new(),
        drained: None,
        pods_since: None,
        resumed: cx.now,
    };
    key_rotation::begin(&rotation, KeyStage::Trust, cx.desired, cx.now)
}

fn requested_keys(spec: &Spec, names: &[String]) -> Result<BTreeSet<ClusterKey>, Problem> {
    let mut all = BTreeSet::from([ClusterKey::EtcdCa]);
    if spec.has_kubernetes() {
        all.extend([
            ClusterKey::KubernetesCa,
            ClusterKey::FrontProxyCa,
            ClusterKey::ServiceAccount,
        ]);
        all.extend(spec.encrypts_secrets().then_some(ClusterKey::Encryption));
    }
    let known = |name: &String| {
        name.parse()
            .ok()
            .filter(|it| all.contains(it))
            .ok_or_else(|| {
                Problem::new(
                    Code::InvalidRequest,
                    format!(
                        "{} has no key {name:?} that quorate manages",
                        spec.cluster.name
                    ),
                )
                .next(format!(
                    "choose among: {}",
                    Vec::from_iter(all.iter().map(ToString::to_string)).join(", ")
                ))
            })
    };
    match names {
        [] => Ok(all),
        names => names.iter().map(known).collect(),
    }
}

fn is_joined_worker(cx: Inputs<'_>, node: &DesiredNode) -> bool {
    !node.is_server() && reachable::has_joined(cx.facts, node)
}

fn participants(record: &ClusterRecord, cx: Inputs<'_>) -> BTreeSet<NodeName> {
    let is_here = |name| cx.facts.node(name).connected && !record.keys.behind.contains(name);
    let nodes = cx
        .desired
        .nodes
        .iter()
        .filter(|it| it.is_server() || (is_joined_worker(cx, it) && is_here(&it.name)));
    nodes.map(|it| it.name.clone()).collect()
}

/// The workers that the rotation would concern, and goes on without.
pub fn left_behind(cx: Inputs<'_>, rotation: &KeyRotation) -> BTreeSet<NodeName> {
    let concerns_workers =
        rotation.has(ClusterKey::KubernetesCa) || rotation.has(ClusterKey::ServiceAccount);
    let workers = cx.desired.nodes.iter().filter(|it| {
        concerns_workers && is_joined_worker(cx, it) && !rotation.nodes.contains(&it.name)
    });
    workers.map(|it| it.name.clone()).collect()
}

/// Why no stage can run now. A server that missed one could not talk to the others after the next.
pub fn obstacles(record: &ClusterRecord, cx: Inputs<'_>, rotation: &KeyRotation) -> Vec<Problem> {
    let mut found = Vec::new();
    for node in cx
        .desired
        .nodes
        .iter()
        .filter(|it| it.is_server() || it.worker)
    {
        let name = &node.name;
        let known = cx.facts.node(&node.name);
        if known.may_reconnect(cx.now) {
            let what = format!("the agent on {name} may be reconnecting");
            found.push(refusals::busy(record, &what).next("retry in a minute"));
        } else if node.is_server() && !known.connected {
            let problem = Problem::new(
                Code::RefusedUnreachable,
                format!("{name} cannot be reached"),
            )
            .at(&name.0);
            found.push(
                problem
                    .because("it would be locked out of the cluster")
                    .next(format!(
                        "start it; if it will not come back: quorate node remove {name} --dead"
                    )),
            );
        } else if node.is_server() && known.is_marked(|it| !it.finished) {
            let problem = Problem::new(
                Code::RefusedKeys,
                format!("{name} has not finished joining"),
            )
            .at(&name.0);
            found.push(problem.next(format!(
                "apply the cluster file again, or: quorate node remove {name}"
            )));
        }
    }
    if rotation.has(ClusterKey::Encryption) && updates::is_lacking(record, ENCRYPTS) {
        let problem = Problem::new(
            Code::RefusedKeys,
            "not every API server can read encrypted Secrets yet",
        );
        found.push(
            problem
                .at(&record.name)
                .next("apply the cluster file again, or choose the other keys with --key"),
        );
    }
    let unadopted = Vec::from_iter(record.unadopted().map(String::as_str));
    found.extend((!unadopted.is_empty()).then(|| {
        Problem::new(
            Code::RefusedKeys,
            format!("no agent has adopted {}", named(&unadopted)),
        )
        .at(&record.name)
        .next("enroll these nodes: quorate token create --node NAME")
    }));
    found
}

fn admitted(record: &ClusterRecord, cx: Inputs<'_>, rotation: KeyRotation) -> ClusterRecord {
    let mut record = record.clone();
    record
        .keys
        .behind
        .retain(|it| cx.desired.node(it).is_some());
    record.keys.behind.extend(left_behind(cx, &rotation));
    with_rotation(&record, rotation)
}

/// The record with the rotation at the beginning of a part, or after its last.
pub fn with_rotation(record: &ClusterRecord, rotation: KeyRotation) -> ClusterRecord {
    let mut record = match rotation.part {
        Some(_) => record.with(ActiveOperation::KeyRotation(rotation.clone())),
        None => record.idle(),
    };
    if rotation.stage != KeyStage::CatchUp {
        record.keys.rotation = Some(rotation).filter(|it| it.part.is_some() || it.is_paused());
    } else if rotation.part.is_none() {
        record.keys.behind.retain(|it| !rotation.nodes.contains(it));
    }
    record
}

/// The record with what the coordinator begins by itself: catching up workers that have returned, or the first encryption of Secrets.
pub fn due(shared: &Shared, view: &View) -> Option<ClusterRecord> {
    let record = &view.record;
    let cx = view.inputs();
    let has_returned =
        |name: &&NodeName| cx.facts.node(name).is_marked(|it| it.worker && !it.stopped);
    let returned = BTreeSet::from_iter(record.keys.behind.iter().filter(has_returned).cloned());
    if !returned.is_empty() {
        let rotation = KeyRotation {
            nodes: returned,
            ..new(shared, record, cx, [ClusterKey::KubernetesCa].into())
        };
        return Some(with_rotation(
            record,
            key_rotation::begin(&rotation, KeyStage::CatchUp, cx.desired, cx.now),
        ));
    }
    let is_in_clear = |node: &DesiredNode| {
        let kube = view.agents.get(&node.name.0).and_then(|agent| agent.kube());
        cx.facts.node(&node.name).markers.known().is_some()
            && kube.is_some_and(|kube| kube.secrets_in_clear)
    };
    let is_due = match &record.keys.rotation {
        Some(waiting) => waiting.completes,
        None => cx.desired.control_planes().any(is_in_clear),
    };
    if !is_due || !record.spec.encrypts_secrets() || cx.desired.update.lacks_control_plane() {
        return None;
    }
    let request = RotateKeysRequest {
        keys: vec![ClusterKey::Encryption.to_string()],
        ..RotateKeysRequest::default()
    };
    let rotation = propose(shared, record, cx, &request).ok();
    let rotation = rotation.filter(|it| obstacles(record, cx, it).is_empty())?;
    Some(with_rotation(
        record,
        KeyRotation {
            completes: true,
            ..rotation
        },
    ))
}
