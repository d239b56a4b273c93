//! The draft and the change in progress, read together with what the cluster runs.

use super::change::{Change, Goal};
use super::{Application, cluster_file, https, ingress, refused, remedy};
use quorate_installer::deployment::{Attachments, Deployment, IngressChoices, Settings, Site};
use quorate_installer::outbound::Outbound;
use quorate_planner::application::{self as planner, Applied, ChangeStep};
use quorate_proto::v1::{ApplicationRelease, IngressStatus, PlanRequest, Problem};
use quorate_spec::address::host_port;
use quorate_spec::file::{ClusterFile, DeadPolicy, Mode};
use quorate_spec::{export, volumes};
use quorate_state::{ClusterRecord, store_error};
use quorate_store::{Key, Revision, Transaction};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What replaces a part of the applied deployment. It does not change while a change runs.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Draft {
    pub release: Option<ApplicationRelease>,
    /// The offset of each of the release's artifacts in the staged file.
    pub offsets: Vec<u64>,
    pub settings: BTreeMap<String, Settings>,
    pub licence: Option<String>,
    /// The customer's `storage.local.directory`, until the installation has put it into the cluster file.
    pub data_directory: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub https: Option<Site>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ingress: Option<IngressChoices>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outbound: Option<Outbound>,
    /// Its answers have failed, and nobody has continued it, so further answers start from what runs.
    #[serde(skip_serializing_if = "quorate_proto::is_default")]
    pub has_failed: bool,
    /// The review's lines for what the failed draft before this one had.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<String>,
}

/// The files of the section `backups`. Their paths hide them from an export, and updates keep them.
pub const S3_SECRET: &str = "installer:/backups/secret-access-key";
pub const S3_CA: &str = "installer:/backups/ca.crt";

pub fn change_key() -> Key {
    Key::meta("application-change")
}

pub fn draft_key() -> Key {
    Key::meta("application-draft")
}

/// The deployment that was last known to be ready.
pub fn ready_key() -> Key {
    Key::meta("application-ready")
}

/// Remembers [`State::is_half_done`]. Add-ons that have not been applied do not show that, because they may be the user's own.
fn half_done_key() -> Key {
    Key::meta("application-half-done")
}

#[derive(Default)]
pub struct State {
    /// The revision of the change's key, which is written whenever any of the other keys is.
    pub revision: Option<Revision>,
    pub change: Change,
    pub draft: Draft,
    pub cluster: Option<Arc<ClusterRecord>>,
    /// What the cluster's desired state has.
    pub applied: Option<Deployment>,
    /// Whether Helm has yet to finish with the applied deployment. During a return to the installed one, the two are equal already.
    pub is_half_done: bool,
    /// The applied deployment once it has become ready. Until then, the deployment that was last ready.
    pub installed: Option<Deployment>,
    source: Option<String>,
    pub attachments: Attachments,
}

impl Application {
    pub(super) fn load(&self) -> Result<State, Problem> {
        let store = &self.store;
        let mut state = State {
            revision: store.revision_of(&change_key()),
            change: store.read(&change_key())?.unwrap_or_default(),
            draft: store.read(&draft_key())?.unwrap_or_default(),
            ..State::default()
        };
        let name: String = store.read(&Key::application_cluster())?.unwrap_or_default();
        let attached = store.revision_of(&Key::source_attachments(&name));
        if let Some(cluster) = self.engine.shared.cached_cluster(&name)? {
            state.source = store.read(&Key::source(&name))?;
            state.attachments = store
                .read(&Key::source_attachments(&name))?
                .unwrap_or_default();
            state.applied = Deployment::attached(&state.attachments);
            // An apply between the two reads would have paired its deployment with the readiness of the one before.
            let is_ready = cluster.desired.manifests.is_none()
                && store.revision_of(&Key::source_attachments(&name)) == attached;
            state.installed = match is_ready || state.applied.is_none() {
                true => state.applied.clone(),
                false => store.read(&ready_key())?,
            };
            let was_half_done = store.revision_of(&half_done_key()).is_some();
            state.is_half_done = state.applied != state.installed || (was_half_done && !is_ready);
            state.cluster = state.applied.is_some().then_some(cluster.record);
        }
        // The draft's release has arrived without a change, so by a restore. Earlier answers must not replace the restored ones.
        if let Some((applied, drafted)) = state.applied.as_ref().zip(state.draft.release.as_ref())
            && applied.release == *drafted
            && state.change.progress.state() == planner::State::Idle
            && store.revision_of(&ready_key()).is_none()
        {
            state.draft = Draft::default();
        }
        Ok(state)
    }

    /// Fails if another request has written since the state was read.
    pub(super) async fn save(&self, state: &State, with: Transaction) -> Result<(), Problem> {
        let with = match state.is_half_done {
            true => with.put(half_done_key(), &true),
            false => with.delete(half_done_key()),
        };
        let guarded = match state.revision {
            Some(revision) => with.unchanged(change_key(), revision),
            None => with.absent(change_key()),
        };
        self.store
            .commit(guarded.put(change_key(), &state.change))
            .await
            .map(drop)
            .map_err(store_error)
    }

    /// A plain apply can finish what a change has left half done.
    pub(super) async fn forget_finished_return(&self) -> Result<(), Problem> {
        if self.store.revision_of(&half_done_key()).is_none() {
            return Ok(());
        }
        let state = self.load()?;
        match state.is_half_done {
            true => Ok(()),
            false => self.save(&state, state.remember_installed()).await,
        }
    }
}

impl State {
    /// Stores what a failed change goes back to.
    pub fn remember_installed(&self) -> Transaction {
        match &self.installed {
            Some(installed) => Transaction::new().put(ready_key(), installed),
            None => Transaction::new().delete(ready_key()),
        }
    }

    pub fn ensure_idle(&self) -> Result<(), Problem> {
        match self.change.progress.step() {
            Some(_) => Err(refused(
                "the application is being changed",
                remedy::AWAIT_CHANGE,
            )),
            None => Ok(()),
        }
    }

    /// The applied deployment with the draft.
    pub fn drafted(&self) -> Result<Deployment, Problem> {
        let mut drafted = self.applied.clone().unwrap_or_default();
        if let Some(release) = &self.draft.release {
            let installed = self.installed.as_ref();
            drafted.release = release.clone();
            drafted.images_replaced_in =
                installed.and_then(|old| old.images_replaced_after(release));
        }
        if let Some(ahead) = self.cluster_ahead_of_draft() {
            drafted = drafted.on(ahead);
        }
        drafted.settings.extend(self.draft.settings.clone());
        drafted.licence = self.draft.licence.clone().or(drafted.licence);
        drafted.https = self.draft.https.clone().or(drafted.https);
        drafted.ingress = self.draft.ingress.clone().unwrap_or(drafted.ingress);
        drafted.outbound = self.draft.outbound.clone().unwrap_or(drafted.outbound);
        match drafted.release.name.is_empty() {
            true => Err(refused(
                "this coordinator has no application",
                "run the vendor's installer file",
            )),
            false => Ok(drafted),
        }
    }

    /// The release whose cluster stays, because a failed update has brought a newer Kubernetes than the draft's file has.
    pub fn cluster_ahead_of_draft(&self) -> Option<&ApplicationRelease> {
        let applied = &self.applied.as_ref()?.release;
        cluster_file::has_newer_kubernetes(applied, self.draft.release.as_ref()?).then_some(applied)
    }

    /// What the change leads to.
    pub fn target(&self) -> Result<Deployment, Problem> {
        match self
            .applied
            .as_ref()
            .filter(|_| self.change.goal != Goal::DeployDraft)
        {
            Some(applied) => Ok(Deployment {
                is_highly_available: true,
                ..applied.clone()
            }),
            None => self.drafted(),
        }
    }

    pub fn applied_version(&self) -> Applied {
        let is_target = |installed: &Deployment| self.target().is_ok_and(|it| it == *installed);
        match &self.installed {
            None => Applied::First,
            Some(_) if self.applied != self.installed => Applied::NewNotReady,
            Some(installed) if !is_target(installed) => Applied::Old,
            Some(_) if self.is_half_done => Applied::Returning,
            Some(_) => Applied::NewReady,
        }
    }

    /// The namespaces of the charts that run, and of the charts that a failed change goes back to.
    pub fn namespaces(&self) -> Vec<String> {
        let deployments = self.applied.iter().chain(&self.installed);
        let charts = deployments.flat_map(|deployment| &deployment.release.charts);
        let names = charts.filter_map(|chart| Some(chart.chart.as_ref()?.namespace.clone()));
        Vec::from_iter(BTreeSet::from_iter(names))
    }

    pub fn is_cluster(&self, name: &str) -> bool {
        self.cluster.iter().any(|cluster| cluster.name == name)
    }

    /// Where the volumes are or will be, unless the cluster lacks quorate's class.
    pub fn data_directory(&self, release: &ApplicationRelease) -> Option<String> {
        let local = match &self.cluster {
            Some(cluster) => cluster.spec.local_volumes.clone()?,
            None => {
                volumes::local(&cluster_file::of_vendor(release).ok()?.storage, true).ok()??
            }
        };
        Some(self.draft.data_directory.clone().unwrap_or(local.directory))
    }

    /// The cluster file as it is, with the application's charts.
    pub fn current_file(&self, cluster: &ClusterRecord) -> Result<ClusterFile, Problem> {
        cluster_file::parse(&export::file(&cluster.spec, self.source.as_deref()))
    }

    /// What a step of the change applies.
    pub fn request(&self, step: ChangeStep) -> Result<PlanRequest, Problem> {
        let target = self.target()?;
        let change = &self.change;
        let deployment = match (step, self.installed.clone(), &self.applied) {
            (ChangeStep::Install, ..) | (ChangeStep::UpdateApplication, _, Some(_)) => target,
            (ChangeStep::UpdateCluster, Some(installed), _) => installed.on(&target.release),
            (_, Some(installed), Some(applied)) => installed.on(&applied.release),
            _ => {
                return Err(refused(
                    "the application is not installed",
                    "install it first",
                ));
            }
        };
        let mut file = self.file_for(&deployment.release)?;
        if let Some(directory) = &self.draft.data_directory {
            cluster_file::set_data_directory(&mut file, directory);
        }
        cluster_file::add_control_planes(&mut file, &change.machines)?;
        if let Some(balancer) = change.balancer() {
            let virtual_ip = balancer.virtual_ip().map(str::to_owned);
            if step != ChangeStep::JoinControlPlanes {
                let mode = match virtual_ip {
                    Some(_) => Mode::Managed,
                    None => Mode::External,
                };
                cluster_file::balance(&mut file, mode, virtual_ip);
            } else if file.load_balancer.virtual_ip != virtual_ip {
                // The virtual IP of an earlier attempt would fail this apply too.
                file.load_balancer.virtual_ip = None;
            }
            if file.dead_nodes.policy == DeadPolicy::Off {
                file.dead_nodes.policy = DeadPolicy::Fence;
            }
        }
        let mut attachments = self.attachments.clone();
        file.kubernetes
            .addons
            .extend(deployment.attach(&mut attachments)?);
        for path in [S3_SECRET, S3_CA] {
            let content = self.attachments.get(path).cloned();
            attachments.extend(content.map(|content| (path.to_owned(), content)));
        }
        let applied = self.applied.as_ref().and_then(|it| it.https.as_ref());
        https::write(
            applied,
            &self.attachments,
            &deployment,
            &mut file,
            &mut attachments,
        );
        self.write_ingress(&deployment, &mut file)?;
        cluster_file::keep_balancers(&mut file);
        Ok(PlanRequest {
            file: cluster_file::text(&file),
            attachments,
            ..PlanRequest::default()
        })
    }

    /// The cluster file with the vendor's changes up to this release, and without the application's charts.
    fn file_for(&self, release: &ApplicationRelease) -> Result<ClusterFile, Problem> {
        let Some((cluster, applied)) = self.cluster.as_ref().zip(self.applied.as_ref()) else {
            return cluster_file::of_vendor(release);
        };
        let current = export::file(&cluster.spec, self.source.as_deref());
        let mut file = cluster_file::updated(&current, &applied.release, release)?;
        if cluster.bootstrap_node.is_some() {
            file.endpoint = cluster.spec.cluster.endpoint.as_ref().map(host_port);
        }
        Ok(file)
    }

    fn write_ingress(
        &self,
        deployment: &Deployment,
        file: &mut ClusterFile,
    ) -> Result<(), Problem> {
        let applied = self.applied.as_ref().map(|it| it.ingress.clone());
        let vendors = cluster_file::of_vendor(&deployment.release)?.ingress;
        ingress::write(
            &applied.unwrap_or_default(),
            &deployment.ingress,
            vendors,
            file,
        );
        Ok(())
    }

    /// Traefik's settings as they will be with this deployment. `None` if it has no Traefik.
    pub fn ingress(&self, deployment: &Deployment) -> Option<IngressStatus> {
        let mut file = self.file_for(&deployment.release).ok()?;
        self.write_ingress(deployment, &mut file).ok()?;
        ingress::describe(&file)
    }

    /// The host name and the certificate of the draft, or else those in use.
    pub fn site(&self) -> Option<Site> {
        let in_use = self.cluster.as_ref().and_then(|it| it.spec.https.clone());
        let in_use = in_use.map(|https| Site {
            hostname: https.hostname,
            certificate: https.certificate,
            redirect: https.redirect,
        });
        self.draft.https.clone().or(in_use)
    }
}
