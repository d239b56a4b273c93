//! The plan of a key rotation, and what `status` says about one that waits.

use super::admit;
use crate::execute::orders::keys;
use crate::execute::query;
use crate::observe::Observation;
use crate::operations::admission::Admission;
use crate::operations::plan;
use quorate_planner::health;
use quorate_planner::model::{ClusterKey, Inputs, KeyPart, KeyRotation, KeyStage, StepKind};
use quorate_planner::operations::key_rotation;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    Code, PlanKeyRotationResponse, PlanStage, Problem, RotateKeysRequest, Severity,
};
use quorate_state::ClusterRecord;
use quorate_text::names::named;

/// The survey lists the cluster's pods.
const SURVEY_SECONDS: u32 = 45;

pub async fn plan(
    admission: &Admission<'_>,
    request: &RotateKeysRequest,
) -> Result<PlanKeyRotationResponse, Problem> {
    let plan = try_plan(admission, request).await;
    Ok(plan.unwrap_or_else(|problem| PlanKeyRotationResponse {
        refusals: vec![problem],
        ..PlanKeyRotationResponse::default()
    }))
}

async fn try_plan(
    admission: &Admission<'_>,
    request: &RotateKeysRequest,
) -> Result<PlanKeyRotationResponse, Problem> {
    let record = admission.idle(&request.cluster)?.value;
    let seen = Observation::of(admission.shared, &record)?;
    let cx = seen.inputs();
    let rotation = admit::propose(admission.shared, &record, cx, request)?;
    let mut plan = PlanKeyRotationResponse {
        cluster: record.name.clone(),
        revision: record.revision,
        keys: rotation.keys.iter().map(ToString::to_string).collect(),
        stages: stages(cx, &rotation),
        warnings: warnings(cx, &rotation),
        refusals: admit::obstacles(&record, cx, &rotation),
        nothing_to_do: rotation.part.is_none(),
        outside: rotation
            .keys
            .iter()
            .filter(|_| rotation.stage != KeyStage::Undo)
            .filter_map(|it| outside(&record, *it))
            .collect(),
        pauses: rotation.stage == KeyStage::Trust && !rotation.completes,
    };
    if !plan.refusals.is_empty()
        || !record.spec.has_kubernetes()
        || rotation.stage == KeyStage::Undo
    {
        return Ok(plan);
    }
    let via = health::api_control_plane(cx.facts, cx.desired).ok_or_else(|| {
        Problem::new(Code::RefusedUnhealthy, "no API server is ready")
            .at(&record.name)
            .next(format!("quorate status {}", record.name))
    })?;
    let survey = Action::SurveyKeys(keys::order(&rotation));
    let surveyed = query::ask(admission.shared, &record, &via.0, SURVEY_SECONDS, survey).await?;
    for finding in surveyed.findings {
        let is_fatal = finding.severity() == Severity::Fatal;
        match finding.problem {
            Some(problem) if is_fatal => plan.refusals.push(problem),
            problem => plan
                .warnings
                .extend(problem.map(|it| format!("{}; {}", it.what, it.next))),
        }
    }
    Ok(plan)
}

pub fn goal(stage: KeyStage) -> &'static str {
    match stage {
        KeyStage::Trust => "trusting the new keys besides the old",
        KeyStage::Sign => "switching to the new keys",
        KeyStage::Retire => "ending the trust in the old keys",
        KeyStage::Undo => "ending the trust in the new keys",
        KeyStage::CatchUp => "catching up with the cluster's keys",
    }
}

fn stages(cx: Inputs<'_>, rotation: &KeyRotation) -> Vec<PlanStage> {
    let all = std::iter::successors(Some(rotation.clone()), |it| {
        Some(key_rotation::following(it, cx.desired, cx.now))
    });
    let stage = |it: KeyRotation| {
        let kind = it.part?.step();
        let goal = goal(it.stage);
        let steps = it.todo.iter().flat_map(|node| {
            let drain = key_rotation::needs_drain(&it, cx, node).then_some(StepKind::Drain);
            let rows = drain.into_iter().chain([kind]).map(StepKind::properties);
            rows.map(move |row| {
                plan::step(&node.0, row.action, format!("{goal}: {}", row.description))
            })
        });
        Some(Vec::from_iter(
            steps.map(|it| PlanStage { steps: vec![it] }),
        ))
    };
    all.map_while(stage).flatten().collect()
}

fn warnings(cx: Inputs<'_>, rotation: &KeyRotation) -> Vec<String> {
    let mut warnings = Vec::new();
    let away = admit::left_behind(cx, rotation);
    if !away.is_empty() && rotation.stage != KeyStage::Undo {
        warnings.push(format!(
            "the rotation goes on without {}. Once it is completed, the API servers refuse the kubelets and pods there, until their agents connect: the coordinator then gives them the new keys and restarts their pods",
            named(&Vec::from_iter(away))
        ));
    }
    if rotation.has(ClusterKey::EtcdCa) && cx.desired.etcd_members().count() < 3 {
        warnings.push(
            "with fewer than three etcd members, the cluster does not serve while one restarts"
                .to_owned(),
        );
    } else if cx.desired.control_planes().count() == 1 {
        warnings.push("the only API server does not serve while it restarts".to_owned());
    }
    if rotation.parts().any(|it| it == KeyPart::Pods) {
        warnings.push("pods are evicted within their disruption budgets, so a workload with one replica is down until its new pod is ready".to_owned());
    }
    if rotation.stage == KeyStage::Undo {
        warnings.push("credentials that `quorate kubeconfig` has issued since the rotation paused stop working".to_owned());
    }
    warnings
}

/// What has to change outside the cluster before the old key is refused.
fn outside(record: &ClusterRecord, key: ClusterKey) -> Option<String> {
    let name = &record.name;
    Some(match key {
        ClusterKey::KubernetesCa => format!(
            "Replace every kubeconfig, including copies of admin.conf: quorate kubeconfig {name}. The new one works before and after the completion. Clients that use tokens need the CAs from it, and saved `kubeadm join` commands a new CA hash."
        ),
        ClusterKey::EtcdCa if record.spec.has_kubernetes() => {
            "Clients of etcd other than the API servers, such as monitoring, need the CAs in /etc/kubernetes/pki/etcd/ca.crt now, and a new certificate after the completion.".to_owned()
        }
        ClusterKey::EtcdCa => format!("Replace the CA and the certificate of every client: quorate kubeconfig {name}. The new ones work before and after the completion."),
        ClusterKey::FrontProxyCa => {
            "An aggregated API server that has its own copy of the front proxy CA needs the CAs in /etc/kubernetes/pki/front-proxy-ca.crt. One that reads them from the cluster needs nothing.".to_owned()
        }
        ClusterKey::ServiceAccount => {
            "Services that verify tokens with a saved key need both keys from /openid/v1/jwks. Tokens that are used outside the cluster must be created again after the completion.".to_owned()
        }
        ClusterKey::Encryption => return None,
    })
}

/// What a rotation that no operation runs is waiting for.
pub fn waits(record: &ClusterRecord) -> Vec<String> {
    let waiting = record
        .keys
        .rotation
        .iter()
        .filter(|_| record.active.key_rotation().is_none());
    let mut lines = Vec::from_iter(waiting.map(|it| {
        let state = if it.is_paused() {
            "old and new keys are both trusted"
        } else {
            "a key rotation was interrupted"
        };
        format!(
            "{state}; to continue: quorate certificates rotate --cluster {}{}",
            record.name,
            admit::continuing_flag(it)
        )
    }));
    let mut behind = Vec::from_iter(&record.keys.behind);
    behind.retain(|node| record.spec.node(&node.0).is_some());
    lines.extend((!behind.is_empty()).then(|| {
        format!(
            "a key rotation has left out {}; each catches up when its agent connects",
            named(&behind)
        )
    }));
    lines
}
