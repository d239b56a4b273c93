//! A cluster's restore points. The script loads them into its page.

use crate::console::page::{Page, Shown};
use crate::console::restore;
use crate::console::restore_jobs::Job;
use crate::console::session::{Gate, Session, answer};
use crate::console::view::*;
use askama::Template;
use axum::extract::{Path, State as Shared};
use quorate_proto::v1::{ListRestorePointsRequest, ListRestorePointsResponse, RestorePoint};

const MAX_SHOWN: usize = 50;

#[derive(Template)]
#[template(path = "restore_points.html")]
struct RestorePoints {
    list: ListRestorePointsResponse,
    hidden: usize,
    cluster: String,
    may_restore: bool,
    /// The last restore from the console, if the user may see it.
    job: Option<Job>,
}

impl RestorePoints {
    fn state(point: &RestorePoint) -> State {
        match point.complete {
            true => State::new("good", "complete"),
            false => State::new("warn", "incomplete"),
        }
    }

    /// The points of each site.
    fn sites(&self) -> Vec<&[RestorePoint]> {
        let sites = self.list.points.chunk_by(|a, b| a.site == b.site);
        sites.collect()
    }

    fn is_foreign(&self, points: &[RestorePoint]) -> bool {
        points.iter().all(|point| point.site != self.list.site)
    }

    fn has_versions(&self) -> bool {
        let mut points = self.list.points.iter();
        points.any(|point| !point.application_version.is_empty())
    }
}

pub async fn of_cluster(
    Shared(gate): Shared<Gate>,
    session: Session,
    Path(cluster): Path<String>,
) -> Shown {
    let request = ListRestorePointsRequest {
        cluster: cluster.clone(),
    };
    let mut list = answer(session.api().list_restore_points(request)).await?;
    let hidden = list.points.len().saturating_sub(MAX_SHOWN);
    list.points.truncate(MAX_SHOWN);
    let may_restore = restore::is_allowed(&session);
    let page = RestorePoints {
        job: gate.restores.of(&cluster).filter(|_| may_restore),
        list,
        hidden,
        cluster,
        may_restore,
    };
    Page::new("Restore points", &page)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rendered(may_restore: bool) -> String {
        let point = RestorePoint {
            id: "01A".into(),
            notes: vec!["a/db is of another instant".into()],
            ..RestorePoint::default()
        };
        let list = ListRestorePointsResponse {
            points: vec![point],
            stored_bytes: 3 << 30,
            ..ListRestorePointsResponse::default()
        };
        let page = RestorePoints {
            list,
            hidden: 0,
            cluster: "a".into(),
            may_restore,
            job: None,
        };
        page.render().unwrap()
    }

    #[test]
    fn all_see_the_size_and_the_notes_and_only_an_admin_gets_the_link() {
        let link = "/clusters/a/restore?point=01A";
        let html = rendered(false);
        assert!(html.contains("GiB at the location"), "{html}");
        assert!(html.contains("a/db is of another instant"), "{html}");
        assert!(!html.contains(link) && rendered(true).contains(link));
    }
}
