//! A cluster's volumes, and the form that enlarges one. The script loads the list into the cluster's page, which therefore never waits for it.

use crate::console::page::{Page, PageError, Shown};
use crate::console::session::{Session, answer};
use crate::console::view::*;
use askama::Template;
use axum::extract::{Form, Path, Query};
use axum::response::Redirect;
use quorate_proto::v1::{
    Code, GrowVolumeRequest, ListVolumesRequest, ListVolumesResponse, Problem, VolumeLine,
    VolumeState,
};
use serde::Deserialize;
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
    may_grow: bool,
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
        may_grow: session.may("GrowVolume"),
    };
    Page::new("Volumes", &page)
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Growth {
    claim: String,
    size: String,
}

#[derive(Template)]
#[template(path = "grow_volume.html")]
struct GrowForm {
    line: VolumeLine,
    session: Session,
}

pub async fn grow_form(
    session: Session,
    Path(cluster): Path<String>,
    Query(Growth { claim, .. }): Query<Growth>,
) -> Shown {
    let request = ListVolumesRequest { cluster };
    let list = answer(session.api().list_volumes(request)).await?;
    let is_meant = |it: &VolumeLine| it.claim == claim && it.state() == Some(VolumeState::Bound);
    let line = list.volumes.into_iter().find(is_meant).ok_or_else(|| {
        let missing = Problem::new(Code::MissingVolume, "no such claim is bound to a volume");
        list.unknown.into_iter().next().unwrap_or(missing)
    })?;
    Page::new("Enlarge a volume", &GrowForm { line, session })
}

pub async fn grow(
    session: Session,
    Path(cluster): Path<String>,
    Form(Growth { claim, size }): Form<Growth>,
) -> Result<Redirect, PageError> {
    let request = GrowVolumeRequest {
        cluster: cluster.clone(),
        claim,
        size,
    };
    answer(session.api().grow_volume(request)).await?;
    Ok(Redirect::to(&format!("/clusters/{cluster}")))
}
