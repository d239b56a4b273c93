//! `quorate status` and `quorate check`.

use super::Session;
use crate::cli::args::{CheckArgs, StatusArgs};
use crate::cli::connect::{Client, LONG, call};
use crate::cli::exit::Exit;
use crate::cli::failure::Outcome;
use crate::cli::render::{check, status};
use crate::cli::watch;
use crate::cli::{output, paging};
use crate::context_file::ContextFile;
use quorate_proto::v1::{CheckRequest, StatusRequest, StatusResponse};

pub async fn status(session: &Session<'_>, args: StatusArgs) -> Outcome<Exit> {
    let (context, client) = session.open().await?;
    let cluster = args.cluster.unwrap_or_default();
    let format = args.output.output;
    if args.watch {
        return watch::status::follow(session.streams, &context, client, cluster, format).await;
    }
    let response = fetch(&context, &client, &cluster).await?;
    output::show(session.streams, format, &response)?;
    Ok(Exit::of_health(status::all_healthy(&response)))
}

/// Fetches the status of one cluster, or of all if `cluster` is empty.
pub async fn fetch(
    context: &ContextFile,
    client: &Client,
    cluster: &str,
) -> Outcome<StatusResponse> {
    let page = async |page_size, page_token| {
        let request = StatusRequest {
            cluster: cluster.to_owned(),
            page_size,
            page_token,
        };
        client.clone().status(request).await
    };
    paging::all(context, None, false, page).await
}

pub async fn check(session: &Session<'_>, args: CheckArgs) -> Outcome<Exit> {
    let (context, mut client) = session.open().await?;
    let request = CheckRequest {
        without_pods: false,
        cluster: args.cluster.unwrap_or_default(),
    };
    let response = call(&context, LONG, client.check(request)).await?;
    output::show(session.streams, args.output.output, &response)?;
    Ok(Exit::of_health(check::all_passed(&response.lines)))
}
