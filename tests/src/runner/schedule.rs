//! Divides the tests over machines, and runs those of one machine side by side, each in a process of its own.

use super::fingerprint::{self, Fingerprints};
use super::results;
use super::select::Selection;
use super::test::Test;
use crate::lab::Layout;
use crate::product::packages::packages;
use anyhow::{Context, Result};
use std::cmp::Reverse;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::str::FromStr;
use std::time::{Duration, Instant};

/// The first part spends these minutes on the checks that need no hosts.
const OTHER_CHECKS: usize = 12;
const POLL: Duration = Duration::from_millis(200);

/// One of several parts of about equal length.
#[derive(Clone, Copy)]
pub(super) struct Part {
    number: usize,
    of: usize,
}

impl FromStr for Part {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let part = text.split_once('/').and_then(|(number, of)| {
            Some(Part {
                number: number.parse::<u8>().ok()?.into(),
                of: of.parse::<u8>().ok()?.into(),
            })
        });
        let part = part.filter(|part| (1..=part.of).contains(&part.number));
        part.ok_or("give the part and the number of parts, such as 2/4")
    }
}

impl Part {
    /// The longest test goes to the shortest part first. Every machine divides the whole catalog alike, whatever it then skips.
    pub fn tests(self, catalog: &[Test]) -> Vec<&Test> {
        let cost = |test: &Test| test.minutes * test.labs;
        let mut longest_first = Vec::from_iter(catalog);
        longest_first.sort_by_key(|test| Reverse(cost(test)));
        let mut sums = vec![0; self.of];
        sums[0] = OTHER_CHECKS * Layout::LABS;
        let mut own = Vec::new();
        for test in longest_first {
            let shortest = (0..self.of).min_by_key(|part| sums[*part]).unwrap_or(0);
            sums[shortest] += cost(test);
            if shortest + 1 == self.number {
                own.push(test.path);
            }
        }
        let is_own = |test: &&Test| own.contains(&test.path);
        catalog.iter().filter(is_own).collect()
    }
}

struct Running<'a> {
    test: &'a Test,
    process: Child,
    output: PathBuf,
    began: Instant,
}

/// Starts each test, in the catalog's order, as soon as it fits beside the running ones, and prints its output when it ends.
/// Returns the names of those whose processes have failed.
pub(super) fn run_all(selections: &[Selection<'_>]) -> Result<Vec<&'static str>> {
    let fingerprints = Fingerprints::new(packages()?)?;
    let mut waiting = Vec::new();
    for selection in selections {
        waiting.push((selection, fingerprints.of_each_step(selection.test)?));
    }
    let mut running: Vec<Running<'_>> = Vec::new();
    let mut failed = Vec::new();
    while !waiting.is_empty() || !running.is_empty() {
        let free = Layout::LABS - running.iter().map(|job| job.test.labs).sum::<usize>();
        if let Some(next) = waiting.iter().position(|(next, _)| next.test.labs <= free) {
            let (selection, fingerprints) = waiting.remove(next);
            running.push(start(selection, &fingerprints)?);
            continue;
        }
        std::thread::sleep(POLL);
        for mut job in std::mem::take(&mut running) {
            match job.process.try_wait()? {
                Some(status) => {
                    print_output(&job)?;
                    failed.extend((!status.success()).then(|| job.test.name()));
                }
                None => running.push(job),
            }
        }
    }
    Ok(failed)
}

fn start<'a>(selection: &Selection<'a>, fingerprints: &[String]) -> Result<Running<'a>> {
    let test = selection.test;
    let folder = results::folder().join("output");
    fs::create_dir_all(&folder)?;
    let output = folder.join(test.name().replace("::", "-"));
    println!(
        "starting {}; its output is in {}",
        test.name(),
        output.display()
    );
    let file = File::create(&output)?;
    // This path names the running program even after a build has replaced its file.
    let mut command = Command::new("/proc/self/exe");
    command.args(["step", "--replay"]).args(selection.names());
    command.env(Layout::LABS_TAKEN, test.labs.to_string());
    command.env(fingerprint::AT_START, fingerprints.join(" "));
    command.stdin(Stdio::null());
    command.stdout(file.try_clone()?).stderr(file);
    Ok(Running {
        test,
        process: command.spawn().context("cannot start a test")?,
        output,
        began: Instant::now(),
    })
}

fn print_output(job: &Running<'_>) -> Result<()> {
    let minutes = job.began.elapsed().as_secs_f64() / 60.0;
    print!("{}", String::from_utf8_lossy(&fs::read(&job.output)?));
    println!("{} took {minutes:.1} minutes\n", job.test.name());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog;

    fn long() -> Result<()> {
        Ok(())
    }

    fn short() -> Result<()> {
        Ok(())
    }

    fn light() -> Result<()> {
        Ok(())
    }

    #[test]
    fn each_test_is_in_one_part_and_the_parts_are_balanced() {
        let catalog = catalog![Ci, 9, 1, light; Full, 30, 3, long; Full, 15, 3, short;];
        let minutes = |part: &str| {
            let tests = part.parse::<Part>().unwrap().tests(&catalog);
            Vec::from_iter(tests.iter().map(|test| test.minutes))
        };
        assert_eq!(minutes("1/1"), [9, 30, 15]);
        assert_eq!(minutes("1/2"), [9, 15]);
        assert_eq!(minutes("2/2"), [30]);
    }

    #[test]
    fn a_part_that_does_not_exist_is_refused() {
        for text in ["0/2", "3/2", "2", "a/b", "1/0"] {
            assert!(text.parse::<Part>().is_err(), "{text}");
        }
    }
}
