//! The calls about volumes: their list, the operations on them, and the orders with which the daemon moves their data.

mod grow;
mod kept;
pub mod lines;
pub mod problems;
mod room;
mod transfers;

pub use crate::operations::volumes::copy::{CopyPlan, CopyRequest};

use super::Engine;
use super::backups::Known;
use crate::observe::Observation;
use crate::observe::claims::{self, Claims};
use crate::operations::volumes::copy;
use lines::Volumes;
use quorate_planner::backups::{self, Coverage};
use quorate_planner::model::Claim;
use quorate_proto::v1::{ListVolumesRequest, ListVolumesResponse, Problem, VolumeLine};
use quorate_state::ClusterRecord;

impl Engine {
    /// Where the nodes may have the cluster's volumes.
    pub fn volume_roots(&self, record: &quorate_state::ClusterRecord) -> Vec<String> {
        crate::operations::shutdown::forget::volume_roots(&self.shared, record)
    }

    pub async fn list_volumes(
        &self,
        _caller: &str,
        request: ListVolumesRequest,
    ) -> Result<ListVolumesResponse, Problem> {
        let mut list = ListVolumesResponse::default();
        let records = self.shared.clusters_named(&request.cluster)?;
        for record in records
            .iter()
            .filter(|it| it.spec.has_kubernetes() && it.bootstrap_node.is_some())
        {
            match Claims::for_list(&self.shared, record).await {
                Ok(claims) => {
                    list.volumes.extend(self.lines(record, &claims));
                    list.kept.extend(kept::list(claims.inputs(), &record.name));
                }
                Err(problem) => list.unknown.push(problem),
            }
        }
        Ok(list)
    }

    /// The volumes of all clusters as far as they are known now, for the metrics.
    pub fn volume_lines(&self) -> Vec<VolumeLine> {
        let records = self
            .shared
            .cached_clusters()
            .into_iter()
            .map(|it| it.record);
        let lines = |record: &ClusterRecord| {
            Some(self.lines(record, &Claims::of(&self.shared, record).ok()?))
        };
        let kubernetes = records.filter(|record| record.spec.has_kubernetes());
        kubernetes
            .filter_map(|record| lines(&record))
            .flatten()
            .collect()
    }

    fn lines(&self, record: &ClusterRecord, claims: &Claims) -> Vec<VolumeLine> {
        let known = Known::of(&self.shared, record);
        let volumes = Volumes::new(&known, record, claims.inputs(), &claims.agents);
        problems::lines_with_problems(&volumes)
    }

    /// Which of these namespaces' claims would get a local copy now.
    pub fn plan_volume_copy(
        &self,
        record: &ClusterRecord,
        namespaces: &[String],
    ) -> Result<CopyPlan, Problem> {
        Ok(copy::plan(
            &Observation::of(&self.shared, record)?,
            namespaces,
        ))
    }

    /// Returns what a backup of the volumes has to cover. If `names` is not empty, only the groups with one of those claims are included.
    pub async fn volume_coverage(
        &self,
        record: &ClusterRecord,
        names: &[String],
    ) -> Result<Coverage, Problem> {
        let claims = Claims::awaited(&self.shared, record, |_| true).await?;
        let cx = claims.inputs();
        let mounts = claims::mounts(claims.users(record).unwrap_or_default());
        let named: Vec<&Claim> = (names.iter())
            .map(|name| claims::find(cx, name))
            .collect::<Result<_, _>>()?;
        let is_wanted = |claim: &Claim| named.is_empty() || named.contains(&claim);
        let left_out =
            |claim: &Claim| Some((claim.clone(), backups::source(cx, claim, &mounts).err()?));
        let mut groups = backups::groups(cx, &mounts);
        groups.retain(|group| group.claims.iter().any(is_wanted));
        Ok(Coverage {
            groups,
            left_out: backups::bound(cx)
                .filter(|it| is_wanted(it))
                .filter_map(left_out)
                .collect(),
        })
    }
}
