//! Renews the agent's key and certificate before they expire or when the coordinator asks for it, makes the link reconnect with them, and
//! stores the announced endpoints. While the agent runs, nothing else writes the identity.

use super::dial;
use super::failure::LinkFailure;
use crate::paths::Paths;
use crate::state::identity::{AgentIdentity, merge_endpoints};
use arc_swap::ArcSwap;
use quorate_pki::{KeyRequest, TlsMaterial};
use quorate_proto::v1::agent_client::AgentClient;
use quorate_proto::v1::{Code, Problem, RenewRequest, RenewResponse, Welcome};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Limits each sleep, because the clock may be changed or the machine suspended in the meantime.
const LONGEST_WAIT: Duration = Duration::from_secs(600);
/// The delay after a failed renewal. A third of the certificate's lifetime remains for retries.
const RETRY: Duration = Duration::from_secs(60);
/// The time limit for one renewal, including the connection.
const TIMEOUT: Duration = Duration::from_secs(60);

pub struct Renewal {
    pub paths: Paths,
    pub identity: AgentIdentity,
    /// The key and certificate that the link connects with.
    pub material: Arc<ArcSwap<TlsMaterial>>,
    pub redial: watch::Sender<()>,
    pub announced: watch::Receiver<Welcome>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Wait(Duration),
    Renew,
}

/// `since` is the time since the last renewal.
fn step(identity: &AgentIdentity, jitter: f64, now: SystemTime, since: Option<Duration>) -> Step {
    let at = quorate_pki::renew_at(identity.not_before, identity.not_after, jitter);
    match at.duration_since(now) {
        Ok(left) if !left.is_zero() => Step::Wait(left.min(LONGEST_WAIT)),
        // If the clock is weeks ahead, every new certificate is due immediately. Do not renew in a tight loop.
        Ok(_) | Err(_) if since.is_some_and(|it| it < LONGEST_WAIT) => Step::Wait(RETRY),
        Ok(_) | Err(_) => Step::Renew,
    }
}

impl Renewal {
    pub async fn run(mut self, stop: CancellationToken) {
        let mut jitter = rand::random();
        let mut renewed: Option<Instant> = None;
        let mut is_asked = false;
        loop {
            let since = renewed.map(|at| at.elapsed());
            let next = match is_asked {
                true => Step::Renew,
                false => step(&self.identity, jitter, SystemTime::now(), since),
            };
            let wait = match next {
                Step::Wait(left) => left,
                Step::Renew => match self.renew().await {
                    Ok(()) => {
                        jitter = rand::random();
                        tracing::info!("renewed the agent's certificate");
                        renewed = Some(Instant::now());
                        // A welcome that has arrived in the meantime was about the previous certificate.
                        self.store_endpoints();
                        is_asked = false;
                        Duration::ZERO
                    }
                    Err(problem) => {
                        tracing::error!(%problem, "cannot renew the agent's certificate");
                        RETRY.mul_f64(1.0 + rand::random::<f64>())
                    }
                },
            };
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(wait) => {}
                Ok(()) = self.announced.changed() => {
                    is_asked = self.announced.borrow().renew;
                    self.store_endpoints();
                }
            }
        }
    }

    fn store_endpoints(&mut self) {
        let announced = self.announced.borrow_and_update().endpoints.clone();
        let merged = merge_endpoints(&self.identity.endpoints, &announced);
        if merged == self.identity.endpoints {
            return;
        }
        self.identity.endpoints = merged;
        if let Err(problem) = self.identity.save(&self.paths) {
            tracing::warn!(%problem, "cannot store the announced endpoints");
        }
    }

    /// The new certificate is used only after it is on disk. The old one stays valid until it expires.
    async fn renew(&mut self) -> Result<(), Problem> {
        let request = KeyRequest::generate().map_err(|error| {
            Problem::new(Code::Key, "cannot generate a private key").because(error.to_string())
        })?;
        let granted = tokio::time::timeout(TIMEOUT, self.request_certificate(&request.csr_pem))
            .await
            .map_err(|_| {
                Problem::new(
                    Code::CoordinatorSilent,
                    "the coordinator did not respond to the certificate renewal request",
                )
            })??;
        let renewed = self.identity.renewed(request, granted)?;
        renewed.save(&self.paths)?;
        self.material.store(renewed.material.clone().into());
        self.identity = renewed;
        self.redial.send_replace(());
        Ok(())
    }

    async fn request_certificate(&self, csr_pem: &str) -> Result<RenewResponse, Problem> {
        let (endpoint, channel) = dial::side_channel(&self.identity)
            .await
            .map_err(|failure| failure.problem)?;
        let request = RenewRequest {
            csr_pem: csr_pem.to_owned(),
        };
        match AgentClient::new(channel).renew(request).await {
            Ok(answer) => Ok(answer.into_inner()),
            Err(status) => Err(LinkFailure::from_status(&endpoint, &status).problem),
        }
    }
}

#[cfg(test)]
mod tests;
