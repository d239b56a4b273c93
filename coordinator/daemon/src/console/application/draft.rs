//! Collects what the next change installs: a newer file, the licence and the settings.
//!
//! The script posts these forms and shows a failure in place, so no answer repeats what was typed.

use super::sections::{self, Entry, Section};
use crate::console::page::{Page, PageError, Shown};
use crate::console::session::{Session, answer};
use crate::console::view::*;
use askama::Template;
use axum::body::Body;
use axum::extract::Form;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use quorate_installer::deployment::is_within;
use quorate_installer::form::{self, Field, Kind};
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::v1::{
    ApplicationForm, ApplicationStatus, Code, ConfigureApplicationRequest, FileChunk, Problem,
    SettingProblem,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

/// An upload that is silent for this long has lost its browser.
const UPLOAD_SILENCE: Duration = Duration::from_secs(60);
const REVIEW: &str = "/application/review";

/// Of two values with one name, the later counts.
type Posted = BTreeMap<String, String>;

#[derive(Template)]
#[template(path = "application/update.html")]
struct Update {
    app: ApplicationStatus,
    session: Session,
}

pub async fn update(session: Session) -> Shown {
    let app = session.application().await?;
    Page::new("Update", &Update { app, session })
}

/// The body is the file. The coordinator refuses one that ends early.
pub async fn upload(session: Session, body: Body) -> Result<Redirect, PageError> {
    let (chunks, received) = tokio::sync::mpsc::channel(4);
    let pass_on = async move {
        let mut body = body.into_data_stream();
        let mut data = Vec::new();
        while let Ok(Some(Ok(bytes))) = tokio::time::timeout(UPLOAD_SILENCE, body.next()).await {
            data.extend_from_slice(&bytes);
            if data.len() >= ARTIFACT_CHUNK_BYTES {
                let data = std::mem::take(&mut data);
                // A browser reads a refusal only once it has sent everything.
                let _ = chunks.send(FileChunk { data }).await;
            }
        }
        let _ = chunks.send(FileChunk { data }).await;
    };
    let mut api = session.api();
    let (staged, ()) = tokio::join!(
        api.stage_application(ReceiverStream::new(received)),
        pass_on
    );
    staged?;
    Ok(Redirect::to(REVIEW))
}

pub async fn discard(session: Session) -> Result<Redirect, PageError> {
    let request = ConfigureApplicationRequest {
        discard: true,
        ..Default::default()
    };
    session.api().configure_application(request).await?;
    Ok(Redirect::to("/"))
}

/// Keeps a draft that has failed, so that its settings can be corrected.
pub async fn continue_draft(session: Session) -> Result<Redirect, PageError> {
    let request = ConfigureApplicationRequest {
        continue_draft: true,
        ..Default::default()
    };
    session.api().configure_application(request).await?;
    Ok(Redirect::to("/application/settings"))
}

#[derive(Template)]
#[template(path = "application/licence.html")]
struct Licence {
    app: ApplicationStatus,
    session: Session,
}

pub async fn licence(session: Session) -> Shown {
    let app = session.application().await?;
    Page::new("Licence", &Licence { app, session })
}

pub async fn save_licence(
    session: Session,
    Form(mut posted): Form<Posted>,
) -> Result<Redirect, PageError> {
    let request = ConfigureApplicationRequest {
        licence: posted.remove("licence").unwrap_or_default(),
        ..Default::default()
    };
    session.api().configure_application(request).await?;
    Ok(Redirect::to(
        match session.application().await?.is_installed() {
            true => REVIEW,
            false => "/application/settings",
        },
    ))
}

struct Input {
    /// `CHART.PATH`.
    name: String,
    chart: String,
    field: Field,
    /// Null for a secret.
    value: Value,
    /// It is a secret that has a value.
    is_set: bool,
    /// Its value is a password that quorate has generated.
    is_generated: bool,
}

impl Input {
    fn text(&self) -> String {
        match self.value.is_null() && !self.field.secret {
            true => self.field.text(&self.field.suggested),
            false => self.field.text(&self.value),
        }
    }

    fn has_lines(&self) -> bool {
        matches!(self.field.kind, Kind::Paragraph | Kind::Lines | Kind::Yaml)
            || self.text().contains('\n')
    }

    /// The values and labels of a list to choose from. It always has the current value, so that saving the form does not change that.
    fn options(&self) -> Option<Vec<(String, String)>> {
        let Kind::Choice(choices) = &self.field.kind else {
            return None;
        };
        let mut all = Vec::from_iter(
            choices
                .iter()
                .map(|(value, label)| (self.field.text(value), label.clone())),
        );
        for text in [self.field.text(&self.field.default), self.text()] {
            if !all.iter().any(|option| option.0 == text) {
                all.insert(0, (text.clone(), text));
            }
        }
        Some(all)
    }
}

fn defaults_and_settings(chart: &ApplicationForm) -> [Value; 2] {
    let [defaults, mut settings] = [&chart.defaults, &chart.settings]
        .map(|text| serde_json::from_str(text).unwrap_or(json!({})));
    for path in &chart.secrets {
        form::mark_saved(&mut settings, path);
    }
    [defaults, settings]
}

/// Adds to `patch` what takes back the setting at the dotted path. Returns whether there is one.
fn take_back(defaults: &Value, settings: &Value, path: &str, patch: &mut Value) -> bool {
    let mut all = settings.as_object().into_iter().flatten();
    let Some((key, inner)) = all.rfind(|(key, _)| is_within(path, key)) else {
        return false;
    };
    let mut change = patch
        .get(key)
        .filter(|known| known.is_object())
        .cloned()
        .unwrap_or(json!({}));
    let rest = path.get(key.len() + 1..).unwrap_or_default();
    if rest.is_empty() || !inner.is_object() {
        change = defaults[key].clone();
    } else if !take_back(&defaults[key], inner, rest, &mut change) {
        return false;
    }
    patch[key] = change;
    true
}

fn inputs(app: &ApplicationStatus) -> Result<Vec<Input>, Problem> {
    let mut all = Vec::new();
    for chart in &app.forms {
        let [mut values, settings] = defaults_and_settings(chart);
        let fields = form::Form::offered(chart).map_err(|what| {
            Problem::new(Code::InvalidForm, what)
                .at(chart.chart.as_str())
                .next("ask the vendor for a corrected file")
        })?;
        form::merge(&mut values, &settings);
        for mut field in fields {
            let is_set = chart
                .secrets
                .iter()
                .any(|path| is_within(&field.name(), path));
            field.secret |= is_set;
            let value = match (field.secret, field.required && field.default.is_null()) {
                (true, _) => Value::Null,
                // The chart may have a default, but it is no answer.
                (false, true) => field.within(&settings).clone(),
                (false, false) => field.within(&values).clone(),
            };
            all.push(Input {
                name: format!("{}.{}", chart.chart, field.name()),
                chart: chart.chart.clone(),
                is_generated: chart.generated.contains(&field.name()),
                value,
                field,
                is_set,
            });
        }
    }
    Ok(all)
}

#[derive(Template)]
#[template(path = "application/settings.html")]
struct Settings {
    sections: Vec<Section<Input>>,
    app: ApplicationStatus,
    session: Session,
}

pub async fn settings(session: Session) -> Shown {
    let app = session.application().await?;
    let entry = |input: Input| Entry {
        chart: app.chart_title(&input.chart).to_owned(),
        field: input.field.clone(),
        input,
    };
    let sections = sections::arrange(inputs(&app)?.into_iter().map(entry).collect());
    Page::new(
        "Settings",
        &Settings {
            sections,
            app,
            session,
        },
    )
}

/// Each with its setting's name, its text, and whether to offer the removal of a setting that has no input.
#[derive(Template)]
#[template(path = "application/mistakes.html")]
struct Mistakes {
    all: Vec<(String, String, bool)>,
}

pub async fn save_settings(
    session: Session,
    Form(posted): Form<Posted>,
) -> Result<Response, PageError> {
    let app = session.application().await?;
    let inputs = inputs(&app)?;
    let mut request = ConfigureApplicationRequest::default();
    let mut problems = Vec::new();
    for chart in &app.forms {
        let ([defaults, settings], mut patch) = (defaults_and_settings(chart), json!({}));
        let clear = format!("clear:{}.", chart.chart);
        for path in posted.keys().filter_map(|name| name.strip_prefix(&clear)) {
            // An input is cleared alone, even inside a mapping that is withheld whole.
            if let Some(Input { field, .. }) = inputs
                .iter()
                .find(|input| input.chart == chart.chart && input.field.name() == path)
            {
                field.set(field.default.clone(), &mut patch);
            } else {
                take_back(&defaults, &settings, path, &mut patch);
            }
        }
        for input in inputs.iter().filter(|input| input.chart == chart.chart) {
            if let Some(typed) = posted.get(&input.name)
                && let Err(message) = input.field.answer(&input.value, typed, &mut patch)
            {
                problems.push(SettingProblem {
                    chart: chart.chart.clone(),
                    path: input.field.name(),
                    message: message.to_owned(),
                });
            }
        }
        request
            .settings
            .insert(chart.chart.clone(), patch.to_string());
    }
    if problems.is_empty() {
        let configured = answer(session.api().configure_application(request)).await?;
        problems = configured.problems;
    }
    if problems.is_empty() {
        return Ok(Redirect::to(REVIEW).into_response());
    }
    let place = |problem: SettingProblem| {
        let chart = problem.chart;
        let path = problem.path;
        let message = problem.message;
        let name = format!("{chart}.{path}");
        if let Some(input) = inputs.iter().find(|input| is_within(&name, &input.name)) {
            let title = name.replacen(&input.name, &input.field.title, 1);
            return (input.name.clone(), format!("{title} {message}."), false);
        }
        let stored = app
            .forms
            .iter()
            .find(|form| form.chart == chart)
            .map(defaults_and_settings);
        let removable = !inputs.iter().any(|input| is_within(&input.name, &name))
            && stored.is_some_and(|[defaults, settings]| {
                take_back(&defaults, &settings, &path, &mut json!({}))
            });
        let text = format!("The value {} {message}.", name.trim_end_matches('.'));
        (name, text, removable)
    };
    let all = problems.into_iter().map(place).collect();
    Ok((
        StatusCode::BAD_REQUEST,
        Page::new("Settings", &Mistakes { all }),
    )
        .into_response())
}
