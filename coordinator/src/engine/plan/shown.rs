//! Plans as operators are shown them.

use crate::engine::records::ClusterRecord;
use crate::engine::wants;
use crate::spec::Spec;
use quorate_planner::predict::{self, Stage};
use quorate_planner::progress::describe;
use quorate_planner::quorum;
use quorate_planner::step::{MembershipStep, SideStep, StepKind};
use quorate_proto::v1::*;
use std::collections::BTreeMap;

pub fn zone_effects(spec: &Spec) -> Vec<ZoneEffect> {
    let voters = spec.members().count();
    let mut lost: BTreeMap<&str, usize> = BTreeMap::new();
    for node in spec.members().filter(|node| !node.config.zone.is_empty()) {
        *lost.entry(&node.config.zone).or_default() += 1;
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

pub fn quorum_effects(before: usize, stages: &[Stage]) -> Vec<QuorumEffect> {
    let mut effects = Vec::new();
    if before > 0 {
        effects.push(quorum_effect("now".into(), before));
    }
    for stage in stages {
        if let (Some(voters), Some(step)) = (stage.voters, &stage.membership) {
            let (_, subject) = step.nodes();
            let word = match step {
                MembershipStep::Remove { .. } => "is removed",
                MembershipStep::Recover { .. } => "is the only member",
                MembershipStep::Found { .. }
                | MembershipStep::Add { .. }
                | MembershipStep::Start { .. }
                | MembershipStep::Promote { .. } => "votes",
            };
            effects.push(quorum_effect(format!("{subject} {word}"), voters));
        }
    }
    effects
}

fn quorum_effect(change: String, voters: usize) -> QuorumEffect {
    let (quorum, tolerance) = predict::effect(voters);
    QuorumEffect {
        change,
        voters: voters as u32,
        quorum: quorum as u32,
        tolerance: tolerance.max(0) as u32,
    }
}

pub fn wire_stage(stage: &Stage, record: &ClusterRecord) -> PlanStage {
    let mut steps: Vec<PlanStep> = stage
        .side
        .iter()
        .map(|step| wire_side(step, record))
        .collect();
    if let Some(step) = &stage.membership {
        let (on, subject) = step.nodes();
        let through = if on == subject {
            String::new()
        } else {
            format!(" through {on}")
        };
        steps.push(PlanStep {
            node: subject.0.clone(),
            action: action_word(step.kind()).to_owned(),
            detail: format!("{}{through}", describe(step.kind())),
            membership_change: match step {
                MembershipStep::Found { .. }
                | MembershipStep::Add { .. }
                | MembershipStep::Promote { .. }
                | MembershipStep::Recover { .. }
                | MembershipStep::Remove { .. } => true,
                MembershipStep::Start { .. } => false,
            },
        });
    }
    PlanStage { steps }
}

fn wire_side(step: &SideStep, record: &ClusterRecord) -> PlanStep {
    let (_, subject) = step.nodes();
    let detail = match step {
        SideStep::Install {
            images_only: true, ..
        } => "importing the image archives that have changed".to_owned(),
        SideStep::Install { node, .. } => {
            let packages = record
                .spec
                .node(&node.0)
                .map(|n| wants::packages(&record.spec, n).join(", "));
            format!(
                "{}: {}",
                describe(step.kind()),
                packages.unwrap_or_default()
            )
        }
        SideStep::ConfigureBalancer { members, .. } => {
            let members: Vec<&str> = members.iter().map(|m| m.0.as_str()).collect();
            format!(
                "{}: {}",
                describe(step.kind()),
                if members.is_empty() {
                    "no member yet".into()
                } else {
                    members.join(", ")
                }
            )
        }
        SideStep::Preflight { .. }
        | SideStep::CreateAuthority { .. }
        | SideStep::Prepare { .. }
        | SideStep::Finish { .. }
        | SideStep::JoinWorker { .. }
        | SideStep::ApplyManifests { .. }
        | SideStep::UploadConfig { .. }
        | SideStep::ConfigureNode { .. }
        | SideStep::DeleteNode { .. }
        | SideStep::Reset { .. }
        | SideStep::SetNames { .. }
        | SideStep::Probe { .. }
        | SideStep::SetObjects { .. }
        | SideStep::SetCarriers { .. }
        | SideStep::Renew { .. }
        | SideStep::Drain { .. }
        | SideStep::HandOver { .. }
        | SideStep::StopServing { .. }
        | SideStep::TaintNode { .. }
        | SideStep::UntaintNode { .. }
        | SideStep::StopNode { .. }
        | SideStep::StartNode { .. }
        | SideStep::CheckStorage { .. }
        | SideStep::Measure { .. }
        | SideStep::TakeDown { .. }
        | SideStep::ApproveServing { .. } => describe(step.kind()).to_owned(),
        SideStep::RestartProxies { nodes, .. } => {
            let nodes: Vec<&str> = nodes.iter().map(|node| node.0.as_str()).collect();
            format!("{}: {}", describe(step.kind()), nodes.join(", "))
        }
    };
    PlanStep {
        node: subject.0.clone(),
        action: action_word(step.kind()).to_owned(),
        detail,
        membership_change: false,
    }
}

pub fn action_word(kind: StepKind) -> &'static str {
    match kind {
        StepKind::Preflight => "preflight",
        StepKind::Install => "install",
        StepKind::ConfigureBalancer => "load-balancer",
        StepKind::CreateAuthority => "authority",
        StepKind::Prepare => "prepare",
        StepKind::Finish => "finish",
        StepKind::JoinWorker => "join",
        StepKind::ApplyManifests => "add-ons",
        StepKind::UploadConfig => "upload-config",
        StepKind::ConfigureNode => "labels",
        StepKind::DeleteNode => "delete-node",
        StepKind::Reset => "reset",
        StepKind::Found => "init",
        StepKind::AddMember => "add-learner",
        StepKind::StartMember => "start",
        StepKind::PromoteMember => "promote",
        StepKind::RemoveMember => "remove",
        StepKind::SetNames => "certificate",
        StepKind::Probe => "prove",
        StepKind::SetObjects => "objects",
        StepKind::SetCarriers => "kubeconfigs",
        StepKind::RestartProxies => "kube-proxy",
        StepKind::Renew => "renew",
        StepKind::ApproveServing => "approve",
        StepKind::Drain => "drain",
        StepKind::HandOver => "hand-over",
        StepKind::StopServing => "stop",
        StepKind::TaintNode => "out-of-service",
        StepKind::UntaintNode => "in-service",
        StepKind::StopNode => "stop",
        StepKind::StartNode => "start",
        StepKind::CheckStorage => "storage",
        StepKind::Measure => "measure",
        StepKind::TakeDown => "kill",
        StepKind::Recover => "recover",
    }
}
