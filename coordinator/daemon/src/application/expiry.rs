//! Tells the diagnosis when the applied licence expires. The engine cannot read a licence.

use super::Application;
use quorate_proto::sync::lock;
use quorate_proto::v1::Problem;
use quorate_store::Kind;
use std::time::Duration;

const POLL: Duration = Duration::from_secs(1);

impl Application {
    /// Runs while this coordinator leads.
    pub(super) async fn follow_licence(&self) {
        let mut read_at = None;
        loop {
            // The licence is an attachment of the cluster file.
            let changes = Some(self.store.changes(Kind::Source));
            if changes != read_at {
                read_at = changes;
                match self.licence_expiry() {
                    Ok(expiry) => *lock(&self.engine.shared.licence_expiry) = expiry,
                    Err(problem) => tracing::warn!(%problem, "cannot read the licence"),
                }
            }
            tokio::time::sleep(POLL).await;
        }
    }

    fn licence_expiry(&self) -> Result<Option<(String, i64)>, Problem> {
        let state = self.load()?;
        let Some((cluster, applied)) = state.cluster.zip(state.applied) else {
            return Ok(None);
        };
        let expiring = applied.licence()?.filter(|it| it.expires_unix != 0);
        Ok(expiring.map(|it| (cluster.name.clone(), it.expires_unix)))
    }
}
