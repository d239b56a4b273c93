//! Lets any installer file from the backup's version on restore a site. The backup's version is restored, with the artifacts that the
//! backup has, because the file may lack its images or the Kubernetes that a failed update has brought.

use crate::bundle::LocalArtifact;
use crate::commands::application::Application;
use crate::commands::cluster::restore::Backup;
use crate::commands::{list_artifacts, upload};
use crate::connect::Api;
use crate::failure::{Failure, Outcome};
use quorate_installer::deployment::Deployment;
use quorate_installer::{check_updates, parse_version};
use quorate_proto::v1::{
    ApplicationRelease, ArtifactRef, Code, ConfigureApplicationRequest, Problem,
};
use quorate_setup::backup::blocking;
use quorate_setup::backup::inventory::Inventory;
use quorate_setup::backup::source::Source;
use quorate_system::files::problem;
use quorate_text::clean;
use std::path::Path;
use std::sync::Arc;

/// An artifact passes through this directory. It can be too large for /tmp, which is often in memory.
const SCRATCH: &str = "/var/tmp";

pub struct LostRelease {
    lost: ApplicationRelease,
    /// The release of the file that runs.
    own: ApplicationRelease,
    /// What the backup has of the artifacts that an installer or an admin has added, from the oldest.
    saved: Vec<ArtifactRef>,
    source: Arc<Source>,
}

impl LostRelease {
    /// Fails if the file cannot restore the backup.
    pub fn read(backup: &Backup, own: &ApplicationRelease) -> Outcome<Self> {
        let deployment = Deployment::attached(&backup.contents.attachments);
        let lost = deployment.unwrap_or_default().release;
        let source = Arc::clone(&backup.source);
        let mut saved = Inventory::read(&backup.contents, &own.name)?.artifacts;
        saved.retain(|artifact| source.point.artifacts.contains_key(sha256(artifact)));
        // The restore runs as an admin, who would vouch for what an operator or a push token has added.
        saved.retain(|artifact| artifact.operator.is_empty() && artifact.pushed.is_none());
        saved.sort_by_key(|artifact| artifact.sequence);
        check(&lost, own, &saved).map_err(Failure::refused)?;
        let own = own.clone();
        Ok(LostRelease {
            lost,
            own,
            saved,
            source,
        })
    }

    /// Says which version will run, and gives the coordinator the backup's artifacts.
    pub async fn prepare(&self, api: &Api<'_>, is_dry_run: bool) -> Outcome<()> {
        let lost = &self.lost.version;
        let own = &self.own.version;
        if lost != own {
            api.streams.alert(&clean(&format!(
                "The backup is of version {lost}. That version is restored, and not this file's {own}."
            )));
        }
        if is_dry_run {
            return Ok(());
        }
        let held = list_artifacts(api).await?;
        for artifact in to_add(&self.saved, &held) {
            match self.add(api, artifact).await {
                // The plan of the restore refuses a cluster whose programs are lacking.
                Err(failure) if !is_among(artifact, &self.lost.artifacts) => {
                    let causes = Vec::from_iter(failure.problems.iter().map(Problem::reason));
                    api.streams.alert(&clean(&format!(
                        "warning: the artifact {} is not restored: {}",
                        artifact.name,
                        causes.join("; ")
                    )));
                }
                added => added?,
            }
        }
        Ok(())
    }

    async fn add(&self, api: &Api<'_>, artifact: &ArtifactRef) -> Outcome<()> {
        let name = &artifact.name;
        api.streams
            .note(clean(&format!("Reading {name} from the backup.")));
        let folder = tempfile::tempdir_in(SCRATCH)
            .map_err(|error| problem("create", Path::new(SCRATCH), &error))?;
        let source = Arc::clone(&self.source);
        let digest = sha256(artifact).to_owned();
        let target = folder.path().to_owned();
        let local = LocalArtifact {
            artifact: artifact.clone(),
            path: target.join("artifacts").join(&digest),
            offset: 0,
        };
        blocking(move || source.fetch_artifact(&digest, &target)).await?;
        upload::all(api, &[local]).await.map(drop)
    }

    /// Takes the file out of the draft, so that no change of a setting brings it along, and says how to go on to its version.
    pub async fn finish(&self, application: &Application<'_>) -> Outcome<()> {
        let request = ConfigureApplicationRequest {
            discard_file: true,
            ..Default::default()
        };
        application.edit(request).await?;
        if let Some(advice) = way_on(&self.lost.version, &self.own) {
            application.api.streams.alert(&clean(&advice));
        }
        Ok(())
    }
}

fn sha256(artifact: &ArtifactRef) -> &str {
    artifact.digest.trim_start_matches("sha256:")
}

fn is_among(artifact: &ArtifactRef, all: &[ArtifactRef]) -> bool {
    all.iter().any(|other| other.digest == artifact.digest)
}

fn check(
    lost: &ApplicationRelease,
    own: &ApplicationRelease,
    saved: &[ArtifactRef],
) -> Result<(), Problem> {
    let refused = |what: String, next: String| Problem::new(Code::RefusedRestore, what).next(next);
    let version = &lost.version;
    if lost.vendor_key != own.vendor_key {
        return Err(refused(
            "the backup is not of this vendor's application".to_owned(),
            "use the file that had installed the lost site".to_owned(),
        ));
    }
    if parse_version(&own.version) < parse_version(version) {
        return Err(refused(
            format!(
                "the backup is of version {version}, and this file has the older {}",
                own.version
            ),
            format!(
                "run the file of version {version} or a later one, or choose an older backup with --backup ID"
            ),
        ));
    }
    let mut needed = lost.artifacts.iter();
    match needed.find(|it| !is_among(it, &own.artifacts) && !is_among(it, saved)) {
        None => Ok(()),
        Some(lacking) => Err(refused(
            format!(
                "neither the backup nor this file has {} of version {version}",
                lacking.name
            ),
            format!(
                "run the file that has installed version {version}, or choose another backup with --backup ID"
            ),
        )),
    }
}

/// What the coordinator lacks, and the archives that share a tag. Of those, the one that is added last wins, as it did at the lost site.
fn to_add<'a>(saved: &'a [ArtifactRef], held: &[ArtifactRef]) -> Vec<&'a ArtifactRef> {
    let shares_tag = |archive: &ArtifactRef| {
        let all = saved.iter().chain(held);
        let others = all.filter(|it| it.digest != archive.digest);
        let rivals = others.filter(|it| it.architecture == archive.architecture);
        let mut tags = rivals.flat_map(|it| &it.images);
        tags.any(|tag| archive.images.contains(tag))
    };
    let is_added = |artifact: &&ArtifactRef| !is_among(artifact, held) || shares_tag(artifact);
    saved.iter().filter(is_added).collect()
}

/// How to get from the `restored` version to the file's, if they differ.
fn way_on(restored: &str, own: &ApplicationRelease) -> Option<String> {
    let version = &own.version;
    let first = match check_updates(own, restored) {
        Ok(()) => String::new(),
        Err(_) => format!("first update to {}, and then ", own.updates_from),
    };
    (version != restored).then(|| {
        format!("Version {restored} runs. To update to {version}, {first}run this file again without --restore-from and --identity.")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its digest is its name. A name with a colon is that of an archive with the tag before the colon.
    fn artifacts(names: &[&str]) -> Vec<ArtifactRef> {
        let artifact = |name: &&str| ArtifactRef {
            name: (*name).to_owned(),
            digest: (*name).to_owned(),
            images: Vec::from_iter(name.split_once(':').map(|(tag, _)| tag.to_owned())),
            ..Default::default()
        };
        names.iter().map(artifact).collect()
    }

    fn release(version: &str, names: &[&str]) -> ApplicationRelease {
        ApplicationRelease {
            version: version.to_owned(),
            artifacts: artifacts(names),
            ..Default::default()
        }
    }

    #[test]
    fn any_file_from_the_backups_version_on_restores_it() {
        let lost = release("1.9.0", &["web-1.9"]);
        let saved = artifacts(&["web-1.9"]);
        for version in ["1.9.0", "1.10.0", "3.0.0"] {
            assert_eq!(check(&lost, &release(version, &[]), &saved), Ok(()));
        }
        let older = check(&lost, &release("1.8.0", &[]), &saved).unwrap_err();
        assert!(older.next.contains("version 1.9.0 or a later one"));
        let foreign = ApplicationRelease {
            vendor_key: "other".to_owned(),
            ..lost.clone()
        };
        assert!(check(&lost, &foreign, &saved).is_err());
    }

    #[test]
    fn a_backup_that_lacks_an_artifact_needs_the_file_that_has_it() {
        let lost = release("1.0.0", &["web-1"]);
        assert_eq!(check(&lost, &lost, &[]), Ok(()));
        let refusal = check(&lost, &release("2.0.0", &["web-2"]), &[]).unwrap_err();
        assert!(refusal.what.contains("web-1"), "{refusal}");
    }

    /// The update to the second version has raised Kubernetes and failed, so the first version's image has won again.
    #[test]
    fn the_backup_adds_what_the_file_lacks_and_its_images_win() {
        let saved = artifacts(&["helm", "kubelet-1", "kubelet-2", "web:2", "web:1"]);
        for (file, expected) in [
            (
                ["helm", "kubelet-1", "web:1"],
                ["kubelet-2", "web:2", "web:1"],
            ),
            (
                ["helm", "kubelet-2", "web:2"],
                ["kubelet-1", "web:2", "web:1"],
            ),
        ] {
            let added = to_add(&saved, &artifacts(&file));
            assert_eq!(Vec::from_iter(added.iter().map(|it| &it.name)), expected);
        }
    }

    #[test]
    fn the_way_to_the_files_version_names_a_version_that_must_come_between() {
        let mut own = release("3.0.0", &[]);
        assert_eq!(way_on("3.0.0", &own), None);
        assert!(
            way_on("1.0.0", &own)
                .unwrap()
                .contains("3.0.0, run this file again")
        );
        own.updates_from = "2.0.0".to_owned();
        assert!(
            way_on("1.0.0", &own)
                .unwrap()
                .contains("first update to 2.0.0")
        );
    }
}
