//! Sets up the application's backups without a cluster file, and describes them. The private key never comes here.

use super::failures::is_admin;
use super::record::{S3_CA, S3_SECRET, State};
use super::{Application, cluster_file, refused};
use quorate_installer::deployment::Attachments;
use quorate_proto::v1::{
    ApplicationBackups, ApplyRequest, ApplyResponse, Code, PlanRequest, Problem,
    SetApplicationBackupsRequest,
};
use quorate_setup::backup::blocking;
use quorate_setup::backup::storage::Storage;
use quorate_spec::backups::{self, Backups, Location};
use quorate_spec::{file, volumes};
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
        let mut file = state.current_file(cluster)?;
        let mut attachments = state.attachments.clone();
        let s3 = bucket_access(&request, cluster.spec.backups.as_ref(), &mut attachments)?;
        let section = section(&request, file.backups.take(), s3)?;
        volumes::backups(section.volumes.as_ref(), true).map_err(invalid)?;
        let location = backups::location(&section.location, section.s3.as_ref(), &attachments);
        ensure_writable(location.map_err(invalid)?).await?;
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
        let location = &cluster.spec.backups.as_ref()?.location;
        let mut all = self.engine.backup_health().into_iter();
        let status = all.find_map(|(name, status, _)| (name == cluster.name).then_some(status));
        let status = status.unwrap_or_default();
        let of_claims = self
            .volumes(state)
            .into_iter()
            .flat_map(|line| line.problems);
        let of_claims =
            of_claims.filter(|problem| OF_BACKUPS.iter().any(|code| problem.code == *code));
        let schedule = cluster.spec.volume_backups.as_ref();
        let mut shown = ApplicationBackups {
            location: location.to_string(),
            every_seconds: schedule.map_or(0, |schedule| schedule.every_seconds),
            newest_unix_ms: status.newest.map_or(0, |newest| newest.taken_unix_ms),
            problems: status.problem.into_iter().chain(of_claims).collect(),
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
            let next =
                "get the key first, in the console or with: quorate application backups --key FILE";
            return Err(refused("the backups have no key yet", next));
        }
        (Some(_), Some(_)) => {
            let next = "discard the new key and keep the earlier one; to change the location, ask again without a key";
            return Err(refused("the backups have a key already", next));
        }
    };
    let mut volumes = volumes.unwrap_or_default();
    volumes.every = given(&request.every).or(volumes.every);
    Ok(file::Backups {
        location: request.location.trim().to_owned(),
        recipients,
        keep_for,
        s3,
        volumes: Some(volumes),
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

async fn ensure_writable(location: Location) -> Result<(), Problem> {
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
        Ok(())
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
        };
        (request.location, request.secret_access_key) = ("s3://second".to_owned(), String::new());
        bucket_access(&request, Some(&old), &mut attachments).unwrap();
        assert_eq!(attachments[S3_SECRET], "hunter2");
        request.endpoint = "https://other.example".to_owned();
        assert!(bucket_access(&request, Some(&old), &mut attachments).is_err());
    }
}
