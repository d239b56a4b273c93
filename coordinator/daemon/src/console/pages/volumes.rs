//! A cluster's volumes. The script loads them into its page, which therefore never waits for them.

use crate::console::page::{Page, Shown};
use crate::console::session::{Session, answer};
use crate::console::view::*;
use askama::Template;
use axum::extract::Path;
use quorate_proto::v1::{
    Code, ListVolumesRequest, ListVolumesResponse, Problem, VolumeLine, VolumeState,
};
use std::time::Duration;

/// The call waits much longer for claims that are unknown, and the page asks again anyway.
const PATIENCE: Duration = Duration::from_secs(3);
const MAX_SHOWN: usize = 100;

#[derive(Template)]
#[template(path = "volumes.html")]
struct Volumes {
    cluster: String,
    list: ListVolumesResponse,
    hidden: usize,
}

impl Volumes {
    fn state(line: &VolumeLine) -> State {
        let tone = match line.state() {
            Some(VolumeState::Bound) => "good",
            Some(VolumeState::Missing) => "bad",
            Some(VolumeState::Held) => "busy",
            Some(VolumeState::Pending | VolumeState::Unclaimed) | None => "warn",
            Some(VolumeState::Deleted | VolumeState::Retained) => "dim",
        };
        State::new(tone, &line.state)
    }

    fn tone(problem: &Problem) -> &'static str {
        match quorate_proto::volumes::is_fatal(problem) {
            true => "bad",
            false => "warn",
        }
    }
}

pub async fn of_cluster(session: Session, Path(cluster): Path<String>) -> Shown {
    let request = ListVolumesRequest {
        cluster: cluster.clone(),
    };
    let mut api = session.api();
    let mut list = match tokio::time::timeout(PATIENCE, answer(api.list_volumes(request))).await {
        Ok(list) => list?,
        Err(_) => ListVolumesResponse {
            unknown: vec![
                Problem::new(
                    Code::VolumeUnknown,
                    "the volume claims are unknown at the moment",
                )
                .next(format!("quorate status {cluster}")),
            ],
            ..ListVolumesResponse::default()
        },
    };
    list.volumes.sort_by_key(|line| line.problems.is_empty());
    let hidden = list.volumes.len().saturating_sub(MAX_SHOWN);
    list.volumes.truncate(MAX_SHOWN);
    let page = Volumes {
        cluster,
        list,
        hidden,
    };
    Page::new("Volumes", &page)
}
