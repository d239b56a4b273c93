//! Sets up the application's backups without a cluster file, and describes them. This needs only the public key.

use super::change::Change;
use super::failures::is_admin;
use super::record::{S3_CA, S3_SECRET, State, change_key};
use super::{Application, cluster_file, refused, remedy};
use quorate_installer::deployment::Attachments;
use quorate_proto::v1::{
    ApplicationBackups, ApplyRequest, ApplyResponse, Code, PlanRequest, Problem,
    SetApplicationBackupsRequest,
};
use quorate_setup::backup::blocking;
use quorate_setup::backup::off_site::ensure_away;
use quorate_setup::backup::storage::Storage;
use quorate_spec::backups::{self, Backups, Location};
use quorate_spec::{file, volumes};
use quorate_state::backups::ShowsProgress;
use quorate_state::disclosure::has_application;
use quorate_store::Store;
use std::time::Duration;

/// Shorter than a browser waits for a form.
const TEST_TIMEOUT: Duration = Duration::from_secs(90);
/// The file that tests whether the location is writable. It is outside the cluster's directory, because it would disturb an upload there.
const TEST_FILE: &str = "quorate-write-test";
const OF_BACKUPS: [Code; 3] = [
    Code::VolumeBackupFailed,
    Code::VolumeBackupLeftOut,
    Code::VolumeBackupStale,
];

impl Application {
    pub async fn set_backups(
        &self,
        who: &str,
        request: SetApplicationBackupsRequest,
    ) -> Result<ApplyResponse, Problem> {
        let state = self.load()?;
        state.ensure_idle()?;
        let cluster = state.cluster.as_ref().filter(|_| state.installed.is_some());
        let cluster = cluster
            .ok_or_else(|| refused("the application is not installed", "install it first"))?;
        if cluster.is_rehearsal() {
            let next = "set up the backups at the original site";
            return Err(refused("this is a rehearsal, which makes no backups", next));
        }
        let mut file = state.current_file(cluster)?;
        let mut attachments = state.attachments.clone();
        let s3 = bucket_access(&request, cluster.spec.backups.as_ref(), &mut attachments)?;
        let section = section(&request, file.backups.take(), s3)?;
        volumes::backups(section.volumes.as_ref(), true).map_err(invalid)?;
        let location = backups::location(&section.location, section.s3.as_ref(), &attachments);
        ensure_usable(location.map_err(invalid)?, request.copied_elsewhere).await?;
        if request.dry_run {
            return Ok(ApplyResponse::default());
        }
        file.backups = Some(section);
        let request = ApplyRequest {
            plan: Some(PlanRequest {
                file: cluster_file::text(&file),
                attachments,
                ..PlanRequest::default()
            }),
            expected_revision: cluster.revision,
        };
        self.load()?.ensure_idle()?;
        self.engine.apply(who, request).await
    }

    pub(super) fn backups(&self, state: &State, who: &str) -> Option<ApplicationBackups> {
        let cluster = state.cluster.as_ref()?;
        let settings = cluster.spec.backups.as_ref()?;
        let location = &settings.location;
        let (status, diagnosis) = self.engine.assess(&cluster.name).ok()?;
        let status = status.backups?;
        let of_claims = self
            .volumes(state)
            .into_iter()
            .flat_map(|line| line.problems);
        let of_claims =
            of_claims.filter(|problem| OF_BACKUPS.iter().any(|code| problem.code == *code));
        let mut problems = Vec::from_iter(status.problem.clone().into_iter().chain(of_claims));
        problems.dedup_by(|a, b| a.what == b.what);
        if problems.is_empty() && status.data_unix_ms != 0 {
            let findings = diagnosis.of_kind(quorate_proto::v1::CheckName::Backups);
            problems.extend(findings.filter_map(|it| it.problem.clone()));
        }
        let schedule = cluster.spec.volume_schedule();
        let mut shown = ApplicationBackups {
            location: location.to_string(),
            every_seconds: schedule.as_ref().map_or(0, |it| it.every_seconds),
            is_thinned: schedule.is_some_and(|it| it.is_thinned),
            newest_unix_ms: status.data_unix_ms,
            progress: status.progress().unwrap_or_default(),
            copied_elsewhere: settings.copied_elsewhere,
            problems,
            ..ApplicationBackups::default()
        };
        if let Location::Bucket(bucket) = location
            && is_admin(who)
        {
            shown.endpoint = bucket.endpoint.clone().unwrap_or_default();
            shown.region.clone_from(&bucket.region);
            shown.access_key_id.clone_from(&bucket.access_key_id);
            shown.ca_pem = bucket.ca_pem.clone().unwrap_or_default();
        }
        Some(shown)
    }
}

/// Whether the cluster runs an application, and no change of it is running.
pub fn is_settled(store: &Store, cluster: &str) -> bool {
    let change = store.read::<Change>(&change_key());
    let is_idle = change.is_ok_and(|it| it.is_none_or(|change| change.progress.step().is_none()));
    is_idle && has_application(store, cluster)
}

fn given(text: &str) -> Option<String> {
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

fn invalid((field, what): (&str, String)) -> Problem {
    refused(what, "correct it, and try again").at(field.rsplit('.').next().unwrap_or(field))
}

/// The section `backups`. It keeps the key, and what the request cannot say.
fn section(
    request: &SetApplicationBackupsRequest,
    old: Option<file::Backups>,
    s3: Option<file::S3>,
) -> Result<file::Backups, Problem> {
    let (recipients, keep_for, volumes) = match (old, given(&request.recipient)) {
        (Some(old), None) => (old.recipients, old.keep_for, old.volumes),
        (None, recipient) if recipient.is_some() || request.dry_run => {
            (Vec::from_iter(recipient), None, None)
        }
        (None, _) => {
            let next = remedy::BACKUP_KEY;
            return Err(refused("the backups have no key yet", next));
        }
        (Some(_), Some(_)) => {
            let next = "discard the new key and keep the earlier one; to change the location, ask again without a key";
            return Err(refused("the backups have a key already", next));
        }
    };
    let mut volumes = volumes.and_then(|it| it.settings()).unwrap_or_default();
    if let Some(every) = given(&request.every) {
        volumes.every = Some(every).filter(|every| every != volumes::DEFAULT_INTERVAL);
    }
    Ok(file::Backups {
        location: request.location.trim().to_owned(),
        recipients,
        keep_for,
        volumes: Some(file::Switch::Settings(volumes)),
        copied_elsewhere: request.copied_elsewhere && s3.is_none(),
        s3,
    })
}

/// The section `backups.s3`, unless the location is a directory. Its files replace the earlier ones among the `attachments`.
fn bucket_access(
    request: &SetApplicationBackupsRequest,
    old: Option<&Backups>,
    attachments: &mut Attachments,
) -> Result<Option<file::S3>, Problem> {
    attachments.retain(|path, _| path != S3_SECRET && path != S3_CA);
    if !request.location.trim().starts_with("s3://") {
        return Ok(None);
    }
    let endpoint = given(&request.endpoint);
    let id = given(&request.access_key_id);
    let saved = old.and_then(|old| match &old.location {
        Location::Bucket(bucket) => {
            let is_same = bucket.endpoint == endpoint && id.as_ref() == Some(&bucket.access_key_id);
            is_same.then(|| bucket.secret_access_key.0.clone())
        }
        Location::Folder(_) => None,
    });
    let secret = given(&request.secret_access_key).or(saved);
    let secret = secret.filter(|_| id.is_some()).ok_or_else(|| {
        refused(
            "a bucket needs an access key's ID and its secret",
            "give both; a saved secret stays only with its endpoint and ID",
        )
    })?;
    attachments.insert(S3_SECRET.to_owned(), secret);
    let ca = given(&request.ca_pem).map(|pem| {
        attachments.insert(S3_CA.to_owned(), pem + "\n");
        S3_CA.to_owned()
    });
    Ok(Some(file::S3 {
        endpoint,
        region: given(&request.region),
        access_key_id: id,
        secret_access_key: None,
        secret_access_key_file: Some(S3_SECRET.to_owned()),
        ca,
    }))
}

async fn ensure_usable(location: Location, is_copied_elsewhere: bool) -> Result<(), Problem> {
    let silent = Problem::new(Code::BackupLocation, "the location does not answer")
        .at(location.to_string())
        .next("check the endpoint or the mount, and that this machine can reach it");
    let test = blocking(move || {
        let storage = Storage::open(&location)?;
        storage.list("")?;
        storage.write(TEST_FILE, &mut |out| {
            out.write_all(b"quorate can write here.\n")
        })?;
        // A bucket may forbid deletions, and still take backups.
        let _ = storage.delete(TEST_FILE);
        ensure_away(&location, is_copied_elsewhere)
    });
    let tested = tokio::time::timeout(TEST_TIMEOUT, test).await;
    tested.unwrap_or(Err(silent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_secret_goes_to_no_other_endpoint() {
        let mut request = SetApplicationBackupsRequest {
            location: "s3://first".to_owned(),
            endpoint: "https://s3.example".to_owned(),
            access_key_id: "id".to_owned(),
            secret_access_key: "hunter2".to_owned(),
            ..Default::default()
        };
        let mut attachments = Attachments::new();
        let s3 = bucket_access(&request, None, &mut attachments).unwrap();
        assert!(!serde_json::json!(s3).to_string().contains("hunter2"));
        let old = Backups {
            location: backups::location(&request.location, s3.as_ref(), &attachments).unwrap(),
            recipients: Vec::new(),
            keep_seconds: 0,
            without_volumes: false,
            copied_elsewhere: false,
        };
        (request.location, request.secret_access_key) = ("s3://second".to_owned(), String::new());
        bucket_access(&request, Some(&old), &mut attachments).unwrap();
        assert_eq!(attachments[S3_SECRET], "hunter2");
        request.endpoint = "https://other.example".to_owned();
        assert!(bucket_access(&request, Some(&old), &mut attachments).is_err());
    }
}
