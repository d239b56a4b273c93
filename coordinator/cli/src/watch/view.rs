//! Displays operation events as live rows on a terminal, as plain lines, or as JSON.

use super::activity_lines::ActivityLines;
use super::changes::{Changes, without_numbers};
use super::lines::Lines;
use super::rows::{ROWS, Row, State, rows};
use super::summary::SummaryLines;
use crate::args::ProgressMode;
use crate::failure::Outcome;
use crate::output;
use crate::render::operations::{duration_of, is_finished};
use crate::streams::Streams;
use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle};
use quorate_planner::model::Phase;
use quorate_planner::progress::Reason;
use quorate_proto::problem::WARNING;
use quorate_proto::v1::OperationEvent;
use quorate_system::clock;
use quorate_text::units::rfc3339;
use quorate_text::{clean, one_line};
use std::collections::BTreeSet;
use std::time::Duration;

/// The redraw interval of the spinners.
const TICK: Duration = Duration::from_millis(120);
/// The number of distinct warnings to show without `--verbose`.
const WARNINGS: usize = 20;

pub struct View<'a> {
    streams: &'a Streams,
    changes: Changes,
    mode: Mode,
    events: u64,
    warnings: Warnings,
    /// Leaves out the plain line of a node whose step has failed.
    pub hides_failures: bool,
}

/// The agents' warnings that have been shown. Machines are often alike, so each is shown for its first node only.
#[derive(Default)]
struct Warnings(BTreeSet<String>);

impl Warnings {
    fn is_new(&mut self, line: &str) -> bool {
        line.starts_with(WARNING) && self.0.len() < WARNINGS && self.0.insert(without_numbers(line))
    }
}

enum Mode {
    Live(Live),
    Plain(SummaryLines, Lines, ActivityLines),
    Json,
    /// Prints only connection notes.
    Silent,
}

impl<'a> View<'a> {
    pub fn new(streams: &'a Streams, mode: ProgressMode) -> Self {
        let mode = match mode {
            ProgressMode::Auto if streams.live && !streams.quiet => Mode::Live(Live::new()),
            ProgressMode::Auto | ProgressMode::Plain => Mode::Plain(
                SummaryLines::default(),
                Lines::default(),
                ActivityLines::default(),
            ),
            ProgressMode::Json => Mode::Json,
        };
        View::of(streams, mode)
    }

    /// A view for waiting on another user's operation, or on one whose progress the caller shows.
    pub fn silent(streams: &'a Streams) -> Self {
        View::of(streams, Mode::Silent)
    }

    fn of(streams: &'a Streams, mode: Mode) -> Self {
        View {
            streams,
            changes: Changes::default(),
            mode,
            events: 0,
            warnings: Warnings::default(),
            hides_failures: false,
        }
    }

    /// The number of events shown so far.
    pub fn events(&self) -> u64 {
        self.events
    }

    pub fn show(&mut self, event: &OperationEvent) -> Outcome<()> {
        self.events += 1;
        let now = clock::unix_ms();
        let mut changed = self.changes.take(event, now);
        changed.retain(|node| {
            !self.hides_failures || !matches!(node.phase.parse(), Ok(Phase::Failed))
        });
        let shows_line = match self.streams.verbose {
            true => !event.line.is_empty(),
            false => self.warnings.is_new(&event.line),
        };
        let operation = event.operation.as_ref();
        let last = operation.is_some_and(is_finished);
        match &mut self.mode {
            Mode::Live(live) => {
                if shows_line {
                    live.note(&log_line(event));
                }
                live.head(event);
                let mut rows = rows(self.changes.nodes(), &self.streams.err_style());
                rows.retain(|row| !(last && row.reason == Some(Reason::NextReport)));
                live.draw(&rows);
            }
            Mode::Plain(plain, lines, activities) => {
                let nodes = self.changes.nodes();
                let lines = match nodes.len() > ROWS {
                    true => plain.lines(nodes, last, now),
                    false => lines.of(operation.map_or("", |it| &it.cluster), &changed, last),
                };
                let activities = activities.due(self.changes.nodes(), now);
                for line in lines.into_iter().chain(activities) {
                    self.streams.note(format!("{}  {line}", rfc3339(now)));
                }
                if shows_line {
                    self.streams
                        .note(format!("{}  {}", rfc3339(now), log_line(event)));
                }
            }
            Mode::Json => output::json_line(self.streams, event)?,
            Mode::Silent => {}
        }
        Ok(())
    }

    /// Prints a note about the watch itself.
    pub fn note(&self, text: &str) {
        match &self.mode {
            Mode::Live(live) => live.note(text),
            Mode::Plain(..) | Mode::Json | Mode::Silent => self.streams.note(text),
        }
    }
}

fn log_line(event: &OperationEvent) -> String {
    format!("{}: {}", clean(&event.line_node), one_line(&event.line))
}

/// The rows of [`rows`] under a headline.
struct Live {
    all: MultiProgress,
    head: ProgressBar,
    titled: bool,
    bars: Vec<(ProgressBar, Option<State>)>,
}

impl Live {
    fn new() -> Self {
        let all = MultiProgress::with_draw_target(ProgressDrawTarget::stderr());
        let head = all.add(ProgressBar::new_spinner());
        head.set_style(bar_style("{msg}"));
        head.enable_steady_tick(TICK);
        Live {
            all,
            head,
            titled: false,
            bars: Vec::new(),
        }
    }

    /// Sets the headline, whose timer keeps running between events.
    fn head(&mut self, event: &OperationEvent) {
        let Some(operation) = event.operation.as_ref().filter(|_| !self.titled) else {
            return;
        };
        self.titled = true;
        let title = format!("{} {}", clean(&operation.kind), clean(&operation.cluster));
        let operation = operation.clone();
        let since = move |_: &ProgressState, out: &mut dyn std::fmt::Write| {
            // The timer is optional, so a write error is ignored.
            let _ = write!(out, "{}", duration_of(&operation, clock::unix_ms()));
        };
        let bar_style = bar_style("{msg}, {since}").with_key("since", since);
        self.head.set_style(bar_style);
        self.head.set_message(title);
    }

    fn draw(&mut self, rows: &[Row]) {
        while self.bars.len() < rows.len() {
            let bar = self.all.add(ProgressBar::new_spinner());
            bar.enable_steady_tick(TICK);
            self.bars.push((bar, None));
        }
        for (bar, _) in self.bars.drain(rows.len()..) {
            bar.finish_and_clear();
            self.all.remove(&bar);
        }
        for (row, (bar, drawn)) in rows.iter().zip(&mut self.bars) {
            if *drawn != Some(row.state) {
                bar.set_style(bar_style(template(row.state)));
                *drawn = Some(row.state);
            }
            bar.set_message(row.text.clone());
        }
    }

    fn note(&self, text: &str) {
        // A write error cannot be reported anywhere.
        let _ = self.all.println(text);
    }
}

impl Drop for Live {
    /// The last state stays on the screen.
    fn drop(&mut self) {
        self.head.finish_and_clear();
        for (bar, state) in &self.bars {
            if *state == Some(State::Working) {
                bar.set_style(bar_style(template(State::Waiting)));
            }
            bar.abandon();
        }
    }
}

fn template(state: State) -> &'static str {
    match state {
        State::Failed => "× {wide_msg}",
        State::Working => "{spinner} {wide_msg}",
        State::Waiting => "  {wide_msg}",
        State::Ready => "✓ {wide_msg}",
    }
}

fn bar_style(template: &str) -> ProgressStyle {
    // The templates are constants, and a test checks that they parse.
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_spinner())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_parse() {
        for state in [State::Failed, State::Working, State::Waiting, State::Ready] {
            assert!(ProgressStyle::with_template(template(state)).is_ok());
        }
    }

    #[test]
    fn each_warning_is_shown_once() {
        let mut warnings = Warnings::default();
        let lines = [
            "fetching 2 artifacts",
            "warning: Mem: 1800 MiB are few",
            "warning: Mem: 1790 MiB are few",
            "warning: Resolver: no name server",
        ];
        let drawn = lines.map(|line| warnings.is_new(line));
        assert_eq!(drawn, [false, true, false, true]);
    }

    #[test]
    fn live_rows_follow_the_states() {
        let mut live = Live::new();
        let row = |state| Row {
            state,
            reason: None,
            text: "x".into(),
        };
        live.draw(&[row(State::Working), row(State::Waiting)]);
        live.draw(&[row(State::Ready), row(State::Waiting)]);
        let states: Vec<_> = live.bars.iter().map(|(_, state)| *state).collect();
        assert_eq!(states, [Some(State::Ready), Some(State::Waiting)]);
    }
}
