//! `quorate volume prune`.

use super::resolve_cluster;
use crate::args::PruneVolumesArgs;
use crate::confirm;
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::show;
use crate::render::Show;
use crate::render::kept::Pruned;
use quorate_planner::model::VOLUME_SECONDS;
use quorate_proto::v1::{Code, KeptDirectory, ListVolumesRequest, Problem, PruneVolumesRequest};
use std::time::Duration;

/// A node may take this long to delete millions of files.
const TIMEOUT: Duration = Duration::from_secs(VOLUME_SECONDS as u64);

pub async fn run(api: &Api<'_>, args: PruneVolumesArgs) -> Outcome<Exit> {
    let streams = api.streams;
    let cluster = resolve_cluster(api, args.cluster.cluster).await?;
    let request = ListVolumesRequest {
        cluster: cluster.clone(),
    };
    let list = api.long(Client::list_volumes, request).await?;
    if !list.unknown.is_empty() {
        return Err(Failure::all(Exit::Failure, list.unknown));
    }
    let pruned = Pruned {
        kept: choose(list.kept, &args.claims, args.deleted)?,
    };
    if args.dry_run || pruned.kept.is_empty() {
        return show(streams, args.output.output, &pruned);
    }
    let table = pruned.table(&streams.err_style());
    let warning = format!("{table}\nThis data is deleted, and you can no longer return to it.");
    confirm::typed(streams, &warning, &cluster, args.yes)?;
    let kept = pruned.kept.clone();
    let request = PruneVolumesRequest { cluster, kept };
    api.within(TIMEOUT, Client::prune_volumes, request).await?;
    streams.note("This data was deleted:");
    show(streams, args.output.output, &pruned)
}

/// A deleted claim's data may be all that is left of it, so it is never chosen together with the rest.
fn choose(
    mut kept: Vec<KeptDirectory>,
    names: &[String],
    of_deleted: bool,
) -> Result<Vec<KeptDirectory>, Problem> {
    kept.retain(|it| it.has_claim() != of_deleted);
    let has_data = |name: &String| kept.iter().any(|it| it.claim == *name);
    if let Some(name) = names.iter().find(|name| !has_data(name)) {
        let problem = Problem::new(Code::MissingVolume, "no such data is kept for the claim");
        return Err(problem.at(name).next(
            "write NAMESPACE/NAME as quorate volume list does; use --deleted only for a deleted claim",
        ));
    }
    kept.retain(|it| names.is_empty() || names.contains(&it.claim));
    Ok(kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_of_a_deleted_claim_goes_only_when_it_is_asked_for() {
        let all = [
            ("a/db", "replaced"),
            ("a/db", "claim-deleted"),
            ("a/files", "before-update"),
        ];
        let all = all.map(|(claim, reason)| KeptDirectory {
            claim: claim.to_owned(),
            reason: reason.to_owned(),
            ..KeptDirectory::default()
        });
        let reasons = |name: Option<&str>, of_deleted| {
            let names = Vec::from_iter(name.map(str::to_owned));
            let chosen = choose(all.to_vec(), &names, of_deleted).ok()?;
            Some(Vec::from_iter(chosen.into_iter().map(|it| it.reason)).join(" "))
        };
        assert_eq!(reasons(None, false).unwrap(), "replaced before-update");
        assert_eq!(reasons(Some("a/db"), false).unwrap(), "replaced");
        assert_eq!(reasons(None, true).unwrap(), "claim-deleted");
        assert_eq!(reasons(Some("a/files"), true), None);
    }
}
