//! The part of `quorate cluster restore` that brings the data of volumes to the new machines, before any of them has a pod.

use crate::commands::archives::name_lost_files;
use crate::connect::{Api, Client};
use crate::failure::Outcome;
use crate::render::volumes::explained;
use quorate_planner::history::choice::Stored;
use quorate_planner::history::{Point, caveats};
use quorate_proto::v1::{
    Code, ImportVolumeHeader, ListVolumesRequest, Problem, VolumeLine, VolumeState,
};
use quorate_setup::backup::import::{self, Gaps, ImportId, Imported, Volume};
use quorate_setup::backup::restore_volumes::time;
use quorate_setup::backup::source::Source;
use quorate_spec::file::{ClusterFile, Role};
use quorate_text::names::named;
use quorate_text::units::bytes;
use quorate_text::{clean, clean_lines};
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct Volumes {
    source: Arc<Source>,
    /// The new machine for the volumes of each old one.
    nodes: BTreeMap<String, String>,
    directory: String,
    has_kubernetes: bool,
}

impl Volumes {
    pub fn new(source: &Arc<Source>, file: &ClusterFile) -> Self {
        let local = quorate_spec::volumes::local(&file.storage, true)
            .ok()
            .flatten();
        Volumes {
            source: Arc::clone(source),
            nodes: successors(stored(&source.point).map(old_node), file),
            has_kubernetes: file.distribution.has_kubernetes(),
            directory: local.unwrap_or_default().directory,
        }
    }

    /// Each backup with the node that gets it.
    fn placed(&self) -> impl Iterator<Item = (Stored<'_>, &String)> {
        let all = stored(&self.source.point);
        all.filter_map(|stored| Some((stored, self.nodes.get(old_node(stored))?)))
    }

    pub fn warnings(&self) -> Vec<String> {
        let point = &self.source.point;
        let describe = |(Stored { claim, data, .. }, node): (Stored<'_>, &String)| {
            let size = bytes(data.bytes);
            let time = time(data);
            let misfit = match data.addons == point.addons {
                true => "",
                false => {
                    "; the add-ons were different then, so their migrations may have to run again"
                }
            };
            let name = &claim.name;
            format!("{name} returns to its state at {time} ({size}, on {node}){misfit}")
        };
        let mut warnings = Vec::from_iter(self.placed().map(describe));
        warnings.extend(self.placed().flat_map(|(it, _)| caveats::of_copy(it)));
        let lacking = (point.claims.iter()).filter(|it| it.is_on_disk && it.data.is_none());
        let lacking = Vec::from_iter(lacking.map(|claim| &claim.name));
        let waits = "pods wait until you restore the data or accept an empty volume, unless the machines still have it";
        if !lacking.is_empty() {
            warnings.push(format!(
                "the backup has no data of {}: their {waits}",
                named(&lacking)
            ));
        } else if point.claims_unknown && self.has_kubernetes {
            warnings.push(format!(
                "the backup does not list its claims; for any other one on a node's disk, {waits}"
            ));
        }
        warnings
    }

    /// A volume that cannot be sent is missing afterwards, and does not keep the rest of the site from returning. Returns whether all were sent.
    pub async fn send(&self, api: &Api<'_>) -> bool {
        let point = &self.source.point;
        // A restore that is continued may have put some back already.
        let lines = match self.placed().next() {
            Some(_) => lines(api, &point.cluster).await,
            None => Vec::new(),
        };
        let is_back = |claim: &str| {
            lines
                .iter()
                .any(|line| line.claim == claim && line.state() == Some(VolumeState::Bound))
        };
        let mut is_whole = true;
        for (stored, node) in self
            .placed()
            .filter(|(stored, _)| !is_back(&stored.claim.name))
        {
            if let Err(failure) = self.send_one(api, stored, node).await {
                let problem = failure.problems.into_iter().next().unwrap_or_default();
                let name = &stored.claim.name;
                let warning = format!("warning: {name} is not restored: {}", problem.reason());
                let next = problem.next.lines().map(|line| format!("  {line}"));
                let text = clean_lines([warning].into_iter().chain(next));
                api.streams.alert(text.trim_end());
                is_whole = false;
            }
        }
        is_whole
    }

    async fn send_one(&self, api: &Api<'_>, stored: Stored<'_>, node: &str) -> Outcome<()> {
        let Stored { point, claim, data } = stored;
        let size = bytes(data.bytes);
        let line = format!("Sending the data of {} ({size}) to {node}.", claim.name);
        api.streams.note(clean(&line));
        let header = ImportVolumeHeader {
            node: node.to_owned(),
            cluster_id: point.cluster_id.clone(),
            directory: self.directory.clone(),
            claim: claim.name.clone(),
            claim_uid: claim.uid.0.clone(),
            for_cluster_restore: true,
            ..ImportVolumeHeader::default()
        };
        let id = ImportId::new(&[point.cluster_id.as_str()], &[data], Gaps::Refuse);
        let data = data.clone();
        let volumes = [Volume { header, data }];
        let imported = import::import(api, &self.source.vault, &volumes, &id, Gaps::Refuse);
        let Imported::Refused(damage) = imported.await? else {
            return Ok(());
        };
        name_lost_files(api.streams, &damage, Gaps::Refuse);
        let command = format!("quorate volume restore {}", claim.name);
        let next = format!(
            "once the cluster runs, give it the data of another restore point: {command} --backup ID\n\
             or restore the rest, with zeros in place of what is lost: {command} --backup {} --partial",
            point.id
        );
        let problem = Problem::new(Code::BackupDamaged, "its backup is damaged");
        Err(problem.next(next).into())
    }
}

pub async fn name_missing(api: &Api<'_>, cluster: &str) {
    let missing = lines(api, cluster)
        .await
        .into_iter()
        .filter(|line| line.state() == Some(VolumeState::Missing));
    let problems = Vec::from_iter(missing.flat_map(|line| line.problems));
    if !problems.is_empty() {
        api.streams.alert(explained(&problems).trim_end());
    }
}

/// The volumes of the cluster, or none if they are unknown.
async fn lines(api: &Api<'_>, cluster: &str) -> Vec<VolumeLine> {
    let request = ListVolumesRequest {
        cluster: cluster.to_owned(),
    };
    let list = api.long(Client::list_volumes, request).await;
    list.map(|list| list.volumes).unwrap_or_default()
}

/// The data of the claims that the snapshot has.
fn stored(point: &Point) -> impl Iterator<Item = Stored<'_>> {
    let data = point.data().filter(|(claim, _)| !claim.is_after_snapshot);
    data.map(move |(claim, data)| Stored { point, claim, data })
}

/// The volume may have moved since its backup.
fn old_node(Stored { claim, data, .. }: Stored<'_>) -> &str {
    match claim.node.as_str() {
        "" => &data.node,
        node => node,
    }
}

/// A node keeps its volumes if the file has its name. Each other one goes to the worker that has taken the fewest.
fn successors<'a>(
    old: impl Iterator<Item = &'a str>,
    file: &ClusterFile,
) -> BTreeMap<String, String> {
    let with = |role| {
        file.nodes
            .iter()
            .filter(move |node| node.roles.contains(&role))
            .map(|node| &node.name)
    };
    let mut workers = Vec::from_iter(with(Role::Worker));
    workers.extend(with(Role::ControlPlane).take(if workers.is_empty() { usize::MAX } else { 0 }));
    let (kept, gone): (Vec<&str>, _) = old.partition(|name| {
        with(Role::Worker)
            .chain(with(Role::ControlPlane))
            .any(|it| it == name)
    });
    let mut nodes = BTreeMap::from_iter(
        kept.into_iter()
            .map(|name| (name.to_owned(), name.to_owned())),
    );
    for name in gone {
        let least_used = workers
            .iter()
            .min_by_key(|worker| nodes.values().filter(|new| new == *worker).count());
        if let Some(worker) = least_used {
            nodes.entry(name.to_owned()).or_insert((*worker).clone());
        }
    }
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_volumes_of_different_machines_stay_apart() {
        let text = "name: a\ndistribution: kubeadm\nversion: v1.33.4\nnodes:\n- {name: cp, roles: control-plane}\n- {name: w1, roles: worker}\n- {name: x, roles: worker}\n- {name: y, roles: worker}";
        let file = quorate_spec::file::parse(text).expect("a cluster file");
        let nodes = successors(["w2", "w1", "w3", "w2"].into_iter(), &file);
        let pairs = Vec::from_iter(nodes.iter().map(|(old, new)| format!("{old}>{new}")));
        assert_eq!(pairs, ["w1>w1", "w2>x", "w3>y"]);
    }
}
