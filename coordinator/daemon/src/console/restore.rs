//! Restores claims to a restore point. An admin chooses them, sees the plan, gives the key and follows the progress.
//!
//! `form` reads what the browser sends, `calls` makes the calls as that admin, and `background` runs the restore.
//! The key is only in memory, from the confirmation until the data has arrived.

mod background;
mod calls;
mod form;

use super::page::{Page, PageError, Shown};
use super::restore_jobs::{Job, Stage};
use super::session::{Gate, Session, answer};
use super::view::*;
use askama::Template;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State as Shared};
use axum::response::Redirect;
use calls::Calls;
use form::{Confirmed, Selection};
use quorate_engine::Engine;
use quorate_engine::api::backups::Known;
use quorate_planner::history::choice::Stored;
use quorate_planner::history::{Identity, Point};
use quorate_proto::v1::{
    ApplicationStatus, Code, Comeback, ListVolumesRequest, OperationInfo, PlanSwitchResponse,
    Problem, ShowOperationRequest, VolumeLine,
};
use quorate_setup::backup::blocking;
use quorate_setup::backup::import::Gaps;
use quorate_setup::backup::restore_volumes::{Plan, Request, ensure_opens, existing_claims};
use quorate_setup::backup::source::Vault;
use quorate_spec::backups::Location;
use quorate_state::backups::unix_ms;
use quorate_text::names::named;
use std::sync::Arc;
use zeroize::Zeroizing;

/// A restore point of a running cluster.
struct Source {
    location: Location,
    site: Identity,
    point: Point,
}

impl Source {
    fn find(engine: &Engine, cluster: &str, id: &str) -> Result<Self, Problem> {
        let record = engine.shared.cluster_entry(cluster)?.value;
        let known = Known::of(&engine.shared, &record);
        let point = known.report.history.as_ref().and_then(|it| it.find(id));
        let missing = || {
            Problem::new(Code::MissingBackup, "there is no such restore point")
                .at(cluster)
                .next("choose one from the list of restore points")
        };
        let found = record.spec.backups.as_ref().zip(point);
        let (settings, point) = found.ok_or_else(missing)?;
        Ok(Source {
            location: settings.location.clone(),
            site: known.identity.clone(),
            point: point.clone(),
        })
    }

    /// The key is wiped once it has been read, and the vault's copy when that is dropped.
    async fn open(&self, key: Zeroizing<String>) -> Result<Arc<Vault>, Problem> {
        let location = self.location.clone();
        let opened = blocking(move || Vault::with_key(&location, key.as_bytes(), "the key"));
        opened.await.map(Arc::new).map_err(explain_key)
    }

    async fn plan(
        &self,
        session: &Session,
        lines: &[VolumeLine],
        chosen: &[Stored<'_>],
        gaps: Gaps,
    ) -> Result<Plan, Problem> {
        let request = Request {
            site: &self.site,
            lines,
            chosen,
            node: "",
            gaps,
        };
        let calls = Calls::new(session, Arc::default());
        Plan::new(&calls, &request).await
    }
}

/// Replaces the advice for the command line.
fn explain_key(problem: Problem) -> Problem {
    if problem.code != Code::BackupKey {
        return problem;
    }
    let what = "this key does not open the restore point; nothing was changed";
    Problem::new(Code::BackupKey, what)
        .because(problem.cause)
        .next("give the file of the key with which the backups were turned on")
}

/// Whether the user may restore. Nobody else sees a restore's pages, which can name the files of a backup.
pub fn is_allowed(session: &Session) -> bool {
    session.may("ImportVolume")
}

fn ensure_allowed(session: &Session) -> Result<(), Problem> {
    match is_allowed(session) {
        true => Ok(()),
        false => Err(
            Problem::new(Code::DeniedRole, "only an admin may restore data").next("ask an admin"),
        ),
    }
}

async fn volumes(session: &Session, cluster: &str) -> Result<Vec<VolumeLine>, PageError> {
    let request = ListVolumesRequest {
        cluster: cluster.to_owned(),
    };
    let mut list = answer(session.api().list_volumes(request)).await?;
    match list.unknown.pop() {
        Some(problem) => Err(problem.into()),
        None => Ok(list.volumes),
    }
}

/// The application, if this is its cluster.
async fn application(session: &Session, cluster: &str) -> Option<ApplicationStatus> {
    let app = session.application().await.ok();
    app.filter(|app| app.name == cluster)
}

/// The address of the page with the list of restore points.
fn list_address(cluster: &str, app: Option<&ApplicationStatus>) -> String {
    match app {
        Some(_) => "/application/backups".to_owned(),
        None => format!("/clusters/{cluster}"),
    }
}

/// One claim of which the point has data.
struct Offer {
    name: String,
    bytes: u64,
    taken_unix_ms: i64,
    is_chosen: bool,
}

#[derive(Template)]
#[template(path = "restore.html")]
struct Confirmation {
    cluster: String,
    point: String,
    taken_unix_ms: i64,
    offers: Vec<Offer>,
    /// It is `None` if no claim is chosen.
    plan: Option<PlanSwitchResponse>,
    back: String,
    csrf: String,
}

pub async fn plan(
    Shared(gate): Shared<Gate>,
    session: Session,
    Path(cluster): Path<String>,
    RawQuery(query): RawQuery,
) -> Shown {
    ensure_allowed(&session)?;
    let selection = Selection::of_query(&query.unwrap_or_default())?;
    let source = Source::find(&gate.engine, &cluster, &selection.point)?;
    let point = &source.point;
    let chosen = selection.resolve(point)?;
    let app = application(&session, &cluster).await;
    let mut plan = None;
    if !chosen.is_empty() {
        let lines = volumes(&session, &cluster).await?;
        let planned = source.plan(&session, &lines, &chosen, Gaps::Refuse).await;
        let mut shown = planned.map_or_else(refused, |it| it.shown);
        let running = app.as_ref().map(|app| app.version.as_str());
        let mut warnings = Vec::from_iter(other_version(point, running));
        warnings.append(&mut shown.warnings);
        if chosen.len() == form::copies(point).len() {
            warnings.extend(without_data(point, &lines));
        }
        shown.warnings = warnings;
        shown.refusals.extend(gate.restores.ensure_idle().err());
        plan = Some(shown);
    }
    let page = Confirmation {
        point: point.id.clone(),
        taken_unix_ms: unix_ms(Some(point.written.wall)),
        offers: offers(point, &selection),
        back: list_address(&cluster, app.as_ref()),
        csrf: session.csrf,
        cluster,
        plan,
    };
    Page::new("Restore", &page)
}

fn refused(problem: Problem) -> PlanSwitchResponse {
    PlanSwitchResponse {
        refusals: vec![problem],
        ..PlanSwitchResponse::default()
    }
}

fn offers(point: &Point, selection: &Selection) -> Vec<Offer> {
    let offer = |Stored { claim, data, .. }: Stored<'_>| Offer {
        name: claim.name.clone(),
        bytes: data.bytes,
        taken_unix_ms: unix_ms(Some(data.taken.wall)),
        is_chosen: selection.has(&claim.name),
    };
    form::copies(point).into_values().map(offer).collect()
}

fn other_version(point: &Point, running: Option<&str>) -> Option<String> {
    let (then, now) = (point.application.as_ref()?.version.as_str(), running?);
    (then != now).then(|| {
        format!(
            "this data is from version {then}, and version {now} keeps running; it may be unable to use the data, and no migration runs"
        )
    })
}

/// Names the claims that even a restore of all data leaves as they are.
fn without_data(point: &Point, lines: &[VolumeLine]) -> Option<String> {
    let copies = form::copies(point);
    let mut others = Vec::from_iter(existing_claims(lines));
    others.retain(|name| !copies.contains_key(name.as_str()));
    (!others.is_empty()).then(|| {
        let others = named(&others);
        format!("the restore point lacks {others}, whose present data stays")
    })
}

pub async fn start(
    Shared(gate): Shared<Gate>,
    session: Session,
    Path(cluster): Path<String>,
    body: Bytes,
) -> Result<Redirect, PageError> {
    let confirmed = Confirmed::read(body);
    ensure_allowed(&session)?;
    let confirmed = confirmed?;
    if confirmed.typed.trim() != cluster {
        let what = format!("the typed name is not {cluster}; nothing was changed");
        return Err(Problem::new(Code::InvalidConfirmation, what).into());
    }
    gate.restores.ensure_idle()?;
    let source = Source::find(&gate.engine, &cluster, &confirmed.selection.point)?;
    let chosen = confirmed.selection.resolve(&source.point)?;
    if chosen.is_empty() {
        return Err(Problem::new(Code::InvalidForm, "no claim is chosen").into());
    }
    let vault = source.open(confirmed.key).await?;
    ensure_opens(&vault, &chosen).await.map_err(explain_key)?;
    let lines = volumes(&session, &cluster).await?;
    let gaps = confirmed.gaps;
    let plan = source.plan(&session, &lines, &chosen, gaps).await?;
    if let Some(refusal) = plan.shown.refusals.first() {
        return Err(refusal.clone().into());
    }

    let who = session.identity.to_string();
    let job = Job::new(&source.point.id, &who, &chosen, gaps);
    let detail = format!("{cluster}: {:.320} from {}", job.claims, job.point);
    let shared = &gate.engine.shared;
    shared.audit(&who, "restore-volumes", detail).await?;
    let job = gate.restores.admit(&cluster, job)?;
    background::spawn(Calls::new(&session, job), plan, vault, &gate.shutdown);
    let progress = format!("/clusters/{cluster}/restore/progress");
    Ok(Redirect::to(&progress))
}

#[derive(Template)]
#[template(path = "restore_progress.html")]
struct Progress {
    cluster: String,
    job: Job,
    /// The operation that restarts the pods, once it has begun.
    operation: Option<OperationInfo>,
    /// How far the application is with starting after that operation.
    comeback: Option<Comeback>,
    back: String,
}

impl Progress {
    fn state(&self) -> State {
        match &self.comeback {
            Some(comeback) if comeback.busy => return "running".badge(),
            Some(comeback) if comeback.failure.is_some() => return "failed".badge(),
            Some(_) | None => {}
        }
        match (&self.operation, &self.job.stage) {
            (Some(operation), _) => operation.state.badge(),
            (None, Stage::Running(_)) => "running".badge(),
            (None, Stage::Switched(_) | Stage::Done) => "done".badge(),
            (None, Stage::Failed(_)) => "failed".badge(),
        }
    }

    fn activity(&self) -> Option<&str> {
        match &self.job.stage {
            Stage::Running(activity) => Some(activity.as_str()),
            Stage::Switched(_) | Stage::Done | Stage::Failed(_) => None,
        }
    }

    fn failure(&self) -> Option<&Problem> {
        match &self.job.stage {
            Stage::Failed(problem) => Some(problem),
            Stage::Running(_) | Stage::Switched(_) | Stage::Done => {
                self.operation.as_ref()?.problem.as_ref()
            }
        }
    }

    /// The headline and the files of each damaged claim.
    fn losses(&self) -> Vec<(String, String)> {
        let all = self.job.damage.iter();
        all.map(|it| (it.headline(self.job.gaps), it.lines().join("\n")))
            .collect()
    }
}

pub async fn progress(
    Shared(gate): Shared<Gate>,
    session: Session,
    Path(cluster): Path<String>,
) -> Shown {
    ensure_allowed(&session)?;
    let job = gate.restores.of(&cluster).ok_or_else(|| {
        Problem::new(Code::MissingPage, "no restore of this cluster is known")
            .because("a restore ends when the coordinator stops")
            .next("start it again from the list of restore points; it continues where it was")
    })?;
    let mut operation = None;
    if let Stage::Switched(id) = &job.stage {
        let request = ShowOperationRequest { id: id.clone() };
        let shown = answer(session.api().show_operation(request)).await?;
        operation = shown.operation;
    }
    let app = application(&session, &cluster).await;
    let comeback = app.as_ref().and_then(|app| app.comeback.clone());
    let is_own = |it: &Comeback| operation.as_ref().is_some_and(|own| own.id == it.operation);
    let page = Progress {
        comeback: comeback.filter(is_own),
        back: list_address(&cluster, app.as_ref()),
        cluster,
        job,
        operation,
    };
    Page::live("Restore", &page)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_planner::history::Application;
    use quorate_setup::backup::import::{self, Damage};

    #[test]
    fn only_data_of_another_version_than_the_running_one_gets_a_warning() {
        let application = Application {
            name: "wiki".into(),
            version: "1.0.0".into(),
        };
        let point = Point {
            application: Some(application),
            ..Point::default()
        };
        let warning = other_version(&point, Some("1.1.0")).unwrap();
        assert!(warning.contains("from version 1.0.0, and version 1.1.0"));
        assert_eq!(other_version(&point, Some("1.0.0")), None);
        assert_eq!(other_version(&point, None), None);
    }

    #[test]
    fn a_failure_names_the_lost_files_as_text() {
        let damage = Damage {
            claim: "a/db".into(),
            files: vec!["<script>".into()],
            count: 3,
        };
        let job = Job {
            stage: Stage::Failed(import::refusal()),
            damage: vec![damage],
            ..Job::default()
        };
        let page = Progress {
            cluster: "a".into(),
            job,
            operation: None,
            comeback: None,
            back: "/".into(),
        };
        let html = page.render().unwrap();
        for text in ["nothing was changed", "3 files", "script", "and 2 more"] {
            assert!(html.contains(text), "{html}");
        }
        assert!(!html.contains("<script>"), "{html}");
    }
}
