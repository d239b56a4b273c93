//! The part of `backups verify --from` that needs no node: it reads all that the backup holds besides the snapshot.

use crate::connect::{Api, Client};
use crate::failure::Outcome;
use crate::render::backup_files::lost_files;
use crate::render::count;
use indicatif::ProgressBar;
use quorate_planner::history::{Data, Point};
use quorate_proto::kubeadm::encryption;
use quorate_proto::v1::{
    BackupReport, Code, FlagFileKind, JoinMaterial, ListVolumesRequest, Problem, VolumeLine,
};
use quorate_setup::backup::inventory::{self, Inventory};
use quorate_setup::backup::secrets;
use quorate_setup::backup::source::Source;
use quorate_spec::{Spec, resolve};
use quorate_state::backups::unix_ms;
use quorate_text::clean;
use quorate_text::units::rfc3339;

/// The report names so many of a claim's lost files.
const MAX_LOST_FILES: usize = 20;

/// Returns the report and, for Kubernetes, the keys with which a member is to decrypt the snapshot. It blocks.
pub fn backup(
    source: &Source,
    bar: &ProgressBar,
) -> Result<(BackupReport, Option<JoinMaterial>), Problem> {
    let contents = source.contents()?;
    let point = &source.point;
    let lost = contents.cluster_file()?;
    let mut stored = Inventory::read(&contents, &point.cluster)?;
    let mut report = BackupReport::default();

    let all = std::mem::take(&mut stored.artifacts);
    for (done, artifact) in all.iter().enumerate() {
        let sha256 = artifact.digest.trim_start_matches("sha256:");
        match source.verify_artifact(sha256) {
            Ok(()) => stored.artifacts.push(artifact.clone()),
            Err(problem) => report.problems.push(
                Problem::new(Code::BackupIncomplete, format!("the artifact {} cannot be read from the backup", artifact.name))
                    .at(point.artifacts.get(sha256).unwrap_or(&artifact.digest))
                    .because(format!("{}: {}", problem.what, problem.cause))
                    .next("if that happens again, delete this file at the location, add the artifact again, and run: quorate snapshot create"),
            ),
        }
        bar.set_position((100 * (done + 1) / all.len()) as u64);
    }

    let spec = &stored.spec;
    let mut attachments = contents.attachments.clone();
    for (addon, content) in stored.addons(&contents.file) {
        attachments.entry(addon.key()).or_insert(content);
    }
    let address = |name: &str| spec.node(name).map(|node| node.config.address_list());
    report.problems.extend(
        resolve::examine(&contents.file, &attachments, &address)
            .err()
            .unwrap_or_default(),
    );
    let defaults = spec.cluster.defaults();
    match secrets::ensure_readable(&contents, &lost, &lost, &attachments, defaults) {
        Ok(warning) => report.needs.extend(warning),
        Err(problem) => report.problems.push(
            Problem::new(Code::BackupIncomplete, "the backup has the keys of the Secrets, but restores only with another cluster file")
                .because(problem.cause)
                .next(format!("put the encryption flag and a configuration with all keys into the cluster file and apply it; until then, {}", problem.next)),
        ),
    }

    let copied = contents
        .flag_files
        .iter()
        .filter(|file| file.kind() == FlagFileKind::Copied);
    let paths = copied
        .map(|file| &file.path)
        .chain(spec.files.iter().map(|file| &file.path));
    report
        .holds
        .extend(paths.map(|path| format!("the file {path}")));
    report.holds.extend(
        spec.manifests
            .iter()
            .map(|addon| format!("the add-on {}", addon.name)),
    );
    report.holds.extend(
        point
            .coordinator_packages
            .iter()
            .map(|(name, path)| format!("the package {name}, as {path}")),
    );
    report
        .holds
        .push(count(stored.artifacts.len(), "artifact", "artifacts"));
    examine_volumes(source, &stored.spec, bar, &mut report);
    report.holds.sort();
    report.holds.dedup();

    let config = secrets::of_backup(&contents, &lost, defaults)
        .and_then(|config| config.content)
        .unwrap_or_default();
    report.needs.extend(inventory::outside(
        &contents,
        &encryption::keys(&config).unwrap_or_default(),
    ));
    report.needs.extend(stored.lacking());
    let keys = spec.has_kubernetes().then(|| JoinMaterial {
        files: [(encryption::FLAG.to_owned(), config)].into(),
        ..JoinMaterial::default()
    });
    Ok((report, keys))
}

/// Downloads and decrypts the data that a restore of the point would bring back, and names the claims that would have none.
fn examine_volumes(source: &Source, spec: &Spec, bar: &ProgressBar, report: &mut BackupReport) {
    let point = &source.point;
    let stale_after_ms = spec.volume_schedule().map(|it| it.stale_after_ms());
    for claim in &point.claims {
        let name = &claim.name;
        let failed = |what: String| {
            Problem::new(Code::BackupIncomplete, what)
                .because(claim.failure.clone().unwrap_or_default())
                .next(format!("quorate volume backup {name}"))
        };
        let Some(data) = &claim.data else {
            match &claim.left_out {
                Some(why) => report
                    .needs
                    .push(format!("the data of {name}, because {why}")),
                None => (report.problems).push(failed(format!("the backup has no data of {name}"))),
            }
            continue;
        };
        let time = rfc3339(unix_ms(Some(data.taken.wall)));
        bar.set_message(format!("reading the data of {}", clean(name)));
        match read(source, data, bar) {
            Ok(()) => report
                .holds
                .push(format!("the data of {name}, from {time}")),
            Err(cause) => {
                let what = format!("the data of {name} cannot be read from the backup");
                let problem = Problem::new(Code::BackupIncomplete, what)
                    .at(format!("backup {}", data.id))
                    .because(cause)
                    .next("quorate volume backup --check");
                report.problems.push(problem);
            }
        }
        let age_ms = point.written.wall.since(data.taken.wall);
        let stands_in = claim.is_incomplete() && !data.is_damaged();
        if stands_in || stale_after_ms.is_some_and(|ms| age_ms > ms) {
            let what = format!("the data of {name} is stale: it is from {time}");
            report.problems.push(failed(what));
        }
    }
    if point.claims_unknown && spec.has_kubernetes() {
        report.needs.push(
            "the data of any other volume claim, because the backup does not list them".to_owned(),
        );
    }
}

/// The error says why the data is not whole.
fn read(source: &Source, data: &Data, bar: &ProgressBar) -> Result<(), String> {
    bar.set_position(0);
    bar.set_length(data.bytes);
    let verified = source
        .vault
        .verify_volume(data, &mut |bytes| bar.inc(bytes));
    let losses = verified.map_err(|problem| problem.reason())?;
    if !losses.is_empty() {
        return Err(lost_files(&losses, MAX_LOST_FILES));
    }
    match data.is_damaged() {
        true => Err("one of its packs is missing or damaged, but no file has lost content".into()),
        false => Ok(()),
    }
}

/// What has happened to the running cluster's claims since its newest point: they are new, or their backups fail or are overdue.
pub async fn later_claims(api: &Api<'_>, cluster: &str, point: &Point) -> Outcome<Vec<Problem>> {
    let request = ListVolumesRequest {
        cluster: cluster.to_owned(),
    };
    let list = api.long(Client::list_volumes, request).await?;
    // This is no failure, because a backup is also verified while its cluster is down.
    if !list.unknown.is_empty() {
        api.streams.alert("The cluster's claims cannot be read, so this restore point may lack newer ones: quorate volume list");
    }
    let is_reported = |line: &VolumeLine| {
        let mut claims = point.claims.iter();
        claims.any(|claim| claim.name == line.claim && claim.is_incomplete())
    };
    let codes = [Code::VolumeBackupFailed, Code::VolumeBackupStale];
    let lines = list.volumes.into_iter().filter(|line| !is_reported(line));
    let mut problems = Vec::from_iter(lines.flat_map(|line| line.problems));
    problems.retain(|problem| codes.iter().any(|code| problem.code == *code));
    Ok(problems)
}
