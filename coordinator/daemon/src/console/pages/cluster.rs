//! The list of clusters, a cluster, and its checks.

use crate::console::drawing::{self, Drawing};
use crate::console::page::{Page, Shown};
use crate::console::session::{Session, answer};
use crate::console::view::*;
use askama::Template;
use axum::extract::{Path, Query};
use quorate_proto::v1::*;
use quorate_state::backups::ShowsProgress;
use quorate_text::{causes, group_by};
use serde::Deserialize;

/// Checks run on every node, so a larger cluster is checked only on request.
pub const MAX_NODES_CHECKED: usize = 100;
const SNAPSHOTS_SHOWN: usize = 5;

#[derive(Template)]
#[template(path = "clusters.html")]
struct Clusters {
    status: StatusResponse,
    coordinators: Vec<CoordinatorInfo>,
    may_change: bool,
}

pub async fn all(session: Session) -> Shown {
    let page = Clusters {
        status: session.status("").await?,
        coordinators: session.coordinators().await?,
        may_change: session.may("ChangeCoordinators"),
    };
    Page::live("Clusters", &page)
}

#[derive(Template)]
#[template(path = "cluster.html")]
struct Cluster {
    notices: Vec<String>,
    etcd: EtcdStatus,
    certificates: CertificateSummary,
    /// Each with the nodes that store it.
    snapshots: Vec<(SnapshotInfo, Vec<String>)>,
    drawing: Drawing,
    causes: Vec<causes::Cause>,
    checks_itself: bool,
    cluster: ClusterStatus,
    session: Session,
}

impl Cluster {
    fn quorum(&self) -> State {
        let etcd = &self.etcd;
        let tone = match (
            etcd.healthy_voters == etcd.voters,
            etcd.failure_tolerance >= 0,
        ) {
            (true, _) => "good",
            (false, true) => "warn",
            (false, false) => "bad",
        };
        match etcd.known {
            true => State::new(
                tone,
                format!("{} of {} voters healthy", etcd.healthy_voters, etcd.voters),
            ),
            false => State::new("warn", "no member list"),
        }
    }
}

pub async fn one(session: Session, Path(name): Path<String>) -> Shown {
    let (cluster, notices) = session.cluster(&name).await?;
    let request = ListSnapshotsRequest {
        cluster: name.clone(),
    };
    let listed = answer(session.api().list_snapshots(request)).await?;
    let info = |line: &SnapshotLine| line.snapshot.clone().unwrap_or_default();
    let snapshots = group_by(&listed.snapshots, |line| info(line).id).into_iter();
    let snapshots = snapshots.take(SNAPSHOTS_SHOWN).map(|(_, copies)| {
        let nodes = copies.iter().map(|line| line.node.clone());
        (info(copies[0]), nodes.collect())
    });
    let page = Cluster {
        notices,
        etcd: cluster.etcd.clone().unwrap_or_default(),
        certificates: cluster.own_certificates.clone().unwrap_or_default(),
        snapshots: snapshots.collect(),
        drawing: drawing::of(&cluster),
        causes: causes::ranked(&cluster.conditions).0,
        checks_itself: cluster.nodes.len() <= MAX_NODES_CHECKED,
        cluster,
        session,
    };
    Page::live(&name, &page)
}

#[derive(Template)]
#[template(path = "checks.html")]
struct Checks {
    cluster: String,
    passing: usize,
    more: bool,
    causes: Vec<causes::Cause>,
    now: i64,
}

#[derive(Deserialize)]
pub struct Only {
    node: Option<String>,
}

pub async fn checks(
    session: Session,
    Path(cluster): Path<String>,
    Query(only): Query<Only>,
) -> Shown {
    let request = CheckRequest {
        // An open page asks every minute.
        without_pods: true,
        cluster: cluster.clone(),
    };
    let mut lines = answer(session.api().check(request)).await?.lines;
    if let Some(node) = &only.node {
        lines = causes::of_node(&lines, node);
    }
    let passing = lines.iter().filter(|line| line.passes()).count();
    let (causes, more) = causes::ranked(&lines);
    let page = Checks {
        cluster,
        passing,
        more,
        causes,
        now: quorate_system::clock::unix_ms(),
    };
    Page::new("Checks", &page)
}
