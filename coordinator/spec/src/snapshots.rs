//! The `snapshots` section: how often etcd snapshots are taken, and how many are kept.

use super::FieldError;
use super::duration::{DAY, HOUR, MINUTE, seconds_in};
use super::file;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// More frequent snapshots cost the members more than they can save. Rarer ones give no protection.
const EVERY: RangeInclusive<u32> = 10 * MINUTE..=30 * DAY;
/// Each snapshot can be as large as the database, up to 8 GiB.
const KEEP: RangeInclusive<u32> = 1..=100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshots {
    /// `None` takes snapshots only on request.
    pub every_seconds: Option<u32>,
    /// The number of snapshots per node that stores them.
    pub keep: u32,
}

impl Default for Snapshots {
    /// Keeps two days of snapshots on each of two members.
    fn default() -> Self {
        Snapshots {
            every_seconds: Some(6 * HOUR),
            keep: 8,
        }
    }
}

pub fn resolve(section: &file::Snapshots) -> Result<Snapshots, FieldError> {
    let mut snapshots = Snapshots::default();
    match section.every.as_deref() {
        None => {}
        Some("never") => snapshots.every_seconds = None,
        Some(text) => {
            let expected = "from 10m to 30d (such as 30m, 6h or 1d) or `never`";
            snapshots.every_seconds = Some(seconds_in("snapshots.every", text, EVERY, expected)?);
        }
    }
    if let Some(keep) = section.keep {
        if !KEEP.contains(&keep) {
            let wrong = format!("{keep} is not a number from 1 to 100");
            return Err(("snapshots.keep", wrong));
        }
        snapshots.keep = keep;
    }
    Ok(snapshots)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_numbers() {
        let every = |text: &str| {
            let section = file::Snapshots {
                every: Some(text.to_owned()),
                keep: None,
            };
            resolve(&section).ok().map(|found| found.every_seconds)
        };
        for (text, expected) in [
            ("10m", Some(Some(600))),
            ("6h", Some(Some(21_600))),
            ("30d", Some(Some(2_592_000))),
            ("never", Some(None)),
            ("9m", None),
            ("31d", None),
            ("0h", None),
            ("600s", Some(Some(600))),
            ("6", None),
            ("h", None),
            ("", None),
            ("-6h", None),
            ("6h30m", Some(Some(23_400))),
            ("0010m", Some(Some(600))),
            ("2592000s", Some(Some(2_592_000))),
            ("10M", None),
            ("6\u{e4}", None),
            ("99999999999d", None),
            ("4294967295d", None),
        ] {
            assert_eq!(every(text), expected, "{text:?}");
        }
        let keep = |keep| {
            resolve(&file::Snapshots {
                every: None,
                keep: Some(keep),
            })
            .is_ok()
        };
        assert!(keep(1) && keep(100) && !keep(0) && !keep(101));
        assert_eq!(
            resolve(&file::Snapshots::default()),
            Ok(Snapshots::default())
        );
    }
}
