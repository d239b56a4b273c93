//! Asks a control plane which objects have been deleted, for a repair or an apply. Its last report may be a minute old.

use super::select::{self, Repairs};
use crate::execute::query;
use crate::observe::{Observation, components, missing};
use crate::operations::plan;
use crate::shared::Shared;
use quorate_planner::health;
use quorate_planner::model::{NodeName, PutBack, Repair};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    CheckLine, ListMissing, MissingObject, ObjectOwner, PlanStage, Problem, RepairKind,
};
use quorate_spec::Spec;
use quorate_state::ClusterRecord;
use quorate_text::names::is_listed;

const TIMEOUT_SECONDS: u32 = 15;

#[derive(Default)]
pub struct Deleted {
    via: String,
    pub objects: Vec<MissingObject>,
    /// Set if the objects come from the last report after all.
    pub warning: Option<String>,
}

impl Deleted {
    /// The objects that both the stored file and the `next` one ask for. Whatever changes between the two is left to the apply.
    pub async fn find(
        shared: &Shared,
        record: &ClusterRecord,
        next: &Spec,
    ) -> Result<Self, Problem> {
        let agents = shared.agents_of(record);
        // A control plane misses only what it has seen, so the one that misses most knows most.
        let best =
            components::inventories(record, &agents, shared.now()).max_by_key(|(_, seen)| {
                seen.missing
                    .iter()
                    .filter(|object| !object.unseen && missing::is_asked_for(&record.spec, object))
                    .count()
            });
        let Some((via, reported)) = best.filter(|_| record.operation.is_none()) else {
            return Ok(Deleted::default());
        };
        let Observation { facts, desired, .. } = Observation::of(shared, record)?;
        let mut nodes = Vec::new();
        for node in &desired.nodes {
            if node.runs_workloads()
                && facts.node(&node.name).connected
                && health::joined(&facts, node)
            {
                nodes.extend(
                    record
                        .spec
                        .node(&node.name.0)
                        .map(|listed| listed.config.clone()),
                );
            }
        }
        let action = Action::ListMissing(ListMissing { nodes });
        let answer = query::ask(shared, record, via, TIMEOUT_SECONDS, action).await;
        let (mut objects, warning) = match answer {
            Ok(result) => (result.inventory.unwrap_or_default().missing, None),
            Err(problem) => (
                reported.missing.clone(),
                Some(format!(
                    "{via} cannot check whether objects have been deleted: {}",
                    problem.what
                )),
            ),
        };
        let applies_addons = next.manifests != record.spec.manifests
            || desired.manifests.is_some_and(|wanted| {
                !facts
                    .nodes
                    .values()
                    .any(|node| node.is_marked(|markers| markers.manifests == wanted))
            });
        objects.retain(|object| {
            [&record.spec, next]
                .iter()
                .all(|spec| missing::is_asked_for(spec, object))
                && !(applies_addons && object.owner() == ObjectOwner::Addon)
        });
        Ok(Deleted {
            via: via.to_owned(),
            objects,
            warning,
        })
    }

    /// The checks, in which these objects replace the reported ones. What no agent has seen may have been replaced on purpose, so it returns
    /// only if its check is `named`.
    pub fn overlay(
        &mut self,
        spec: &Spec,
        lines: &[CheckLine],
        named: &[String],
    ) -> Vec<CheckLine> {
        self.objects
            .retain(|object| !object.unseen || is_listed(named, missing::check(object).0));
        let mut lines = lines.to_vec();
        for finding in lines.iter_mut().filter_map(|line| line.finding.as_mut()) {
            if finding.repair() == Some(RepairKind::RestoreObjects) {
                finding.repair.clear();
            }
        }
        missing::overlay(spec, &self.objects, &mut lines);
        lines
    }

    /// Keeps the objects whose findings have been chosen.
    pub fn limit_to(&mut self, repairs: &Repairs) {
        self.objects.retain(|object| {
            let (name, repair, node) = missing::check(object);
            repairs
                .get(&(repair, node.to_owned()))
                .is_some_and(|checks| checks.contains(&name.to_string()))
        });
    }

    pub fn put_back(&self) -> Option<PutBack> {
        let is_node = |object: &&MissingObject| {
            matches!(
                object.owner(),
                ObjectOwner::Node | ObjectOwner::Role | ObjectOwner::Labels
            )
        };
        let (nodes, others): (Vec<_>, Vec<_>) = self.objects.iter().partition(is_node);
        (!self.objects.is_empty()).then(|| PutBack {
            via: NodeName(self.via.clone()),
            nodes: nodes
                .iter()
                .map(|object| NodeName(object.of.clone()))
                .collect(),
            objects: others.iter().map(|object| object.name.clone()).collect(),
        })
    }

    pub fn stage(&self) -> Option<PlanStage> {
        let step = |object: &MissingObject| {
            plan::step(
                &self.via,
                RepairKind::RestoreObjects.into(),
                format!("putting back {}{}", object.name, caveat(object)),
            )
        };
        (!self.objects.is_empty()).then(|| PlanStage {
            steps: self.objects.iter().map(step).collect(),
        })
    }

    /// The repair with which an apply begins. A kubelet registers its storage drivers with its new Node only when it restarts.
    pub fn before_apply(&self, seen: &Observation) -> Option<Repair> {
        let checks = self.objects.iter().map(missing::check);
        let repairs: Repairs = checks
            .map(|(name, repair, node)| ((repair, node.to_owned()), vec![name.to_string()]))
            .collect();
        Some(Repair {
            put_back: Some(self.put_back()?),
            before_apply: true,
            ..select::repair(&repairs, &seen.facts, &seen.desired)
        })
    }
}

fn caveat(object: &MissingObject) -> &'static str {
    match object.name.split_once(' ') {
        Some(("PersistentVolumeClaim" | "PersistentVolume", _)) => {
            ", which does not restore its data"
        }
        Some((_, "kubeadm:cluster-admins")) => ", which makes every copy of admin.conf work again",
        Some(("Namespace", _)) => ", whose Jobs and Helm hooks run again",
        Some(("Deployment" | "DaemonSet" | "StatefulSet", _))
            if object.owner() == ObjectOwner::Addon =>
        {
            "; if its namespace was deleted too, the Jobs and Helm hooks there run again"
        }
        _ => "",
    }
}
