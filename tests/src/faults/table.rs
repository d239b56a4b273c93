//! The results of the fault matrix.

use super::case::Case;
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Row {
    pub fault: String,
    pub operation: String,
    pub step: String,
    /// The node that received the order.
    pub subject: String,
    /// The cluster's state when the operation started.
    pub began_from: String,
    /// From the fault until the operation succeeded and the cluster was healthy. None if that never happened.
    pub seconds: Option<f64>,
    pub invariants: String,
    /// Acknowledged writes: during the operation, since the cluster was formed, and how many of those were lost.
    pub written_during: usize,
    pub written: usize,
    pub lost: Option<usize>,
    pub note: String,
    pub good: bool,
}

impl Row {
    pub fn failed(case: &Case, began_from: String, error: &anyhow::Error) -> Self {
        let first = format!("{error:#}");
        let first = first.lines().next().unwrap_or_default();
        Row {
            fault: case.fault.name(),
            operation: case.operation.name().to_owned(),
            step: case.moment.to_string(),
            subject: String::new(),
            began_from,
            seconds: None,
            invariants: "not checked".to_owned(),
            written_during: 0,
            written: 0,
            lost: None,
            note: first.chars().take(300).collect(),
            good: false,
        }
    }

    fn is_of(&self, case: &Case) -> bool {
        self.fault == case.fault.name()
            && self.operation == case.operation.name()
            && self.step == case.moment.to_string()
    }

    /// The columns of the printed table.
    fn cells(&self) -> [String; 7] {
        let seconds = match self.seconds {
            Some(took) => format!("{took:.1}"),
            None => "never".to_owned(),
        };
        let writes = match self.lost {
            Some(lost) => format!(
                "{} during, {} in all, {lost} lost",
                self.written_during, self.written
            ),
            None => "not checked".to_owned(),
        };
        [
            self.fault.clone(),
            format!("{}: {} ({})", self.operation, self.step, self.subject),
            self.began_from.clone(),
            seconds,
            self.invariants.clone(),
            writes,
            self.note.clone(),
        ]
    }
}

const HEADS: [&str; 7] = [
    "fault",
    "operation: step (subject)",
    "began from",
    "seconds",
    "invariants",
    "acknowledged writes",
    "note",
];
const WIDTHS: [usize; 7] = [34, 42, 24, 7, 18, 34, 0];

pub struct Table {
    out: PathBuf,
    rows: Vec<Row>,
}

#[derive(Serialize, Deserialize)]
struct Document {
    survived: bool,
    rows: Vec<Row>,
}

impl Table {
    /// Creates a table or, with `resume`, loads the existing one.
    pub fn open(out: &Path, resume: bool) -> Result<Self> {
        fs::create_dir_all(out).with_context(|| format!("cannot create {}", out.display()))?;
        let path = out.join("table.json");
        let mut rows = Vec::new();
        if resume && path.exists() {
            let text = fs::read_to_string(&path)?;
            let read: Document = serde_json::from_str(&text)
                .with_context(|| format!("not a table of faults: {}", path.display()))?;
            rows = read.rows;
        }
        Ok(Table {
            out: out.to_owned(),
            rows,
        })
    }

    /// Prints and saves the row immediately, so that an interrupted run keeps its results.
    pub fn push(&mut self, row: Row) -> Result<()> {
        println!("{row}");
        let same = |other: &Row| {
            (&other.fault, &other.operation, &other.step) == (&row.fault, &row.operation, &row.step)
        };
        self.rows.retain(|other| !same(other));
        self.rows.push(row);
        let document = Document {
            survived: self.survived(),
            rows: self.rows.clone(),
        };
        let json = serde_json::to_string_pretty(&document)? + "\n";
        fs::write(self.out.join("table.json"), json)?;
        Ok(fs::write(self.out.join("table.md"), self.markdown())?)
    }

    /// Saves the diagnostics of a failed case.
    pub fn keep(&self, case: &Case, printed: &str) -> Result<()> {
        let name = format!("failed {case}.log")
            .replace(':', "")
            .replace(' ', "-");
        let path = self.out.join(name);
        println!("details are in {}", path.display());
        Ok(fs::write(path, printed)?)
    }

    pub fn is_survived(&self, case: &Case) -> bool {
        self.rows.iter().any(|row| row.good && row.is_of(case))
    }

    pub fn survived(&self) -> bool {
        self.rows.iter().all(|row| row.good)
    }

    fn markdown(&self) -> String {
        let line = |cells: &[String]| format!("| {} |\n", cells.join(" | "));
        let mut text = line(&HEADS.map(str::to_owned));
        text.push_str(&line(&HEADS.map(|_| "---".to_owned())));
        for row in &self.rows {
            text.push_str(&line(&row.cells().map(|cell| cell.replace('|', "/"))));
        }
        text
    }
}

fn padded<T: AsRef<str>>(f: &mut fmt::Formatter<'_>, cells: &[T; 7]) -> fmt::Result {
    for (cell, width) in cells.iter().zip(WIDTHS) {
        write!(f, "{:<width$} ", cell.as_ref())?;
    }
    Ok(())
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        padded(f, &self.cells())
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        padded(f, &HEADS)?;
        writeln!(f)?;
        for row in &self.rows {
            writeln!(f, "{row}")?;
        }
        let good = self.rows.iter().filter(|row| row.good).count();
        write!(f, "{good} of {} cases passed", self.rows.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::{case::Moment, inject::Fault, operation::Operation};

    fn row(good: bool) -> Row {
        let case = Case::new(Fault::AgentKilled, Operation::Join, Moment::Write(3));
        Row {
            good,
            ..Row::failed(&case, String::new(), &anyhow::anyhow!("no | way"))
        }
    }

    #[test]
    fn a_resumed_run_keeps_passed_rows_and_replaces_failed_ones() {
        let folder = tempfile::tempdir().unwrap();
        let case = Case::new(Fault::AgentKilled, Operation::Join, Moment::Write(3));
        let mut table = Table::open(folder.path(), false).unwrap();
        table.push(row(false)).unwrap();
        assert!(!table.survived() && !table.is_survived(&case));

        let mut table = Table::open(folder.path(), true).unwrap();
        assert!(!table.survived());
        table.push(row(true)).unwrap();
        let again = Table::open(folder.path(), true).unwrap();
        assert_eq!(again.rows, [row(true)]);
        assert!(again.survived() && again.is_survived(&case));
        assert!(!again.is_survived(&Case {
            moment: Moment::Write(4),
            ..case
        }));
        let markdown = fs::read_to_string(folder.path().join("table.md")).unwrap();
        assert!(markdown.contains("no / way"), "{markdown}");

        assert!(Table::open(folder.path(), false).unwrap().rows.is_empty());
    }
}
