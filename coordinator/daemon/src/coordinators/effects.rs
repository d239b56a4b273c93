//! What each step of an operation on the coordinators does. Each is safe to repeat, so the next leader simply continues.

use super::{Coordinators, lock};
use quorate_access::auth::Files;
use quorate_artifacts::compare_versions;
use quorate_engine::shared::machines::Machines;
use quorate_pki::KeyRequest;
use quorate_planner::coordinators::{CoordinatorFacts, CoordinatorStep};
use quorate_proto::coordinators::*;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use quorate_setup::VERSION;
use quorate_setup::coordinators::local::{self, Local, PACKAGE_VERSION, StandbySetUp};
use quorate_setup::coordinators::record::{Member, Record, Stage};
use quorate_state::records::COORDINATOR;
use quorate_store::Transaction;
use quorate_store::etcd::Leadership;
use quorate_system::files;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::block_in_place;
use tokio::time::timeout;

/// The lease of an earlier attempt ends well within it.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
const YEAR_SECONDS: u32 = 365 * 24 * 3_600;

#[tonic::async_trait]
impl Machines for Coordinators {
    /// Also brings what depends on the list of coordinators up to date.
    fn observe(&self) -> Result<CoordinatorFacts, Problem> {
        let record = Record::load(&self.store)?;
        let facts = self.facts(&record)?;
        self.report_to_clusters(&record, &facts);
        self.update_names()?;
        if let Some((leadership, own)) = self.state.leadership().zip(record.member(&facts.own)) {
            let local = Local::of(&record, own);
            leadership.client.set_members(&local.endpoints);
            if Local::load(&self.config.state_dir)?.as_ref() != Some(&local) {
                local.save(&self.config.state_dir)?;
            }
        }
        Ok(facts)
    }

    async fn execute(&self, step: &CoordinatorStep) -> Result<(), Problem> {
        let record = Record::load(&self.store)?;
        let own = self.own_node(&record).unwrap_or_default();
        let find = |list: &[Member], node: &str| {
            let found = list.iter().find(|it| it.node == node).cloned();
            found.ok_or(Problem::new(
                Code::ConflictChanged,
                "the coordinators have changed meanwhile",
            ))
        };
        let member = || find(&record.members, step.node().unwrap_or(&own));
        match step {
            CoordinatorStep::Prepare(node) => self.prepare(&record, &member()?, *node != own).await,
            CoordinatorStep::FormEtcd => {
                let nodes = Vec::from_iter(
                    record
                        .members
                        .iter()
                        .map(|it| (it.etcd_node(), it.ip.to_string())),
                );
                self.engine.apply_etcd_cluster(&nodes).await
            }
            CoordinatorStep::MoveToEtcd => self.move_to_etcd(Local::of(&record, &member()?)).await,
            CoordinatorStep::Start(node) if *node == own => {
                self.advance(&member()?, Stage::Running).await
            }
            CoordinatorStep::Start(_) => self.start(&record, &member()?).await,
            CoordinatorStep::Expel(_) => self.advance(&member()?, Stage::Leaving).await,
            CoordinatorStep::Resign => {
                self.state.deposed.cancel();
                Ok(())
            }
            CoordinatorStep::RemoveFromEtcd(_) => {
                self.engine.remove_etcd_member(&member()?.etcd_node()).await
            }
            CoordinatorStep::Depart(node) => {
                let depart = |it: &mut Record| {
                    it.departed
                        .extend(it.members.extract_if(.., |it| it.node == *node))
                };
                self.update(format!("{node} has left"), depart).await
            }
            CoordinatorStep::ShareKey | CoordinatorStep::ReplaceKey => self.rewrap(step).await,
            CoordinatorStep::RenewContext(_) => self.renew_context(step, &member()?).await,
            CoordinatorStep::Upgrade(node) => self.install(&record, node).await,
            // The engine runs these itself.
            CoordinatorStep::UpgradeAgent { .. } | CoordinatorStep::AwaitAgent(_) => Ok(()),
            CoordinatorStep::HandOver => self.hand_over().await,
            CoordinatorStep::MoveToDisk => self.move_to_disk().await,
            CoordinatorStep::Dissolve => {
                self.update(format!("{own} is the only one"), |it| it.dissolve(&own))
                    .await
            }
            CoordinatorStep::ForgetEtcd => self.engine.forget_etcd_cluster().await,
            CoordinatorStep::Revoke(node) => {
                let member = find(&record.departed, node)?;
                self.revoke_etcd_agent(&member).await?;
                match self.stored_user(&member) {
                    Some(user) => self.auth.revoke_user(COORDINATOR, user).await,
                    None => Ok(()),
                }
            }
            CoordinatorStep::CleanUp(node) => {
                let member = find(&record.departed, node)?;
                if self.auth.node(&member.node_id)?.is_some() {
                    self.order(&member, Action::RemoveCoordinator(RemoveCoordinator {}), [])
                        .await?;
                }
                self.update(format!("{node} needs no more cleanup"), |it| {
                    it.departed.retain(|it| *it != member)
                })
                .await
            }
        }
    }
}

impl Coordinators {
    async fn prepare(
        &self,
        record: &Record,
        member: &Member,
        is_standby: bool,
    ) -> Result<(), Problem> {
        let platform = self
            .engine
            .agent(&member.node)
            .unwrap_or_default()
            .platform();
        let mut artifacts = self.artifacts.oldest_first()?;
        artifacts.retain(|it| platform.supports(it));
        let is_this_release = |deb: &&ArtifactRef| {
            let release = deb.version.split(['-', '+', '~']).next();
            deb.package == PACKAGE && (release == Some(VERSION) || deb.version == *PACKAGE_VERSION)
        };
        let is_etcd = |it: &&ArtifactRef| {
            it.package == "etcd-server" || (it.kind() == ArtifactKind::Binary && it.name == "etcd")
        };
        let mut order = PrepareCoordinator {
            version: if is_standby {
                VERSION.to_owned()
            } else {
                String::new()
            },
            package: artifacts
                .iter()
                .filter(is_this_release)
                .max_by(|a, b| compare_versions(&a.version, &b.version))
                .cloned(),
            etcd: artifacts.iter().rfind(is_etcd).cloned(),
            ..PrepareCoordinator::default()
        };
        let mut files = Vec::new();
        if record.external.is_none() {
            self.revoke_etcd_agent(member).await?;
            let key = KeyRequest::generate().map_err(quorate_access::auth::problem)?;
            let issued = self
                .auth
                .enroll_etcd_agent(COORDINATOR, &member.etcd_node(), &key.csr_pem)
                .await?;
            (order.agent_name, order.agent_id) = (issued.node_name, issued.node_id);
            let texts = [
                (SEALED_KEY, key.key_pem.to_string()),
                (SEALED_CERTIFICATE, issued.certificate_pem),
                (SEALED_CA, issued.ca_bundle_pem),
            ];
            files.extend(texts.map(|(name, text)| (name, text.into_bytes())));
        }
        self.order(member, Action::PrepareCoordinator(order), files)
            .await?;
        self.advance(member, Stage::Prepared).await
    }

    async fn start(&self, record: &Record, member: &Member) -> Result<(), Problem> {
        let key = KeyRequest::generate().map_err(quorate_access::auth::problem)?;
        let root = CreateUserRequest {
            name: member.user.clone().unwrap_or_default(),
            role: "admin".to_owned(),
            csr_pem: key.csr_pem,
            validity_seconds: YEAR_SECONDS,
        };
        let ca = Files::new(&self.config.state_dir).load_ca()?;
        let set_up = StandbySetUp {
            local: Local::of(record, member),
            advertise: member.address(),
            metrics: self
                .config
                .metrics
                .filter(|it| it.ip().is_loopback() || it.ip().is_unspecified()),
            ca_cert_pem: ca.cert_pem().to_owned(),
            ca_key_pem: ca.key_pem().to_string(),
            cert_pem: self
                .auth
                .create_user(COORDINATOR, &root)
                .await?
                .certificate_pem,
            key_pem: key.key_pem.to_string(),
        };
        self.order(
            member,
            Action::StartCoordinator(StartCoordinator {}),
            [(SEALED_STANDBY, local::json(&set_up)?)],
        )
        .await?;
        self.advance(member, Stage::Running).await
    }

    pub(super) async fn order(
        &self,
        member: &Member,
        action: Action,
        files: impl IntoIterator<Item = (&'static str, Vec<u8>)>,
    ) -> Result<(), Problem> {
        let files = files
            .into_iter()
            .map(|(name, content)| (name.to_owned(), content))
            .collect();
        self.engine
            .order_machine(&member.node, &member.node_id, action, files)
            .await
    }

    async fn move_to_etcd(&self, local: Local) -> Result<(), Problem> {
        let state_dir = &self.config.state_dir;
        let client = local.client();
        let elected = timeout(
            ELECTION_TIMEOUT,
            Leadership::campaign(&client, &local.candidacy(&self.config)?, |_| {}),
        )
        .await;
        let leadership = Arc::new(elected.map_err(|_| {
            Problem::new(
                Code::UnavailableStore,
                "the coordinators' etcd takes no writes",
            )
            .next("journalctl -u quorate-coordinator")
        })?);
        // What the next start will find decides, even if the write has reported an error.
        let switch = || {
            local
                .save(state_dir)
                .or_else(|problem| self.has_local_file().then_some(()).ok_or(problem))
        };
        let wrapping = local::wrapping(state_dir)?;
        block_in_place(|| {
            self.store.move_to_etcd(
                &state_dir.join("store"),
                Arc::clone(&leadership),
                &wrapping,
                switch,
            )
        })?;
        self.state.lead((local.node, leadership));
        Ok(())
    }

    async fn move_to_disk(&self) -> Result<(), Problem> {
        let state_dir = &self.config.state_dir;
        let switch = || {
            files::remove(&state_dir.join(local::FILE))
                .or_else(|problem| (!self.has_local_file()).then_some(()).ok_or(problem))
        };
        block_in_place(|| self.store.move_to_disk(&state_dir.join("store"), switch))?;
        let ended = lock(&self.state.leading).take();
        if let Some((_, leadership)) = ended
            && let Err(error) = leadership.erase().await
        {
            tracing::warn!(%error, "cannot delete the store's copy in etcd");
        }
        Ok(())
    }

    fn has_local_file(&self) -> bool {
        self.config.state_dir.join(local::FILE).exists()
    }

    async fn revoke_etcd_agent(&self, member: &Member) -> Result<(), Problem> {
        let name = member.etcd_node();
        if self.engine.agent(&name).is_some() {
            let node = self.auth.revoke_node(COORDINATOR, &name).await?;
            self.sessions
                .revoke(&node, "this machine is no coordinator")
                .await;
        }
        Ok(())
    }

    /// It does nothing if the member has changed meanwhile.
    async fn advance(&self, member: &Member, stage: Stage) -> Result<(), Problem> {
        let set = |record: &mut Record| {
            record
                .members
                .iter_mut()
                .filter(|it| *it == member)
                .for_each(|it| it.stage = stage)
        };
        self.update(
            format!("{} is {}", member.node, format!("{stage:?}").to_lowercase()),
            set,
        )
        .await
    }

    async fn update(&self, detail: String, change: impl Fn(&mut Record)) -> Result<(), Problem> {
        // One at a time, because several steps may end together.
        let _turn = self.state.writing.lock().await;
        let audit = Transaction::new().audit(COORDINATOR, "coordinators", detail);
        let change = |record: &mut Record| {
            change(record);
            Ok(())
        };
        self.store
            .commit(Record::update(&self.store, audit, change)?)
            .await?;
        Ok(())
    }
}
