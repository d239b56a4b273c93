//! How templates show states, problems, times and sizes.

use super::advice::Advice;
pub use super::advice::is_for_customer;
use askama::Template;
use askama::filters::HtmlSafe;
use quorate_planner::model::Phase;
use quorate_proto::v1::{
    ApplicationChange, ApplicationStatus, ApplicationStep, Availability, ClusterNodeStatus,
    ClusterStatus, Distribution, Finding, OperationInfo, Problem, Severity,
};
use quorate_system::clock;
use quorate_text::causes::Cause;
use quorate_text::{Tone, readiness, units};

const DAY_MS: i64 = 24 * 3600 * 1000;

/// A state is always a word and a symbol, and never only a color. `tone` is the CSS class that gives the latter two.
#[derive(Clone, Template)]
#[template(
    ext = "html",
    source = r#"<span class="state {{ tone }}">{{ word }}</span>"#
)]
pub struct State {
    pub word: String,
    pub tone: &'static str,
}

impl State {
    pub fn new(tone: &'static str, word: impl Into<String>) -> Self {
        State {
            word: word.into(),
            tone,
        }
    }
}

#[derive(Template)]
#[template(path = "note.html")]
pub struct Note {
    place: String,
    problem: Problem,
    advice: Option<Advice>,
    tone: &'static str,
}

#[derive(Template)]
#[template(
    ext = "html",
    source = r#"<time title="{{ exact }}">{{ text }}</time>"#
)]
pub struct Time {
    exact: String,
    text: String,
}

impl HtmlSafe for State {}
impl HtmlSafe for Note {}
impl HtmlSafe for Time {}

pub trait HasState {
    fn badge(&self) -> State;
}

impl HasState for str {
    fn badge(&self) -> State {
        let tone = match (self, Tone::of_state(self)) {
            ("running" | "forming" | "starting" | "stopping", _) => "busy",
            ("installing" | "updating" | "rolling back" | "restoring", _) => "busy",
            ("refused" | "interrupted", _) | (_, Tone::Bad) => "bad",
            (_, Tone::Good) => "good",
            (_, Tone::Warn) => "warn",
            (_, Tone::Plain | Tone::Dim | Tone::Strong) => "dim",
        };
        State::new(tone, self)
    }
}

pub fn phase_badge(phase: &str) -> State {
    match phase.parse() {
        Ok(Phase::Ready | Phase::Waiting | Phase::Failed | Phase::Stopped) => phase.badge(),
        Ok(_) | Err(_) => State::new("busy", phase),
    }
}

impl HasState for ClusterNodeStatus {
    fn badge(&self) -> State {
        match (self.connected, self.phase.parse()) {
            (_, Ok(Phase::Failed)) => State::new("bad", "failed"),
            (false, _) => State::new("bad", "not connected"),
            (true, Ok(Phase::Ready)) if self.ready_unknown => State::new("warn", "unknown"),
            (true, Ok(Phase::Ready)) if !self.ready => State::new("bad", "not ready"),
            (true, Ok(Phase::Ready)) if self.failing => State::new("bad", "failing"),
            (true, Ok(Phase::Ready)) if self.cordoned => State::new("warn", "cordoned"),
            (true, _) => phase_badge(&self.phase),
        }
    }
}

impl HasState for Finding {
    fn badge(&self) -> State {
        match self.severity() {
            Severity::Ok => State::new("good", "ok"),
            Severity::Warning => State::new("warn", "warning"),
            Severity::Fatal => State::new("bad", "failing"),
            Severity::Ignored => State::new("dim", "ignored"),
            Severity::Unspecified => State::new("warn", "unknown"),
        }
    }
}

impl HasState for ApplicationChange {
    fn badge(&self) -> State {
        match self.outcome.parse() {
            Ok(quorate_proto::v1::ApplicationChangeOutcome::RolledBack) => {
                State::new("bad", "rolled back")
            }
            Ok(_) | Err(_) => self.outcome.badge(),
        }
    }
}

pub trait AsNote {
    fn note(&self, tone: &'static str) -> Note;
}

impl AsNote for Problem {
    fn note(&self, tone: &'static str) -> Note {
        Note {
            place: self.r#where.clone(),
            problem: self.clone(),
            advice: Advice::of(self, None),
            tone,
        }
    }
}

impl AsNote for Cause {
    fn note(&self, tone: &'static str) -> Note {
        Note {
            advice: Advice::of(&self.problem, self.repairable.as_deref()),
            ..self.problem.note(tone)
        }
    }
}

impl AsNote for str {
    fn note(&self, tone: &'static str) -> Note {
        Problem::unlisted("", self).note(tone)
    }
}

/// For milliseconds since 1970.
pub trait AsTime {
    fn relative(&self) -> Time;
    fn exact(&self) -> String;
}

impl AsTime for i64 {
    fn relative(&self) -> Time {
        let now = clock::unix_ms();
        let text = match self.saturating_sub(now) / DAY_MS {
            days @ 10.. => format!("in {days} days"),
            _ => units::relative(now, *self),
        };
        Time {
            exact: self.exact(),
            text,
        }
    }

    fn exact(&self) -> String {
        clock::rfc3339(*self)
    }
}

pub trait AsSize {
    fn size(&self) -> String;
}

impl AsSize for u64 {
    fn size(&self) -> String {
        units::bytes(*self)
    }
}

/// The time from `start_ms` until `end_ms`, or until now if that is 0.
pub fn took(start_ms: i64, end_ms: i64) -> String {
    units::took(start_ms, end_ms, clock::unix_ms())
}

pub trait OperationView {
    fn took(&self) -> String;
}

impl OperationView for ApplicationStep {
    fn took(&self) -> String {
        took(self.started_unix_ms, self.finished_unix_ms)
    }
}

pub trait Titled {
    fn title(&self) -> String;
}

impl Titled for OperationInfo {
    fn title(&self) -> String {
        quorate_text::actions::title(&self.kind)
    }
}

impl OperationView for OperationInfo {
    fn took(&self) -> String {
        took(self.started_unix_ms, self.finished_unix_ms)
    }
}

/// The API calls a control plane a member.
pub fn roles(roles: &str, distribution: Distribution) -> String {
    let member = if distribution == Distribution::Etcd {
        "etcd"
    } else {
        "control-plane"
    };
    roles.replace("member", member).replace(',', ", ")
}

pub trait ClusterView {
    fn readiness(&self) -> String;
    fn address(&self) -> String;
    fn is_kubernetes(&self) -> bool;
    /// Nothing can be said of a cluster that is stopped, or whose members are unknown.
    fn known_availability(&self) -> Option<&Availability>;
    fn survives(&self) -> State;
}

impl ClusterView for ClusterStatus {
    fn readiness(&self) -> String {
        readiness::of(self)
    }

    fn address(&self) -> String {
        self.endpoint
            .as_ref()
            .map(quorate_spec::address::host_port)
            .unwrap_or_default()
    }

    fn is_kubernetes(&self) -> bool {
        self.distribution() != Distribution::Etcd
    }

    fn known_availability(&self) -> Option<&Availability> {
        self.availability
            .as_ref()
            .filter(|_| self.shutdown_unix == 0 && self.etcd.as_ref().is_some_and(|it| it.known))
    }

    fn survives(&self) -> State {
        match self.known_availability() {
            Some(it) if !it.down.is_empty() => {
                State::new("bad", format!("no failure: {} down", it.down.join(", ")))
            }
            Some(it) if it.tolerates > 0 && it.losses.iter().any(|it| !it.machine.is_empty()) => {
                State::new(
                    "warn",
                    "the loss of a machine, but the coordinator may be lost with it",
                )
            }
            Some(it) if it.tolerates > 1 => {
                State::new("good", format!("the loss of any {} machines", it.tolerates))
            }
            Some(it) if it.tolerates == 1 => State::new("good", "the loss of any machine"),
            Some(it) if it.tolerates_at_most == 0 => State::new("warn", "no failure"),
            Some(_) | None => State::new("warn", "unknown"),
        }
    }
}

pub trait ApplicationView {
    /// In an `<img>`, not even an SVG runs a script or loads anything.
    fn picture(&self) -> &str;
    fn web_link(&self) -> Option<&str>;
    fn is_installed(&self) -> bool;
    fn takes_licence(&self) -> bool;
    fn has_passwords(&self) -> bool;
    fn details_of(&self, change: &ApplicationChange) -> Vec<String>;
    fn chart_title<'a>(&'a self, release: &'a str) -> &'a str;
}

impl ApplicationView for ApplicationStatus {
    fn picture(&self) -> &str {
        Some(self.icon.as_str())
            .filter(|icon| icon.starts_with("data:image/"))
            .unwrap_or("/icon.svg")
    }

    fn web_link(&self) -> Option<&str> {
        Some(self.link.as_str())
            .filter(|link| link.starts_with("http://") || link.starts_with("https://"))
    }

    fn is_installed(&self) -> bool {
        !self.version.is_empty()
    }

    fn chart_title<'a>(&'a self, release: &'a str) -> &'a str {
        self.chart_names
            .get(release)
            .map_or(release, String::as_str)
    }

    fn has_passwords(&self) -> bool {
        self.forms.iter().any(|form| !form.generated.is_empty())
    }

    fn details_of(&self, change: &ApplicationChange) -> Vec<String> {
        quorate_text::history::details(change, &self.chart_names)
    }

    fn takes_licence(&self) -> bool {
        self.needs_licence
            || self.licence.is_some()
            || self.forms.iter().any(|form| !form.licence_path.is_empty())
    }
}

pub trait Expiring {
    fn expiry_date(&self) -> String;
}

impl Expiring for quorate_proto::v1::HttpsStatus {
    fn expiry_date(&self) -> String {
        let time = quorate_text::units::rfc3339(quorate_text::units::ms(self.expires_unix));
        time.split('T').next().unwrap_or_default().to_owned()
    }
}
