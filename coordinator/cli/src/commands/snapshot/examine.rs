//! The part of `backups verify --from` that needs no node: it reads all that the backup holds besides the snapshot.

use crate::render::count;
use indicatif::ProgressBar;
use quorate_proto::kubeadm::encryption;
use quorate_proto::v1::{BackupReport, Code, FlagFileKind, JoinMaterial, Problem};
use quorate_setup::backup::inventory::{self, Inventory};
use quorate_setup::backup::secrets;
use quorate_setup::backup::source::Source;
use quorate_spec::{Spec, resolve};
use quorate_text::units::rfc3339;
use std::io;

/// Returns the report and, for Kubernetes, the keys with which a member is to decrypt the snapshot. It blocks.
pub fn backup(
    source: &Source,
    bar: &ProgressBar,
) -> Result<(BackupReport, Option<JoinMaterial>), Problem> {
    let contents = source.contents()?;
    let entry = &source.entry;
    let lost = contents.cluster_file()?;
    let mut stored = Inventory::read(&contents, &entry.cluster)?;
    let mut report = BackupReport::default();

    let all = std::mem::take(&mut stored.artifacts);
    for (done, artifact) in all.iter().enumerate() {
        let sha256 = artifact.digest.trim_start_matches("sha256:");
        match source.verify_artifact(sha256) {
            Ok(()) => stored.artifacts.push(artifact.clone()),
            Err(problem) => report.problems.push(
                Problem::new(Code::BackupIncomplete, format!("the artifact {} cannot be read from the backup", artifact.name))
                    .at(entry.artifact(sha256))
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
    match secrets::ensure_readable(&contents, &lost, &lost, &attachments) {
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
        entry
            .coordinator_packages
            .iter()
            .map(|(name, path)| format!("the package {name}, as {path}")),
    );
    report
        .holds
        .push(count(stored.artifacts.len(), "artifact", "artifacts"));
    examine_volumes(source, &stored.spec, &mut report)?;
    report.holds.sort();
    report.holds.dedup();

    let config = secrets::of_backup(&contents, &lost)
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

/// Downloads and decrypts the data that a restore of the backup would bring back, and names the claims that would have none.
fn examine_volumes(source: &Source, spec: &Spec, report: &mut BackupReport) -> Result<(), Problem> {
    let entry = &source.entry;
    let catalog = source.volumes()?;
    let volumes = catalog.of_backup(entry, source.is_newest);
    let stale_after_ms = spec
        .volume_backups
        .as_ref()
        .map(|it| 2_000 * u64::from(it.every_seconds));
    for stored in &volumes {
        let claim = &stored.backup.claim;
        let time = rfc3339(stored.backup.taken_unix_ms);
        let incomplete = |what: String| {
            Problem::new(Code::BackupIncomplete, what)
                .at(stored.archive())
                .next(format!("quorate volume backup {claim}"))
        };
        let size = source.vault.read_volume(&stored.archive(), |archive| {
            io::copy(archive, &mut io::sink())
        });
        let unreadable = || {
            incomplete(format!(
                "the data of {claim} cannot be read from the backup"
            ))
        };
        match size {
            Ok(size) if size == stored.backup.bytes => report
                .holds
                .push(format!("the data of {claim}, from {time}")),
            Ok(_) => report
                .problems
                .push(unreadable().because("it does not have the size that was uploaded")),
            Err(problem) => report.problems.push(unreadable().because(problem.reason())),
        }
        if stale_after_ms.is_some_and(|ms| stored.entry.time_ms() + ms < entry.time_ms()) {
            report.problems.push(incomplete(format!(
                "the data of {claim} is stale: it is from {time}"
            )));
        }
    }
    for claim in entry
        .claims
        .iter()
        .flatten()
        .filter(|claim| volumes.iter().all(|it| it.claim_uid != claim.uid))
    {
        let why = match claim.left_out.as_str() {
            "" if stale_after_ms.is_none() => "the cluster file has no backups.volumes",
            "" => "it has no backup yet",
            why => why,
        };
        report
            .needs
            .push(format!("the data of {}, because {why}", claim.name));
    }
    if entry.claims.is_none() && spec.has_kubernetes() {
        report.needs.push(
            "the data of any other volume claim, because the backup does not list them".to_owned(),
        );
    }
    Ok(())
}
