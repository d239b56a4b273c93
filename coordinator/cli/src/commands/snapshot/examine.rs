//! The part of `backups verify --from` that needs no node: it reads all that the backup holds besides the snapshot.

use crate::render::count;
use indicatif::ProgressBar;
use quorate_proto::kubeadm::encryption;
use quorate_proto::v1::{BackupReport, Code, FlagFileKind, JoinMaterial, Problem};
use quorate_setup::backup::inventory::{self, Inventory};
use quorate_setup::backup::secrets;
use quorate_setup::backup::source::Source;
use quorate_spec::resolve;

/// Returns the report and, for Kubernetes, the keys with which a member is to decrypt the snapshot. It blocks.
pub fn backup(
    source: &Source,
    bar: &ProgressBar,
) -> Result<(BackupReport, Option<JoinMaterial>), Problem> {
    let (contents, entry) = (source.contents()?, &source.entry);
    let (lost, mut stored) = (
        contents.cluster_file()?,
        Inventory::read(&contents, &entry.cluster)?,
    );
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

    let (spec, mut attachments) = (&stored.spec, contents.attachments.clone());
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
