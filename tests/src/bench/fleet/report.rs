//! The results, as a table and as JSON.

use super::figures::Figure;
use super::samples::Latency;
use anyhow::Result;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Quorate,
    Etcd,
    Nats,
}

impl Subject {
    const ALL: [Subject; 3] = [Subject::Quorate, Subject::Etcd, Subject::Nats];
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Subject::Quorate => "quorate",
            Subject::Etcd => "etcd",
            Subject::Nats => "nats",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Measured {
    One(f64),
    Times(Latency),
}

impl Measured {
    /// The value that is compared with a peer's. Times are in milliseconds.
    fn decisive(self) -> f64 {
        match self {
            Measured::One(value) => value,
            Measured::Times(latency) => ms(latency.p99),
        }
    }

    fn document(self) -> Value {
        match self {
            Measured::One(value) => json!(rounded(value)),
            Measured::Times(it) => json!({
                "p50": rounded(ms(it.p50)),
                "p99": rounded(ms(it.p99)),
                "max": rounded(ms(it.max)),
                "count": it.count,
            }),
        }
    }
}

impl fmt::Display for Measured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&match self {
            Measured::One(value) => short(*value),
            Measured::Times(it) => {
                let [p50, p99, max] = [it.p50, it.p99, it.max].map(|time| short(ms(time)));
                format!("{p50} / {p99} / {max}")
            }
        })
    }
}

struct Line {
    figure: &'static Figure,
    /// The number of agents that were connected, or that joined.
    agents: usize,
    measured: BTreeMap<Subject, Measured>,
}

pub struct Report {
    out: PathBuf,
    versions: BTreeMap<Subject, String>,
    lines: Vec<Line>,
}

impl Report {
    pub fn new(out: PathBuf) -> Self {
        Report {
            out,
            versions: BTreeMap::new(),
            lines: Vec::new(),
        }
    }

    pub fn version(&mut self, subject: Subject, version: String) {
        self.versions.insert(subject, version);
    }

    /// Prints and writes the figure immediately, so that a later error does not lose it.
    pub fn add(
        &mut self,
        figure: &'static Figure,
        agents: usize,
        subject: Subject,
        measured: Measured,
    ) -> Result<()> {
        let (what, unit) = (figure.what, figure.unit);
        println!("{subject} with {agents} agents: {what}: {measured} {unit}");
        self.line(figure, agents).measured.insert(subject, measured);
        self.write()
    }

    /// Finds or inserts the line. A figure's lines are sorted by fleet size.
    fn line(&mut self, figure: &'static Figure, agents: usize) -> &mut Line {
        let of_it = |line: &Line| line.figure.key == figure.key && line.agents >= agents;
        let at = self.lines.iter().position(of_it);
        let at = at.unwrap_or(self.lines.len());
        if self.lines.get(at).is_none_or(|it| it.agents != agents) {
            let line = Line {
                figure,
                agents,
                measured: BTreeMap::new(),
            };
            self.lines.insert(at, line);
        }
        &mut self.lines[at]
    }

    pub fn one(
        &mut self,
        figure: &'static Figure,
        agents: usize,
        subject: Subject,
        value: f64,
    ) -> Result<()> {
        self.add(figure, agents, subject, Measured::One(value))
    }

    /// Adds nothing if there are no samples.
    pub fn times(
        &mut self,
        figure: &'static Figure,
        agents: usize,
        subject: Subject,
        samples: Vec<std::time::Duration>,
    ) -> Result<()> {
        match Latency::of(samples) {
            Some(latency) => self.add(figure, agents, subject, Measured::Times(latency)),
            None => Ok(()),
        }
    }

    fn write(&self) -> Result<()> {
        crate::bench::write_json(&self.out, &self.document())
    }

    fn document(&self) -> Value {
        let versions = self.versions.iter();
        let versions: BTreeMap<String, &String> = versions
            .map(|(subject, it)| (subject.to_string(), it))
            .collect();
        json!({
            "benchmark": "a fleet of agents",
            "cores": std::thread::available_parallelism().map_or(0, usize::from),
            "versions": versions,
            "figures": self.lines.iter().map(Line::document).collect::<Vec<_>>(),
        })
    }
}

impl Line {
    fn of(&self, subject: Subject) -> Option<Measured> {
        self.measured.get(&subject).copied()
    }

    /// quorate's value divided by the peer's.
    fn ratio(&self, subject: Subject) -> Option<f64> {
        Some(self.of(Subject::Quorate)?.decisive() / self.of(subject)?.decisive())
    }

    fn document(&self) -> Value {
        let measured: BTreeMap<String, Value> = self
            .measured
            .iter()
            .map(|(subject, it)| (subject.to_string(), it.document()))
            .collect();
        json!({
            "figure": self.figure.key,
            "what": self.figure.what,
            "unit": self.figure.unit,
            "agents": self.agents,
            "measured": measured,
            "ratio_to_etcd": self.ratio(Subject::Etcd).map(rounded),
            "ratio_to_nats": self.ratio(Subject::Nats).map(rounded),
        })
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "Times are p50 / p99 / max. Ratios are quorate's value over the peer's, using p99 for times. NATS updates are not durable.\n"
        )?;
        write!(f, "{:<58}{:>7}", "", "agents")?;
        for subject in Subject::ALL {
            write!(f, "{subject:>22}")?;
        }
        writeln!(f, "{:>9}{:>9}", "to etcd", "to nats")?;
        for line in &self.lines {
            let what = format!("{}, {}", line.figure.what, line.figure.unit);
            write!(f, "{what:<58}{:>7}", line.agents)?;
            for subject in Subject::ALL {
                let measured = line.of(subject).map_or("-".to_owned(), |it| it.to_string());
                write!(f, "{measured:>22}")?;
            }
            for subject in [Subject::Etcd, Subject::Nats] {
                let ratio = line.ratio(subject).map_or("-".to_owned(), short);
                write!(f, "{ratio:>9}")?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

fn ms(time: std::time::Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

fn rounded(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}

/// Runs agree on at most three digits.
fn short(value: f64) -> String {
    match value.abs() {
        small if small < 10.0 => format!("{value:.2}"),
        middle if middle < 100.0 => format!("{value:.1}"),
        _ => format!("{value:.0}"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::figures;
    use super::*;

    #[test]
    fn ratios_are_to_the_measured_peers() {
        let folder = tempfile::tempdir().unwrap();
        let mut report = Report::new(folder.path().join("fleet.json"));
        for (subject, value) in [(Subject::Quorate, 30.0), (Subject::Etcd, 100.0)] {
            report.one(&figures::MEMORY, 10, subject, value).unwrap();
        }
        let text = std::fs::read_to_string(folder.path().join("fleet.json")).unwrap();
        let document: Value = serde_json::from_str(&text).unwrap();
        let line = &document["figures"][0];
        assert_eq!(line["ratio_to_etcd"], 0.3);
        assert_eq!(line["measured"]["etcd"], 100.0);
        assert_eq!(line["ratio_to_nats"], Value::Null);
    }

    #[test]
    fn the_largest_fleet_comes_last() {
        let folder = tempfile::tempdir().unwrap();
        let mut report = Report::new(folder.path().join("fleet.json"));
        for (agents, memory) in [(100, 10.0), (10, 900.0)] {
            let figure = &figures::MEMORY;
            report
                .one(figure, agents, Subject::Quorate, memory)
                .unwrap();
        }
        report
            .one(&figures::ORDER, 10, Subject::Quorate, 1.0)
            .unwrap();
        let agents: Vec<usize> = report.lines.iter().map(|line| line.agents).collect();
        assert_eq!(agents, [10, 100, 10]);
    }

    #[test]
    fn latencies_are_shown_as_percentiles() {
        let folder = tempfile::tempdir().unwrap();
        let mut report = Report::new(folder.path().join("fleet.json"));
        let mut samples = vec![std::time::Duration::from_millis(1); 200];
        samples[0] *= 50;
        report
            .times(&figures::ORDER, 10, Subject::Quorate, samples)
            .unwrap();
        let shown = report.to_string();
        assert!(shown.contains("1.00 / 1.00 / 50.0"), "{shown}");
    }
}
