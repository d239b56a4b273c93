//! What Kubernetes does by itself with claims and their pods: it schedules, starts and ends them. A pod that runs writes.

use super::objects::{ClaimObject, Pod, Volume, Workload};
use super::{Content, Directory};
use crate::{Model, Randomness};
use quorate_proto::v1::{LocalClass, VolumeSource};

impl<X> Model<X> {
    /// Creates a workload with the claims `default/NAME-0` and up, and returns their UIDs.
    pub fn create_workload(&mut self, name: &str, claims: usize) -> Vec<String> {
        let mut workload = Workload::default();
        for number in 0..claims {
            let uid = format!("00000000-0000-4000-8000-{:012x}", self.next_id());
            let claim = ClaimObject {
                name: format!("default/{name}-{number}"),
                ..ClaimObject::default()
            };
            self.volumes.ledger.open(&uid, &claim.name);
            self.kubernetes.storage.claims.insert(uid.clone(), claim);
            workload.claims.push(uid);
        }
        let uids = workload.claims.clone();
        (self.kubernetes.storage.workloads).insert(name.to_owned(), workload);
        uids
    }

    /// Binds a new claim to a `hostPath` volume.
    pub fn bind_to_path(&mut self, claim: &str, node: &str, path: &str) {
        let volume = Volume {
            uid: self.next_id(),
            node: node.to_owned(),
            path: path.to_owned(),
            source: VolumeSource::Path,
        };
        if let Some(claim) = self.kubernetes.storage.claims.get_mut(claim) {
            claim.volume = Some(volume);
        }
    }

    /// The node on which the containers of the workload's pod run.
    pub fn runs_on(&self, workload: &str) -> Option<&str> {
        let pod = self
            .kubernetes
            .storage
            .workloads
            .get(workload)?
            .pod
            .as_ref()?;
        let node = self.nodes.get(&pod.node).filter(|node| node.alive)?;
        (node.volumes.mounts.contains_key(&pod.uid)).then_some(&pod.node)
    }

    /// Lets each pod that runs write once, and each other one take its next step.
    pub fn run_pods(&mut self, random: &mut impl Randomness) {
        self.write();
        self.end_pods();
        let names = Vec::from_iter(self.kubernetes.storage.workloads.keys().cloned());
        if !names.is_empty() && self.nodes.keys().any(|name| self.api_ready(name)) {
            for name in &names {
                self.start_pod(name);
                self.schedule(name, random);
                self.finish_deletion(name);
            }
        }
        self.audit_volumes();
    }

    /// One write of a pod changes all its volumes.
    fn write(&mut self) {
        for node in self.nodes.values_mut().filter(|node| node.alive) {
            let disk = &mut node.volumes;
            for mounts in disk.mounts.values() {
                self.last_id += 1;
                for (claim, path) in mounts {
                    if let Some(directory) = disk.directories.get_mut(path) {
                        directory.content.write = self.last_id;
                    }
                    self.volumes.ledger.acknowledge(claim, self.last_id);
                }
            }
        }
    }

    fn kubelet_acts(&self, name: &str) -> bool {
        (self.nodes.get(name)).is_some_and(|it| it.kubeadm.kubelet_runs() && self.reaches_api(it))
    }

    /// Kubelets end the pods that are terminating or gone. The pods of a deleted Node go without their kubelet.
    pub(crate) fn end_pods(&mut self) {
        let mut workloads = std::mem::take(&mut self.kubernetes.storage.workloads);
        for workload in workloads.values_mut() {
            let is_deleted = workload.is_deleted;
            workload.pod.take_if(|pod| {
                let ends = (pod.is_terminating || is_deleted) && self.kubelet_acts(&pod.node);
                ends || !self.kubernetes.nodes.contains_key(&pod.node)
            });
        }
        let pods = Vec::from_iter(workloads.values().flat_map(|it| &it.pod).map(|it| it.uid));
        self.kubernetes.storage.workloads = workloads;
        let busy = self
            .nodes
            .values()
            .filter(|it| !it.volumes.mounts.is_empty());
        let acting = busy.filter(|node| self.kubelet_acts(&node.name));
        for name in Vec::from_iter(acting.map(|node| node.name.clone())) {
            if let Some(node) = self.nodes.get_mut(&name) {
                node.volumes.mounts.retain(|pod, _| pods.contains(pod));
            }
        }
    }

    /// The kubelet asks the API server for each volume, and needs its directory.
    fn start_pod(&mut self, name: &str) -> Option<()> {
        let storage = &self.kubernetes.storage;
        let workload = storage.workloads.get(name)?;
        let pod = workload.pod.as_ref().filter(|it| !it.is_terminating)?;
        if self.runs_on(name).is_some() || !self.kubelet_acts(&pod.node) {
            return None;
        }
        let disk = &mut self.nodes.get_mut(&pod.node)?.volumes;
        let mut mounts = Vec::new();
        let mut contents = Vec::<(String, Content)>::new();
        for claim in &workload.claims {
            let volume = storage.claims.get(claim)?.volume.as_ref();
            let volume = volume.filter(|volume| volume.node == pod.node)?;
            if volume.source == VolumeSource::Path {
                let path = disk.directories.entry(volume.path.clone());
                path.or_insert_with(Directory::default);
            }
            contents.push((claim.clone(), disk.content(&volume.path)?));
            mounts.push((claim.clone(), volume.path.clone()));
        }
        disk.mounts.insert(pod.uid, mounts);
        self.audit_volumes();
        self.volumes.ledger.pod_starts(name, &contents);
        Some(())
    }

    /// Chooses a node for the claims that have no volume, or gives the pod the node of its volumes.
    fn schedule(&mut self, name: &str, random: &mut impl Randomness) -> Option<()> {
        let api = &mut self.kubernetes;
        let workload = api.storage.workloads.get_mut(name);
        let workload = workload.filter(|it| it.pod.is_none() && !it.is_deleted)?;
        let claims = workload.claims.iter();
        let claims = Vec::from_iter(claims.filter_map(|uid| api.storage.claims.get(uid)));
        let fits = |node: &&String| {
            claims
                .iter()
                .all(|claim| match (&claim.volume, &claim.hold) {
                    (Some(volume), _) => volume.node == **node,
                    (None, Some(_)) => false,
                    (None, None) => claim.selected.as_ref().is_none_or(|it| it == *node),
                })
        };
        let able = api.nodes.iter().filter(|(_, object)| object.takes_pods());
        let mut able = Vec::from_iter(able.map(|(name, _)| name).filter(fits));
        let is_worker = |name: &&String| self.nodes.get(*name).is_some_and(|it| !it.has_ca);
        if able.iter().any(is_worker) {
            able.retain(is_worker);
        }
        let at = random.next().checked_rem(able.len() as u64)?;
        let node = able[at as usize].clone();
        if claims.iter().all(|claim| claim.volume.is_some()) {
            self.last_id += 1;
            workload.pod = Some(Pod {
                uid: self.last_id,
                node,
                is_terminating: false,
            });
        } else if api.storage.class != LocalClass::Absent {
            for uid in &workload.claims {
                api.storage.claims.get_mut(uid)?.selected = Some(node.clone());
            }
        }
        Some(())
    }

    fn finish_deletion(&mut self, name: &str) -> Option<()> {
        let storage = &mut self.kubernetes.storage;
        let workload = storage.workloads.get(name);
        workload.filter(|it| it.is_deleted && it.pod.is_none())?;
        for uid in storage.workloads.remove(name)?.claims {
            self.volumes.ledger.claim_deleted(&uid, self.now_ms);
            let claim = storage.claims.get_mut(&uid)?;
            claim.is_deleted = true;
            if claim.any_volume().is_none() {
                storage.claims.remove(&uid);
            }
        }
        Some(())
    }
}
