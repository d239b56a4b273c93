//! A running site renews a small file at the location. That tells a restore that the site still runs, and tells the site of a twin.

use super::catalog::heartbeats;
use super::files::{Files, write_json};
use super::layout::{HEARTBEAT, SiteFolder};
use quorate_planner::history::{HEARTBEAT_MS, Heartbeat, Heartbeats, Identity, renewed};
use quorate_planner::model::Reading;
use quorate_proto::v1::{Code, Problem};

/// Another site has renewed its heartbeat several times between two looks.
const LOOK_EVERY_MS: u64 = 4 * HEARTBEAT_MS;

#[derive(Default)]
pub struct Pulse {
    /// The heartbeats of the other sites at the last look.
    others: Option<(Reading, Heartbeats)>,
    twin: Option<Heartbeat>,
}

impl Pulse {
    /// Fails if the location cannot be written, or if another site runs the same cluster.
    pub fn beat(
        &mut self,
        files: &dyn Files,
        identity: &Identity,
        endpoint: &str,
        now: Reading,
    ) -> Result<(), Problem> {
        if identity.is_rehearsal {
            return Ok(());
        }
        let beat = Heartbeat {
            cluster_id: identity.cluster_id.clone(),
            endpoint: endpoint.to_owned(),
            at: now,
        };
        write_json(files, &SiteFolder::of(identity).path(HEARTBEAT), &beat)?;
        let is_recent = |(at, _): &(Reading, _)| now.at_least_since(*at) < LOOK_EVERY_MS;
        if !self.others.as_ref().is_some_and(is_recent) {
            let mut others = heartbeats(files, &identity.cluster)?;
            others.remove(&identity.site);
            let earlier = self.others.as_ref().map_or(&others, |(_, beats)| beats);
            self.twin = renewed(&identity.cluster_id, earlier, &others).cloned();
            self.others = Some((now, others));
        }
        self.twin.as_ref().map_or(Ok(()), |twin| {
            let what = format!("the same cluster also runs at {}", twin.endpoint);
            Err(Problem::new(Code::BackupTwin, what)
                .at(files.url(&identity.cluster))
                .because("one was restored from the backups of the other, and their data now differs")
                .next("shut down the machines of the one that is not in use; each keeps its own restore points"))
        })
    }
}
