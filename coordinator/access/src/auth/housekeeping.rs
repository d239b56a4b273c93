//! Periodic housekeeping: renews the serving certificate and prunes expired records.

use super::admission::REPEAT_WINDOW;
use super::{Auth, TokenRecord, TokenUse, lock, problem};
use quorate_pki::{Name, TlsMaterial, enroll_server_config, inspect_pem, is_due};
use quorate_proto::v1::{CredentialState, Problem};
use quorate_store::{Key, Transaction};
use quorate_system::clock;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tokio_util::sync::CancellationToken;

/// Much shorter than every lifetime that is checked.
const INTERVAL: Duration = Duration::from_secs(3600);
/// A serving certificate from a clock that was ahead locks everyone out, from the correction of the clock until the next check.
const SERVER_INTERVAL: Duration = Duration::from_secs(10);
/// Expired certificates stay listed for another day. Verifiers reject them by their expiry date.
const EXPIRED_KEPT: Duration = Duration::from_secs(24 * 3600);
/// How long expired tokens and revoked nodes stay listed. All certificates of such a node have expired by then.
const HISTORY_KEPT: Duration = Duration::from_secs(30 * 24 * 3600);
/// Records per transaction.
const BATCH_RECORDS: usize = 1_000;

impl Auth {
    pub async fn housekeeping(self: Arc<Self>, shutdown: CancellationToken) {
        let mut ticks = tokio::time::interval(SERVER_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut last_pruned: Option<Instant> = None;
        while shutdown.run_until_cancelled(ticks.tick()).await.is_some() {
            if let Err(problem) = self.renew_server() {
                tracing::error!(%problem, "cannot renew the serving certificate");
            }
            let passed = last_pruned.map(|at| at.elapsed());
            if passed.is_some_and(|it| it < INTERVAL) {
                continue;
            }
            last_pruned = Some(Instant::now());
            let passed = passed.unwrap_or_default();
            if let Err(problem) = self.prune(clock::unix(), passed).await {
                tracing::warn!(%problem, "cannot prune expired records");
            }
        }
    }

    fn renew_server(&self) -> Result<(), Problem> {
        let now = clock::now();
        let infos = inspect_pem(&lock(&self.material).cert_chain_pem).map_err(problem)?;
        if infos
            .first()
            .is_some_and(|info| !is_due(info.not_before, info.not_after, 0.5, now))
        {
            return Ok(());
        }
        self.replace_server(now)
    }

    /// Changes the SANs of the serving certificate.
    pub fn set_names(&self, names: Vec<Name>) -> Result<(), Problem> {
        if *lock(&self.names) == names {
            return Ok(());
        }
        let before = std::mem::replace(&mut *lock(&self.names), names);
        self.replace_server(clock::now())
            .inspect_err(|_| *lock(&self.names) = before)
    }

    /// Applies to new connections; open ones are not affected.
    pub fn replace_server(&self, now: SystemTime) -> Result<(), Problem> {
        // The lock also keeps a rotation from changing the CA in between.
        let names = lock(&self.names);
        self.serve(
            self.files
                .renew_server(&self.authority.load_full().ca, &names, now)?,
        )?;
        tracing::info!("renewed the serving certificate");
        Ok(())
    }

    pub(super) fn serve(&self, material: TlsMaterial) -> Result<(), Problem> {
        self.enroll
            .store(enroll_server_config(&material).map_err(problem)?.into());
        *lock(&self.material) = material;
        self.swap_mutual()
    }

    /// Drops the certificate from used tokens once the response can no longer be repeated. Otherwise the certificates of ten thousand nodes
    /// would stay in memory for a month.
    async fn trim_used_tokens(&self, tokens: &[TokenRecord], now: i64) -> Result<(), Problem> {
        let shortened = tokens.iter().filter_map(|token| {
            let is_over =
                |it: &TokenUse| now.saturating_sub(it.unix) > super::seconds(REPEAT_WINDOW);
            // A live token may be written by an enrollment at the same time.
            let mut shorter =
                Some(token.clone()).filter(|it| it.state(now) != CredentialState::Live)?;
            let uses = shorter.earlier_uses.iter_mut().chain(&mut shorter.used);
            uses.filter(|it| is_over(it))
                .for_each(|it| it.certificate_pem.clear());
            (shorter != *token).then_some(shorter)
        });
        let shortened: Vec<_> = shortened.collect();
        for some in shortened.chunks(BATCH_RECORDS) {
            let transaction = some.iter().fold(Transaction::new(), |all, token| {
                all.put(Key::token(&token.id), token)
            });
            self.store.commit(transaction).await?;
        }
        Ok(())
    }

    /// A stored clock that advances no faster than the coordinator's uptime. With the wall clock, a start with the time set a year ahead
    /// would prune revocations, and revoked certificates would be accepted again once the time is corrected.
    async fn trusted_time(&self, now: i64, passed: Duration) -> Result<i64, Problem> {
        let key = Key::meta("lived");
        let known: Option<i64> = self.store.read(&key)?;
        let before = known.unwrap_or(now);
        let trusted_time = now.clamp(before, before.saturating_add(super::seconds(passed)));
        if known != Some(trusted_time) {
            self.store.put(key, &trusted_time).await?;
        }
        Ok(trusted_time.min(now))
    }

    /// Deletes records that expired long ago. `passed` is the time since the last run, or since startup.
    pub(super) async fn prune(&self, now: i64, passed: Duration) -> Result<(), Problem> {
        let trusted_time = self.trusted_time(now, passed).await?;
        let past = |at: i64, kept: Duration| trusted_time.saturating_sub(at) > super::seconds(kept);
        let mut certificates = self.certificates()?;
        let mut tokens = self.tokens()?;
        let mut nodes = self.nodes()?;
        self.trim_used_tokens(&tokens, now).await?;
        certificates.retain(|one| past(one.expires_unix, EXPIRED_KEPT));
        tokens.retain(|token| past(token.expires_unix, HISTORY_KEPT));
        nodes.retain(|node| node.revoked_unix.is_some_and(|at| past(at, HISTORY_KEPT)));
        let mut keys = Vec::from_iter(certificates.iter().map(|one| Key::certificate(&one.serial)));
        keys.extend(tokens.iter().map(|token| Key::token(&token.id)));
        keys.extend(nodes.iter().map(|node| Key::node(&node.id)));
        if keys.is_empty() {
            return Ok(());
        }
        for some in keys.chunks(BATCH_RECORDS) {
            let some = some.iter().cloned();
            let transaction = some.fold(Transaction::new(), Transaction::delete);
            self.store.commit(transaction).await?;
        }
        self.reload_revocations()
    }
}
