//! Replaces the coordinator's CA. Each change is one commit, after which the CAs are loaded as they are at a start.

use super::authority::{Authority, NextCa};
use super::course::{Course, Direction};
use super::{Auth, CertificateRecord, NodeRecord, files, lock};
use quorate_proto::v1::{CaRotationStage, Code, Problem, RotateCaRequest, RotationIntent};
use quorate_store::{Key, Transaction};
use quorate_system::clock;
use quorate_text::causes::few;
use tokio_util::sync::CancellationToken;

/// What still depends on the CA that the end of a rotation drops.
#[derive(Default)]
pub struct Dependents {
    pub nodes: Vec<String>,
    /// Such as `admin/root`.
    pub users: Vec<String>,
}

fn refused(what: impl Into<String>) -> Problem {
    Problem::new(Code::RefusedCaRotation, what)
}

pub fn agents_locked_out(nodes: &[&str]) -> Problem {
    refused("some agents would be locked out")
        .at(few(nodes))
        .because("they have not connected with a certificate of the CA that remains")
        .next("start or upgrade them, or revoke the nodes that are gone. With --force, each has to be enrolled again")
}

impl Auth {
    pub fn rotation_stage(&self) -> CaRotationStage {
        match self.authority.load_full().course().map(|it| it.direction) {
            None => CaRotationStage::Unspecified,
            Some(Direction::Forward) => CaRotationStage::Paused,
            Some(Direction::Back) => CaRotationStage::RollingBack,
        }
    }

    /// Whether certificates of this issuer are still accepted. Checked on every call.
    pub fn accepts_issuer(&self, issuer: &str) -> bool {
        let authority = self.authority.load_full();
        authority.accepted().any(|it| it.info().subject == issuer)
    }

    /// The key of the next CA, while the rotation goes forward.
    pub fn next_ca_key(&self) -> Option<zeroize::Zeroizing<String>> {
        self.authority
            .load_full()
            .next_signer()
            .map(|ca| ca.key_pem().clone())
    }

    /// Cancelled at the next stage of a rotation.
    pub fn next_stage(&self) -> CancellationToken {
        self.authority.load_full().replaced.child_token()
    }

    /// The nodes and users that still depend on the CA that would be dropped. If no rotation runs, these are the dependents of one that would begin.
    pub fn dependents(&self, intent: RotationIntent) -> Result<Dependents, Problem> {
        let authority = self.authority.load_full();
        let next = authority.course().map(|it| it.next);
        let direction = match (intent, next) {
            (RotationIntent::Complete | RotationIntent::RollBack, None) => {
                return Ok(Dependents::default());
            }
            (RotationIntent::Unspecified | RotationIntent::Complete, _) => Direction::Forward,
            (RotationIntent::RollBack, Some(_)) => Direction::Back,
        };
        let next = next.unwrap_or_default();
        let course = Course { next, direction };
        let mut nodes = self.nodes()?;
        nodes.retain(|it| it.revoked_unix.is_none() && !course.has_moved(it.next_ca.as_ref()));
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        let certificates = self.certificates()?;
        let users = course.users_behind(&certificates, clock::unix());
        Ok(Dependents {
            nodes: nodes.into_iter().map(|it| it.name).collect(),
            users: users.into_iter().map(str::to_owned).collect(),
        })
    }

    /// Goes to the next stage toward the intent, if there is one, and commits `also` with it. `issuer` has signed the caller's certificate.
    pub async fn rotate_ca(
        &self,
        who: &str,
        issuer: &str,
        request: &RotateCaRequest,
        also: Transaction,
    ) -> Result<(), Problem> {
        use Direction::{Back, Forward};
        use RotationIntent::{Complete, RollBack, Unspecified as Begin};
        let _alone = self.issuing.write().await;
        // An earlier call may have failed after its commit.
        self.reload_authority()?;
        let authority = self.authority.load_full();
        let intent = request.intent();
        let put = |ca, to| Some(NextCa::new(ca, to));
        let (record, detail) = match (intent, &authority.next) {
            (Complete | RollBack, None) | (Begin, Some((_, Forward))) => return Ok(()),
            (Begin, None) => {
                let next = files::new_ca(&ulid::Ulid::generate().to_string(), clock::now())?;
                let detail = format!("begun, to {}", next.spki_pin());
                (Some(NextCa::new(&next, Some(Forward))), detail)
            }
            (Begin, Some((next, Back))) => (put(next, Some(Forward)), "begun again".to_owned()),
            (RollBack, Some((next, Forward))) => (put(next, Some(Back)), "rolling back".to_owned()),
            (Complete, Some((_, Back))) => {
                return Err(refused("the rotation is being rolled back")
                    .next("to begin it again: quorate coordinator rotate-ca"));
            }
            (Complete, Some((next, Forward))) => {
                let lost = self.locked_out(issuer == next.info().subject, request)?;
                (put(next, None), format!("completed{lost}"))
            }
            (RollBack, Some((next, Back))) => {
                let lost = self.locked_out(issuer != next.info().subject, request)?;
                (None, format!("rolled back{lost}"))
            }
        };
        let change = match record {
            Some(record) => also.put(NextCa::key(), &record),
            None => also.delete(NextCa::key()),
        };
        let change = change.audit(who, "rotate-ca", detail);
        self.store.commit(change).await?;
        self.reload_authority().map_err(|it| {
            it.next("the change is stored; correct this, then repeat the command or restart the coordinator")
        })
    }

    /// Refuses an end that locks out the caller, or agents without `force`. Returns those agents for the audit log.
    fn locked_out(&self, caller_stays: bool, request: &RotateCaRequest) -> Result<String, Problem> {
        if !caller_stays {
            return Err(
                refused("your own certificate would be refused afterwards").next(
                    "repeat the command with a context that is created now: quorate user create",
                ),
            );
        }
        let nodes = self.dependents(request.intent())?.nodes;
        let nodes = Vec::from_iter(nodes.iter().map(String::as_str));
        match (nodes.is_empty(), request.force) {
            (true, _) => Ok(String::new()),
            (false, true) => Ok(format!(", locking out {}", few(&nodes))),
            (false, false) => Err(agents_locked_out(&nodes)),
        }
    }

    fn reload_authority(&self) -> Result<(), Problem> {
        let names = lock(&self.names);
        let loaded = Authority::load(&self.files, &self.store)?;
        let current = self.authority.load_full();
        let state = |it: &Authority| (it.bundle(), it.accepted().count());
        if state(&loaded) == state(&current) {
            return Ok(());
        }
        let material = self
            .files
            .server_material(&loaded.ca, &names, clock::now())?;
        self.authority.store(loaded.into());
        let served = self.serve(material);
        current.replaced.cancel();
        served
    }

    /// Records the certificate with which a node opens a session. Returns whether its agent is to renew that now.
    pub async fn saw_certificate(
        &self,
        id: &str,
        issuer: &str,
        serial: &str,
    ) -> Result<bool, Problem> {
        let authority = self.authority.load_full();
        let Some(course) = authority.course() else {
            // A certificate from a rotation came with both CAs, and the agent must stop trusting the old one.
            let record: Option<CertificateRecord> = self.store.read(&Key::certificate(serial))?;
            return Ok(record.is_some_and(|it| it.next_ca.is_some()));
        };
        let key = Key::node(id);
        let entry = self.store.entry::<NodeRecord>(&key)?;
        let entry = entry.ok_or_else(super::not_enrolled)?;
        let mut node = entry.value;
        let holding = course.holding(issuer);
        if node.serial == serial && node.next_ca != holding {
            node.next_ca = holding;
            let change = Transaction::new().replace(key, entry.revision, &node);
            self.store.commit(change).await?;
        }
        Ok(!course.has_moved(node.next_ca.as_ref()))
    }
}
