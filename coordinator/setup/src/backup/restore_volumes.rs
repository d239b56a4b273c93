//! Gives the claims of a running cluster the data of a backup, and creates those again that were deleted.
//!
//! The command line and the console take the same steps: [`Plan::new`], [`Plan::import`], [`Plan::recreate`] and [`Plan::switch`].

use super::blocking;
use super::import::{self, Gaps, ImportId, Imported, Importer, Volume};
use super::source::Vault;
use quorate_planner::history::choice::Stored;
use quorate_planner::history::{Data, Identity, caveats};
use quorate_proto::v1::switch_volumes_request::To;
use quorate_proto::v1::{
    Claim, ImportVolumeHeader, PlanSwitchResponse, Problem, RecreateClaimRequest,
    SwitchVolumesRequest, SwitchedVolume, VolumeLine, VolumeState,
};
use quorate_state::backups::unix_ms;
use quorate_text::units::{bytes, rfc3339};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The further calls that a restore makes.
pub trait Restorer: Importer {
    fn plan_switch(
        &self,
        request: SwitchVolumesRequest,
    ) -> impl Future<Output = Result<PlanSwitchResponse, Self::Error>>;

    fn recreate_claim(
        &self,
        request: RecreateClaimRequest,
    ) -> impl Future<Output = Result<SwitchedVolume, Self::Error>>;
}

/// What a person has asked for.
pub struct Request<'a> {
    pub site: &'a Identity,
    /// The volumes of the cluster as they are now.
    pub lines: &'a [VolumeLine],
    /// It has at most one copy for each name.
    pub chosen: &'a [Stored<'a>],
    /// If it is empty, each volume stays on its node where possible.
    pub node: &'a str,
    pub gaps: Gaps,
}

pub struct Plan {
    /// What the person confirms.
    pub shown: PlanSwitchResponse,
    volumes: Vec<Volume>,
    /// The names of the claims that exist.
    live: Vec<String>,
    deleted: Vec<Claim>,
    node: String,
    id: ImportId,
    gaps: Gaps,
}

impl Plan {
    pub async fn new<R: Restorer>(restorer: &R, request: &Request<'_>) -> Result<Self, R::Error> {
        let mut plan = Plan::without_nodes(request);
        if let Some(switch) = plan.switch(&plan.id.text) {
            plan.shown = restorer.plan_switch(switch).await?;
        }
        for claim in &plan.deleted {
            let question = RecreateClaimRequest {
                dry_run: true,
                ..plan.recreation(claim, &plan.id.text)
            };
            let placed = restorer.recreate_claim(question).await?;
            plan.shown.volumes.push(placed);
        }
        plan.complete(request);
        Ok(plan)
    }

    fn without_nodes(request: &Request<'_>) -> Self {
        let existing = existing_claims(request.lines);
        let (live, deleted): (Vec<&Stored<'_>>, Vec<_>) =
            (request.chosen.iter()).partition(|it| existing.contains(&it.claim.name));
        Plan {
            shown: PlanSwitchResponse {
                cluster: request.site.cluster.clone(),
                cluster_id: request.site.cluster_id.clone(),
                ..PlanSwitchResponse::default()
            },
            volumes: Vec::new(),
            live: live.iter().map(|it| it.claim.name.clone()).collect(),
            deleted: deleted.into_iter().map(as_it_was).collect(),
            node: request.node.to_owned(),
            id: import_id(request),
            gaps: request.gaps,
        }
    }

    /// Adds the destinations and the warnings, once the coordinator has chosen the nodes.
    fn complete(&mut self, request: &Request<'_>) {
        let chosen = request.chosen;
        let by_name = BTreeMap::from_iter(chosen.iter().map(|it| (&it.claim.name, it.data)));
        let destination = |placed: &SwitchedVolume| {
            let data: &Data = by_name.get(&placed.claim)?;
            let header = ImportVolumeHeader {
                node: placed.node.clone(),
                cluster_id: self.shown.cluster_id.clone(),
                claim: placed.claim.clone(),
                claim_uid: placed.claim_uid.clone(),
                ..ImportVolumeHeader::default()
            };
            let data = data.clone();
            Some(Volume { header, data })
        };
        self.volumes = self.shown.volumes.iter().filter_map(destination).collect();

        let mut warnings = Vec::from_iter(chosen.iter().flat_map(|it| describe(*it)));
        warnings.extend(caveats::of_left_behind(chosen));
        warnings.append(&mut self.shown.warnings);
        let recreated = |claim: &Claim| format!("{} was deleted, and is created again", claim.name);
        warnings.extend(self.deleted.iter().map(recreated));
        warnings.extend((chosen.iter()).filter_map(|it| kept_on_node(request.lines, it)));
        self.shown.warnings = warnings;
    }

    /// Sends the data to the nodes. Only this step needs the key.
    pub async fn import<R: Restorer>(
        &self,
        restorer: &R,
        vault: &Arc<Vault>,
    ) -> Result<Imported, R::Error> {
        import::import(restorer, vault, &self.volumes, &self.id, self.gaps).await
    }

    /// Creates the deleted claims on the imported directories with this ID. `done` gets a sentence for each.
    pub async fn recreate<R: Restorer>(
        &self,
        restorer: &R,
        id: &str,
        mut done: impl FnMut(String),
    ) -> Result<(), R::Error> {
        for claim in &self.deleted {
            let request = self.recreation(claim, id);
            let SwitchedVolume { claim, node, .. } = restorer.recreate_claim(request).await?;
            done(format!("{claim} is back with its data, on {node}."));
        }
        Ok(())
    }

    /// The request that gives the existing claims the imported directories with this ID. It is `None` if all were deleted.
    pub fn switch(&self, id: &str) -> Option<SwitchVolumesRequest> {
        (!self.live.is_empty()).then(|| SwitchVolumesRequest {
            cluster: self.shown.cluster.clone(),
            claims: self.live.clone(),
            node: self.node.clone(),
            to: Some(To::Imported(id.to_owned())),
        })
    }

    fn recreation(&self, claim: &Claim, id: &str) -> RecreateClaimRequest {
        RecreateClaimRequest {
            cluster: self.shown.cluster.clone(),
            claim: Some(claim.clone()),
            node: self.node.clone(),
            imported: id.to_owned(),
            dry_run: false,
        }
    }
}

/// Fails if the key is not that of all chosen data.
pub async fn ensure_opens(vault: &Arc<Vault>, chosen: &[Stored<'_>]) -> Result<(), Problem> {
    let vault = Arc::clone(vault);
    let all = Vec::from_iter(chosen.iter().map(|it| it.data.clone()));
    blocking(move || all.iter().try_for_each(|it| vault.ensure_opens_data(it))).await
}

pub fn existing_claims(lines: &[VolumeLine]) -> BTreeSet<String> {
    let existing = lines.iter().filter(|line| exists(line));
    existing.map(|line| line.claim.clone()).collect()
}

fn exists(line: &VolumeLine) -> bool {
    let gone = [
        VolumeState::Deleted,
        VolumeState::Retained,
        VolumeState::Unclaimed,
    ];
    line.state().is_some_and(|state| !gone.contains(&state))
}

/// A finished restore changes the paths of its claims, so only the repetition of an unfinished one gets the same ID.
fn import_id(request: &Request<'_>) -> ImportId {
    let existing = request.lines.iter().filter(|line| exists(line));
    let paths = BTreeMap::from_iter(existing.map(|line| (&line.claim, line.path.as_str())));
    let mut chosen = request.chosen.to_vec();
    chosen.sort_by_key(|it| &it.claim.name);
    let mut circumstances = vec![request.site.cluster_id.as_str(), request.node];
    for Stored { claim, .. } in &chosen {
        let path = paths.get(&claim.name).copied().unwrap_or_default();
        circumstances.extend([claim.name.as_str(), path]);
    }
    let data = Vec::from_iter(chosen.iter().map(|it| it.data));
    ImportId::new(&circumstances, &data, request.gaps)
}

fn describe(stored: Stored<'_>) -> Vec<String> {
    let Stored { claim, data, .. } = stored;
    let (name, id) = (&claim.name, &data.id);
    let (time, size) = (time(data), bytes(data.bytes));
    let mut sentences = vec![format!(
        "{name} returns to its state at {time} (backup {id}, {size})"
    )];
    sentences.extend(caveats::of_copy(stored));
    sentences
}

/// When the data was backed up, in RFC 3339.
pub fn time(data: &Data) -> String {
    rfc3339(unix_ms(Some(data.taken.wall)))
}

/// The data of a deleted claim that its node still has is newer than any backup.
fn kept_on_node(lines: &[VolumeLine], stored: &Stored<'_>) -> Option<String> {
    let is_kept = |line: &&VolumeLine| {
        stored.data.path.as_ref() == Some(&line.path) && line.state() == Some(VolumeState::Deleted)
    };
    let VolumeLine {
        claim, node, path, ..
    } = lines.iter().find(is_kept)?;
    Some(format!(
        "{node} still has the data of {claim} as it was at its deletion, in {path}; to use that instead, see: man quorate-volumes"
    ))
}

fn as_it_was(Stored { claim, data, .. }: &Stored<'_>) -> Claim {
    Claim {
        name: claim.name.clone(),
        uid: claim.uid.0.clone(),
        storage_class: claim.storage_class.clone(),
        requested_bytes: claim.requested_bytes,
        definition: claim.definition.clone(),
        node: data.node.clone(),
        ..Claim::default()
    }
}
