//! `quorate application revert-data` and `backups`.

use super::Application;
use super::comeback::Follower;
use crate::args::{ApplicationBackupsArgs, DryRunArgs};
use crate::commands::change::Change;
use crate::commands::{archives, volume};
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::files;
use quorate_proto::v1::switch_volumes_request::To;
use quorate_proto::v1::{
    ApplicationStatus, Code, Problem, SetApplicationBackupsRequest, SwitchVolumesRequest,
};
use quorate_setup::backup::key;
use quorate_spec::backups::Location;
use quorate_text::clean;

pub async fn revert(
    application: &Application<'_>,
    copy: Option<String>,
    args: &DryRunArgs,
) -> Outcome<Exit> {
    let (api, status) = (&application.api, &application.before);
    let kept = status.kept_data.clone().unwrap_or_default();
    let offered = kept.copy.ok_or_else(|| {
        let what = "the running version has no copy of its data from before a failed update";
        Failure::refused(Problem::new(Code::RefusedApplication, what).next(
            "if a change or a migration runs, wait for it; if the new version has stayed, go back first: quorate application apply --discard\n\
             for all local copies: quorate volume list -o wide",
        ))
    })?;
    for note in kept.notes.iter().filter(|_| copy.is_none()) {
        api.streams.alert(&clean(&format!("note: {note}")));
    }
    let request = SwitchVolumesRequest {
        cluster: status.name.clone(),
        to: Some(To::Copy(copy.unwrap_or(offered.id))),
        ..Default::default()
    };
    let mut follower = Follower::new(application, args.change.watch);
    let mut change = Change::planned(api, args);
    change.audience = follower.audience();
    let waits = change.waits();
    let reverted = Box::pin(volume::revert(api, request, change));
    let exit = follower.during(reverted).await?;
    if exit == Exit::Ok && waits {
        follower.until_ready().await?;
    }
    Ok(exit)
}

pub async fn set_backups(
    api: &Api<'_>,
    status: &ApplicationStatus,
    args: ApplicationBackupsArgs,
) -> Outcome<Exit> {
    if status.backups.is_none() && args.key.is_none() {
        return Err(Failure::usage(
            "the backups have no key yet",
            "add --key FILE",
        ));
    }
    let key = args.key.map(|path| (path, key::generate(&status.name)));
    let mut request = SetApplicationBackupsRequest {
        every: args.every.unwrap_or_default(),
        recipient: String::from_iter(key.iter().map(|(_, key)| key.recipient.as_str())),
        copied_elsewhere: args.copied_elsewhere,
        dry_run: true,
        ..request_for(archives::location(&args.location)?)?
    };
    let tested = api.long(Client::set_application_backups, request.clone());
    tested.await?;
    let change = Change::new(api, args.change);
    change.confirm(&clean(&format!(
        "Send the backups to {}?",
        request.location
    )))?;
    if let Some((path, key)) = key {
        files::write_private(&path, key.file.as_bytes(), false)?;
        api.streams.alert(&format!(
            "{} is the only copy of the key. Move it away from the site: the backups cannot be restored without it.",
            path.display()
        ));
    }
    request.dry_run = false;
    change
        .run_when_idle(Client::set_application_backups, request)
        .await
}

fn request_for(location: Location) -> Outcome<SetApplicationBackupsRequest> {
    let request = SetApplicationBackupsRequest {
        location: location.to_string(),
        ..Default::default()
    };
    match location {
        Location::Folder(_) => Ok(request),
        Location::Bucket(bucket) if bucket.session_token.is_some() => Err(Failure::usage(
            "temporary credentials would expire",
            "give an access key that needs no AWS_SESSION_TOKEN",
        )),
        Location::Bucket(bucket) => Ok(SetApplicationBackupsRequest {
            endpoint: bucket.endpoint.unwrap_or_default(),
            region: bucket.region,
            access_key_id: bucket.access_key_id,
            secret_access_key: bucket.secret_access_key.0,
            ca_pem: bucket.ca_pem.unwrap_or_default(),
            ..request
        }),
    }
}
