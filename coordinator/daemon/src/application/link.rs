//! Keeps trying the application's link, because the application is ready only while that answers.

use super::Application;
use quorate_planner::model::Time;
use quorate_proto::sync::lock;
use quorate_proto::v1::Problem;
use std::time::Duration;

/// How long a change waits for the link once the pods are ready. It is not put back after that, because a firewall may be the cause.
const AWAITED_MS: u64 = 45_000;
const PAUSE: Duration = Duration::from_secs(60);
/// The first pause after a failure. The pause doubles for as long as the link fails.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(2);

impl Application {
    /// Runs while this coordinator leads.
    pub(super) async fn follow_link(&self) {
        let mut retry = PAUSE_AFTER_FAILURE;
        let mut waited = PAUSE;
        loop {
            tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
            waited += PAUSE_AFTER_FAILURE;
            let has_failed = self.link_problem().is_some();
            if waited >= if has_failed { retry } else { PAUSE } {
                waited = Duration::ZERO;
                retry = match self.try_link().await {
                    true => PAUSE_AFTER_FAILURE,
                    false => PAUSE.min(retry * 2),
                };
            }
        }
    }

    /// Whether the last step of a change may end. `since` is when that was first asked.
    pub(super) async fn is_link_settled(&self, since: &mut Option<Time>) -> bool {
        let since = *since.get_or_insert(self.engine.shared.now());
        self.try_link().await || self.engine.shared.now().since(since) >= AWAITED_MS
    }

    /// Whether it is known to answer.
    pub(super) async fn try_link(&self) -> bool {
        match self.load().ok().and_then(|it| it.cluster.zip(it.installed)) {
            Some((cluster, it)) => Box::pin(self.engine.try_link(&cluster, &it.release.link)).await,
            None => *lock(&self.engine.shared.link_failure) = None,
        }
        self.link_problem().is_none()
    }

    pub(super) fn link_problem(&self) -> Option<Problem> {
        let failure = lock(&self.engine.shared.link_failure);
        failure.as_ref()?.problem().cloned()
    }
}
