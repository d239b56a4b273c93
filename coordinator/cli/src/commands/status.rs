//! `quorate status` and `quorate check`.

use super::Session;
use crate::args::{CheckArgs, StatusArgs};
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::render::{check, status};
use crate::watch;
use crate::{output, paging};
use quorate_proto::v1::{CheckRequest, StatusRequest, StatusResponse};

pub async fn status(session: &Session<'_>, args: StatusArgs) -> Outcome<Exit> {
    let api = &session.open().await?;
    let cluster = args.cluster.name().unwrap_or_default();
    let format = args.output.output;
    if args.watch {
        return watch::status::follow(api, cluster, format).await;
    }
    let response = fetch(api, &cluster).await?;
    output::show(session.streams, format, &response)?;
    Ok(Exit::of_health(status::all_healthy(&response)))
}

/// Fetches the status of one cluster, or of all if `cluster` is empty.
pub async fn fetch(api: &Api<'_>, cluster: &str) -> Outcome<StatusResponse> {
    let request = StatusRequest {
        cluster: cluster.to_owned(),
        ..StatusRequest::default()
    };
    paging::all(api, Client::status, &request, None).await
}

pub async fn check(session: &Session<'_>, args: CheckArgs) -> Outcome<Exit> {
    let api = &session.open().await?;
    let request = CheckRequest {
        without_pods: false,
        cluster: args.cluster.name().unwrap_or_default(),
    };
    let response = api.long(Client::check, request).await?;
    output::show(session.streams, args.output.output, &response)?;
    Ok(Exit::of_health(check::all_passed(&response.lines)))
}
