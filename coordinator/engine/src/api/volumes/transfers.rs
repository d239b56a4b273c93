//! The orders that back up, send and receive the data of volumes outside an operation. The daemon relays the data itself.

use crate::api::Engine;
use crate::execute::orders::{self, volumes};
use crate::execute::query;
use quorate_planner::backups::Group;
use quorate_planner::model::{
    Claim, ClaimUid, DesiredVolumes, DirectoryChange, DirectoryState, StepKind, VOLUME_SECONDS,
};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    Code, Copied, ImportProgress, ImportVolumeHeader, OrderResult, Problem, ReceiveVolume,
    SendVolume,
};
use quorate_proto::volumes::{DEFAULT_DIRECTORY, DirectoryPath, root};
use quorate_state::ClusterRecord;

impl Engine {
    /// Tells the group's node to back it up under this transfer ID, and waits until it has.
    pub async fn send_backup(
        &self,
        record: &ClusterRecord,
        group: &Group,
        transfer: String,
    ) -> Result<Copied, Problem> {
        let node = &group.node.0;
        let action = volumes::back_up(&record.spec, &group.claims, transfer);
        let order = orders::standalone(&self.shared, record, node, VOLUME_SECONDS, action);
        let done = query::lasting(&self.shared, node, order).await;
        let result = done.map_err(|it| self.advise_on_room(record, node, it))?;
        Ok(result.copied.unwrap_or_default())
    }

    /// Tells the node to send the directory under this transfer ID, and waits until it has been sent.
    pub async fn send_volume(
        &self,
        node: &str,
        path: String,
        transfer: &str,
    ) -> Result<(), Problem> {
        let transfer = transfer.to_owned();
        self.order_without_cluster(node, Action::SendVolume(SendVolume { path, transfer }))
            .await
            .map(drop)
    }

    pub async fn delete_directories(&self, node: &str, paths: Vec<String>) -> Result<(), Problem> {
        let changes = Vec::from_iter(paths.into_iter().map(DirectoryChange::Delete));
        self.order_without_cluster(node, volumes::change_directories(&changes))
            .await
            .map(drop)
    }

    /// Tells the node to unpack the transfer into a new directory, and waits until that is whole.
    pub async fn import_volume(
        &self,
        caller: &str,
        header: ImportVolumeHeader,
        transfer: &str,
    ) -> Result<Option<ImportProgress>, Problem> {
        let shared = &self.shared;
        let node = &header.node;
        let new = DesiredVolumes {
            root: root(&self.directory_for(&header)?, &header.cluster_id),
            ..DesiredVolumes::default()
        };
        let claim = Claim {
            name: header.claim.clone(),
            uid: ClaimUid(header.claim_uid.clone()),
            ..Claim::default()
        };
        let state = match header.for_cluster_restore {
            true => DirectoryState::Restored,
            false => DirectoryState::Staged,
        };
        let mut directory = new.directory(&claim, Some(&header.id), state, shared.now());
        directory.used_bytes = Some(header.bytes);
        DirectoryPath::parse(&directory.path).ok_or_else(|| {
            Problem::new(Code::BackupDamaged, "the backup has an invalid ID")
                .next("choose another backup")
        })?;
        let detail = format!("{:.320} to {node:.64}", header.claim);
        if !header.resumption.is_some_and(|it| it.only_asks) {
            shared.audit(caller, "import-volume", detail).await?;
        }
        let action = Action::ReceiveVolume(ReceiveVolume {
            directory: Some(volumes::directory(&directory)),
            transfer: transfer.to_owned(),
            from: None,
            resumption: header.resumption,
        });
        let done = self.order_without_cluster(node, action).await;
        done.map(|result| result.imported)
            .map_err(|problem| match shared.record_of(node) {
                Ok(Some(record)) => self.advise_on_room(&record, node, problem),
                Ok(None) | Err(_) => problem,
            })
    }

    fn directory_for(&self, header: &ImportVolumeHeader) -> Result<String, Problem> {
        if !header.directory.is_empty() {
            return quorate_spec::volumes::directory(&header.directory).map_err(|what| {
                Problem::new(Code::RefusedVolume, what).at("storage.local.directory")
            });
        }
        let record = self.shared.record_of(&header.node)?;
        let local = record
            .as_ref()
            .and_then(|it| it.spec.local_volumes.as_ref());
        Ok(local
            .map_or(DEFAULT_DIRECTORY, |it| &it.directory)
            .to_owned())
    }

    /// The node and the path from which a stored order of `node` is to fetch a volume. Nothing else entitles a node to another's data.
    pub fn carried_from(
        &self,
        node: &str,
        order: &str,
    ) -> Result<Option<(String, String)>, Problem> {
        let Some(cluster) = self.shared.cluster_of(node) else {
            return Ok(None);
        };
        let mut pending = self.shared.pending_orders(&cluster)?.into_iter();
        let carry = pending
            .find(|it| it.step == StepKind::CarryVolume && it.on == node && it.order.id == order);
        let Some(Action::ReceiveVolume(receive)) = carry.and_then(|it| it.order.action) else {
            return Ok(None);
        };
        Ok(receive.from.map(|from| (from.node, from.path)))
    }

    async fn order_without_cluster(
        &self,
        node: &str,
        action: Action,
    ) -> Result<OrderResult, Problem> {
        let order = self.shared.order(VOLUME_SECONDS, action);
        query::lasting(&self.shared, node, order).await
    }
}
