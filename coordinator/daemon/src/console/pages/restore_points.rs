//! A cluster's restore points. The script loads them into its page.

use crate::console::page::{Page, Shown};
use crate::console::session::{Session, answer};
use crate::console::view::*;
use askama::Template;
use axum::extract::Path;
use quorate_proto::v1::{ListRestorePointsRequest, ListRestorePointsResponse, RestorePoint};

const MAX_SHOWN: usize = 50;

#[derive(Template)]
#[template(path = "restore_points.html")]
struct RestorePoints {
    list: ListRestorePointsResponse,
    hidden: usize,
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

pub async fn of_cluster(session: Session, Path(cluster): Path<String>) -> Shown {
    let request = ListRestorePointsRequest { cluster };
    let mut list = answer(session.api().list_restore_points(request)).await?;
    let hidden = list.points.len().saturating_sub(MAX_SHOWN);
    list.points.truncate(MAX_SHOWN);
    Page::new("Restore points", &RestorePoints { list, hidden })
}
