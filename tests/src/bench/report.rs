//! The results, as a table and as JSON.

use crate::bench::seconds;
use anyhow::Result;
use serde_json::{Value, json};
use std::fmt;
use std::path::Path;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Serial,
    AtOnce,
    Quorate,
}

impl Method {
    const ALL: [Method; 3] = [Method::Serial, Method::AtOnce, Method::Quorate];

    /// All three methods, starting with the one at `first`.
    pub fn beginning_with(first: usize) -> [Method; 3] {
        [0, 1, 2].map(|at| Method::ALL[(first + at) % 3])
    }

    fn key(self) -> &'static str {
        match self {
            Method::Serial => "plain-serial",
            Method::AtOnce => "plain-at-once",
            Method::Quorate => "quorate",
        }
    }
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Method::Serial => "plain, sequential joins",
            Method::AtOnce => "plain, parallel joins",
            Method::Quorate => "quorate",
        })
    }
}

/// The measurements of forming one cluster.
#[derive(Clone, Debug)]
pub struct Figure {
    /// From the first command to the end of the last.
    pub wall: Duration,
    /// From the first command until all members vote and all nodes are Ready. Checked only after the last command.
    pub usable: Duration,
    /// The time without preflight and installation checks, which only quorate has.
    pub forming: Option<Duration>,
    /// How long a joining node was blocked by another's membership change.
    pub held_up: Option<Duration>,
    pub rejected: u64,
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:.1} s, usable after {:.1} s, {} rejected calls",
            self.wall.as_secs_f64(),
            self.usable.as_secs_f64(),
            self.rejected
        )
    }
}

pub struct Report {
    distribution: &'static str,
    version: String,
    not_comparable: &'static [&'static str],
    figures: Vec<(Method, Figure)>,
}

impl Report {
    pub fn new(
        distribution: &'static str,
        version: &str,
        not_comparable: &'static [&'static str],
    ) -> Self {
        Report {
            distribution,
            version: version.to_owned(),
            not_comparable,
            figures: Vec::new(),
        }
    }

    pub fn add(&mut self, method: Method, figure: Figure) {
        self.figures.push((method, figure));
    }

    fn of(&self, method: Method) -> impl Iterator<Item = &Figure> {
        self.figures
            .iter()
            .filter(move |(other, _)| *other == method)
            .map(|(_, figure)| figure)
    }

    /// The fastest round, because other work on the machine only adds time.
    fn best(&self, method: Method) -> Option<&Figure> {
        self.of(method).min_by_key(|figure| figure.wall)
    }

    /// Relative to the plain tools with parallel joins.
    fn ratio(&self, method: Method, part: impl Fn(&Figure) -> Duration) -> Option<f64> {
        let yardstick = part(self.best(Method::AtOnce)?).as_secs_f64();
        Some(part(self.best(method)?).as_secs_f64() / yardstick)
    }

    fn document(&self) -> Value {
        let methods: Vec<Value> = Method::ALL.map(|method| self.way_document(method)).into();
        json!({
            "benchmark": "forming three control planes",
            "distribution": self.distribution,
            "version": self.version,
            "cores": std::thread::available_parallelism().map_or(0, usize::from),
            "ways": methods,
            "not_comparable": self.not_comparable,
        })
    }

    fn way_document(&self, method: Method) -> Value {
        let figure = |figure: &Figure| {
            json!({
                "wall_s": seconds(figure.wall),
                "usable_s": seconds(figure.usable),
                "forming_s": figure.forming.map(seconds),
                "held_up_s": figure.held_up.map(seconds),
                "rejected_calls": figure.rejected,
            })
        };
        json!({
            "way": method.key(),
            "best": self.best(method).map(figure),
            "wall_ratio_to_at_once": self.ratio(method, |f| f.wall),
            "usable_ratio_to_at_once": self.ratio(method, |f| f.usable),
            "rounds": self.of(method).map(figure).collect::<Vec<_>>(),
        })
    }

    pub fn write(&self, path: &Path) -> Result<()> {
        crate::bench::write_json(path, &self.document())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "Three control planes, {} {}, best of {}:\n",
            self.distribution,
            self.version,
            self.of(Method::Quorate).count()
        )?;
        let head = ["wall", "ratio", "usable", "ratio", "held up", "rejected"];
        write!(f, "{:28}", "")?;
        for word in head {
            write!(f, "{word:>10}")?;
        }
        writeln!(f)?;
        for method in Method::ALL {
            let Some(best) = self.best(method) else {
                continue;
            };
            let ratio = |part: fn(&Figure) -> Duration| {
                self.ratio(method, part)
                    .map_or("-".to_owned(), |ratio| format!("{ratio:.2}"))
            };
            let held_up = best.held_up.map_or("-".to_owned(), |held| {
                format!("{:.1} s", held.as_secs_f64())
            });
            writeln!(
                f,
                "{method:28}{:>8.1} s{:>10}{:>8.1} s{:>10}{held_up:>10}{:>10}",
                best.wall.as_secs_f64(),
                ratio(|f| f.wall),
                best.usable.as_secs_f64(),
                ratio(|f| f.usable),
                best.rejected,
            )?;
        }
        if let Some(forming) = self.best(Method::Quorate).and_then(|best| best.forming) {
            writeln!(
                f,
                "\nquorate without preflight and installation checks: {:.1} s",
                forming.as_secs_f64()
            )?;
        }
        write!(f, "\nNot comparable:")?;
        for line in self.not_comparable {
            write!(f, "\n- {line}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figure(wall: u64, rejected: u64) -> Figure {
        let wall = Duration::from_secs(wall);
        Figure {
            wall,
            usable: wall * 2,
            forming: None,
            held_up: None,
            rejected,
        }
    }

    #[test]
    fn the_best_round_is_compared_with_parallel_joins() {
        let mut report = Report::new("etcd", "3.4", &["nothing"]);
        for (method, wall) in [
            (Method::AtOnce, 40),
            (Method::AtOnce, 20),
            (Method::Serial, 30),
            (Method::Quorate, 10),
            (Method::Quorate, 15),
        ] {
            report.add(method, figure(wall, wall));
        }
        let document = report.document();
        let quorate = &document["ways"][2];
        assert_eq!(quorate["way"], "quorate");
        assert_eq!(quorate["wall_ratio_to_at_once"], 0.5);
        assert_eq!(quorate["best"]["wall_s"], 10.0);
        assert_eq!(quorate["best"]["rejected_calls"], 10);
        assert_eq!(quorate["rounds"].as_array().map(Vec::len), Some(2));
        assert_eq!(document["ways"][0]["wall_ratio_to_at_once"], 1.5);
        let shown = report.to_string();
        assert!(
            shown.contains("- nothing") && shown.contains("0.50"),
            "{shown}"
        );
    }

    #[test]
    fn every_method_is_first_once_in_three_rounds() {
        let first = [0, 1, 2].map(|round| Method::beginning_with(round)[0]);
        assert_eq!(first, Method::ALL);
    }
}
