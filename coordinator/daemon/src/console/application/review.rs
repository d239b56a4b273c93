//! Shows the checks and the plan of an installation, an update or the step to high availability, and starts it.

use crate::console::page::{Page, PageError, Shown};
use crate::console::session::{Session, answer};
use crate::console::view::*;
use askama::Template;
use axum::extract::{Form, Query};
use axum::response::Redirect;
use quorate_proto::v1::*;
use serde::Deserialize;

const REQUIREMENTS: [CheckName; 3] = [CheckName::NumCPU, CheckName::Mem, CheckName::DiskSpace];

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Options {
    /// Only for high availability: the virtual IP, or the user's load balancer if `external`.
    address: String,
    external: bool,
    ignore_requirements: bool,
    accept_no_copy: bool,
    accept_no_backup: bool,
    /// The revision of the plan that was shown.
    revision: u64,
}

impl Options {
    async fn deploy(
        &self,
        session: &Session,
        dry_run: bool,
    ) -> Result<DeployApplicationResponse, PageError> {
        let mut request = DeployApplicationRequest {
            dry_run,
            expected_revision: self.revision,
            ignore_requirements: self.ignore_requirements,
            // The review shows a lacking copy as a warning with a box to tick, and not as a refusal.
            accept_no_copy: self.accept_no_copy || dry_run,
            accept_no_backup: self.accept_no_backup,
            ..Default::default()
        };
        match self.external {
            true => request.load_balancer = self.address.clone(),
            false => request.virtual_ip = self.address.clone(),
        }
        answer(session.api().deploy_application(request)).await
    }
}

#[derive(Template)]
#[template(path = "application/review.html")]
struct Review {
    title: String,
    app: ApplicationStatus,
    plan: DeployApplicationResponse,
    /// The refusals that no check shows.
    refusals: Vec<Problem>,
    /// The vendor's requirements, and the other checks that have not passed.
    checks: Vec<Note>,
    lacks_requirements: bool,
    options: Options,
    session: Session,
}

pub async fn plan(session: Session, Query(mut options): Query<Options>) -> Shown {
    options.address = options.address.trim().to_owned();
    let app = session.application().await?;
    let plan = options
        .deploy(&session, true)
        .await
        .unwrap_or_else(|PageError(problem)| DeployApplicationResponse {
            refusals: vec![problem],
            ..Default::default()
        });
    let mut refusals = plan.refusals.clone();
    refusals.retain(|refusal| {
        !plan
            .checks
            .iter()
            .filter_map(CheckLine::problem)
            .any(|shown| shown.what == refusal.what)
    });
    let title = match app.staged_version.as_str() {
        _ if !options.address.is_empty() => "Make highly available".to_owned(),
        _ if !app.is_installed() => format!("Install {}", app.title),
        "" => "Apply the changes".to_owned(),
        version => format!("Update to {version}"),
    };
    let mut checks = Vec::new();
    let mut lacks_requirements = false;
    for line in &plan.checks {
        let Some((finding, problem)) = line.finding.as_ref().zip(line.problem()) else {
            continue;
        };
        let is_requirement = REQUIREMENTS
            .into_iter()
            .any(|check| finding.subject(check) == Some(app.name.as_str()));
        lacks_requirements |= is_requirement && line.severity() == Severity::Fatal;
        if is_requirement || line.severity() != Severity::Ok {
            let place = if problem.r#where == line.node {
                ""
            } else {
                &problem.r#where
            };
            let problem = problem.clone().at(format!("{} {place}", line.node).trim());
            checks.push(problem.note(finding.badge().tone));
        }
    }
    let page = Review {
        title,
        app,
        plan,
        refusals,
        checks,
        lacks_requirements,
        options,
        session,
    };
    Page::new(&page.title, &page)
}

pub async fn run(session: Session, Form(options): Form<Options>) -> Result<Redirect, PageError> {
    let begun = options.deploy(&session, false).await?;
    match begun.refusals.into_iter().next() {
        Some(refusal) => Err(refusal.into()),
        None => Ok(Redirect::to("/application")),
    }
}
