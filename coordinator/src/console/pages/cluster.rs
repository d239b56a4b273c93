//! The list of clusters, a cluster, and its checks.

use crate::console::drawing::{self, Drawing};
use crate::console::page::{Page, Shown};
use crate::console::session::Session;
use crate::console::view::*;
use crate::text::causes;
use askama::Template;
use axum::extract::Path;
use quorate_proto::v1::*;

/// Checks run on every node, so a larger cluster is checked only on request.
const MAX_NODES_CHECKED: usize = 100;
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
    let listed = session
        .api()
        .list_snapshots(ListSnapshotsRequest {
            cluster: name.clone(),
        })
        .await?;
    let mut snapshots: Vec<(SnapshotInfo, Vec<String>)> = Vec::new();
    for line in listed.into_inner().snapshots {
        let info = line.snapshot.unwrap_or_default();
        match snapshots.iter_mut().find(|it| it.0.id == info.id) {
            Some((_, nodes)) => nodes.push(line.node),
            None => snapshots.push((info, vec![line.node])),
        }
    }
    snapshots.truncate(SNAPSHOTS_SHOWN);
    let page = Cluster {
        notices,
        etcd: cluster.etcd.clone().unwrap_or_default(),
        certificates: cluster.own_certificates.clone().unwrap_or_default(),
        snapshots,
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

pub async fn checks(session: Session, Path(cluster): Path<String>) -> Shown {
    let lines = session
        .api()
        .check(CheckRequest {
            // An open page asks every minute.
            without_pods: true,
            cluster: cluster.clone(),
        })
        .await?
        .into_inner()
        .lines;
    let passing = lines.iter().filter(|line| line.passes()).count();
    let (causes, more) = causes::ranked(&lines);
    let page = Checks {
        cluster,
        passing,
        more,
        causes,
        now: crate::clock::unix_ms(),
    };
    Page::new("Checks", &page)
}
