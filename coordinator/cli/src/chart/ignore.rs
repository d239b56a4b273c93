//! The rules of a chart's `.helmignore`, as Helm 3 and 4 apply them. They only look like those of Git.

use super::pattern::{Malformed, Pattern};
use quorate_proto::v1::{Code, Problem};
use quorate_text::input;
use std::path::{Path, PathBuf};

pub const FILE: &str = ".helmignore";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    File,
    Directory,
}

pub struct Rules {
    file: PathBuf,
    rules: Vec<Rule>,
}

struct Rule {
    line: usize,
    pattern: Pattern,
    subject: Subject,
    /// Written with a trailing `/`.
    only_directories: bool,
    /// Written with a leading `!`. It ignores all that it does not match, and brings nothing back.
    is_negated: bool,
}

/// What a pattern is compared with.
enum Subject {
    /// The whole path below the chart's directory.
    Path,
    /// The last part of the path.
    Name,
}

impl Rules {
    /// Only the file in the chart's own directory counts, also for the subcharts.
    pub fn read(chart: &Path) -> Result<Self, Problem> {
        let file = chart.join(FILE);
        let mut bytes = Vec::new();
        if file.is_file() {
            bytes = std::fs::read(&file).map_err(|error| {
                let what = format!("cannot read {}: {error}", file.display());
                Problem::new(Code::FileUnreadable, what)
            })?;
        }
        let text = input::decode_lossy(&bytes);
        let mut rules = Vec::new();
        for (line, written) in (1..).zip(text.lines().map(str::trim)) {
            if written.is_empty() || written.starts_with('#') {
                continue;
            }
            let rule = Rule::parse(line, written).map_err(|cause| {
                invalid(&file, line, &format!("{written:?} is not a valid pattern"))
                    .because(cause.to_string())
                    .next("correct or remove the line")
            })?;
            rules.push(rule);
        }
        Ok(Rules { file, rules })
    }

    /// `path` is relative to the chart's directory. An ignored directory is ignored with all that it holds.
    pub fn ignores(&self, path: &str, kind: Kind) -> bool {
        let is_hidden_template = path.starts_with("templates/.");
        is_hidden_template || self.rules.iter().any(|rule| rule.ignores(path, kind))
    }

    /// Fails if a rule ignores this file.
    pub fn require(&self, name: &str) -> Result<(), Problem> {
        let mut rules = self.rules.iter();
        let Some(rule) = rules.find(|rule| rule.ignores(name, Kind::File)) else {
            return Ok(());
        };
        let cause = match rule.is_negated {
            true => "in Helm, a pattern after ! ignores all that it does not match",
            false => "every chart needs that file",
        };
        let what = format!("the pattern ignores {name}");
        Err(invalid(&self.file, rule.line, &what)
            .because(cause)
            .next("list only the files to leave out"))
    }
}

fn invalid(file: &Path, line: usize, what: &str) -> Problem {
    let what = format!("{}, line {line}: {what}", file.display());
    Problem::new(Code::FileInvalid, what)
}

impl Rule {
    fn parse(line: usize, written: &str) -> Result<Self, Malformed> {
        let glob = written.strip_prefix('!').unwrap_or(written);
        let glob = glob.strip_suffix('/').unwrap_or(glob);
        let subject = match glob.contains('/') {
            true => Subject::Path,
            false => Subject::Name,
        };
        Ok(Rule {
            line,
            pattern: Pattern::parse(glob.strip_prefix('/').unwrap_or(glob))?,
            subject,
            only_directories: written.ends_with('/'),
            is_negated: written.starts_with('!'),
        })
    }

    fn ignores(&self, path: &str, kind: Kind) -> bool {
        let subject = match self.subject {
            Subject::Path => path,
            Subject::Name => path.rsplit('/').next().unwrap_or(path),
        };
        let has_kind = kind == Kind::Directory || !self.only_directories;
        let matches = has_kind && self.pattern.matches(subject);
        matches != self.is_negated
    }
}
