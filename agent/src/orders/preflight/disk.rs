//! Checks disk latency for etcd, and free space.

use crate::containerd::host_config;
use crate::findings::ok;
use crate::host::files::nearest_existing;
use crate::paths::Paths;
use nix::sys::statvfs::statvfs;
use quorate_proto::v1::{CheckName, Code, Finding, Problem};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The size of a typical etcd log entry.
const WRITE_BYTES: usize = 2048;
const WRITES: usize = 100;
/// Limits the measurement on a slow disk, where fewer writes are enough.
const MEASUREMENT_LIMIT: Duration = Duration::from_secs(5);
/// etcd recommends a 99th percentile below `SLOW`. Above `TOO_SLOW`, its heartbeats begin to fail.
const SLOW: Duration = Duration::from_millis(10);
const TOO_SLOW: Duration = Duration::from_millis(100);
const GIB: u64 = 1024 * 1024 * 1024;
/// The kubelet removes images and evicts pods below this share of free space.
const EVICTION_PERCENT: u64 = 15;

/// What the disk will store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskPurpose {
    Images,
    Etcd,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Latency {
    pub p99: Duration,
    pub writes: usize,
}

pub async fn check_latency(folder: PathBuf) -> Finding {
    let location = folder.display().to_string();
    let measured = tokio::task::spawn_blocking(move || measure(&folder)).await;
    match measured {
        Ok(Ok(latency)) => evaluate_latency(latency, &location),
        Ok(Err(error)) => unmeasured(&location, error.to_string()),
        Err(error) => unmeasured(&location, error.to_string()),
    }
}

/// Writes to an unnamed file, so that nothing is left behind even after a crash.
fn measure(folder: &Path) -> io::Result<Latency> {
    let mut file = tempfile::tempfile_in(folder)?;
    let entry = [0x5a; WRITE_BYTES];
    let mut samples = Vec::with_capacity(WRITES);
    let begin = Instant::now();
    while samples.len() < WRITES && begin.elapsed() < MEASUREMENT_LIMIT {
        let start = Instant::now();
        file.write_all(&entry)?;
        file.sync_data()?;
        samples.push(start.elapsed());
    }
    Ok(Latency {
        p99: p99(&mut samples),
        writes: samples.len(),
    })
}

fn p99(samples: &mut [Duration]) -> Duration {
    samples.sort_unstable();
    let rank = (samples.len() * 99).div_ceil(100);
    samples
        .get(rank.saturating_sub(1))
        .copied()
        .unwrap_or_default()
}

const LATENCY: CheckName = CheckName::EtcdDiskLatency;

fn unmeasured(location: &str, reason: String) -> Finding {
    Problem::new(
        Code::DiskUnmeasured,
        format!("cannot measure the disk's latency: {reason}"),
    )
    .at(location)
    .because("the disk is full or not writable")
    .next("try to write a file in that directory, and check `dmesg`")
    .warning(LATENCY)
}

fn evaluate_latency(latency: Latency, location: &str) -> Finding {
    let milliseconds = latency.p99.as_secs_f64() * 1000.0;
    let seen = format!(
        "fdatasync takes {milliseconds:.1} ms at the 99th percentile of {} writes",
        latency.writes
    );
    if latency.p99 <= SLOW {
        return ok(LATENCY, seen);
    }
    let problem = Problem::new(Code::SlowDisk, seen)
        .at(location)
        .because(format!(
            "etcd needs at most {} ms; a slow or busy disk causes leader elections",
            SLOW.as_millis()
        ))
        .next("move etcd's data to a faster, dedicated disk");
    problem.fatal_if(latency.p99 > TOO_SLOW, LATENCY)
}

/// The free and the total bytes of the file system that holds an existing directory.
pub fn space(folder: &Path) -> Result<(u64, u64), Problem> {
    let stat = statvfs(folder).map_err(|error| {
        let what = format!("cannot read the free space: {error}");
        Problem::new(Code::DiskUnknown, what).at(folder.display().to_string())
    })?;
    let bytes = |blocks: u64| blocks.saturating_mul(stat.fragment_size());
    Ok((bytes(stat.blocks_available()), bytes(stat.blocks())))
}

pub fn check_image_space(paths: &Paths) -> Finding {
    let root = host_config::current(paths).root();
    check_space(paths.at(&root), DiskPurpose::Images)
}

pub fn check_space(folder: PathBuf, holds: DiskPurpose) -> Finding {
    let folder = nearest_existing(folder);
    match space(&folder) {
        Ok((free, size)) => evaluate_space(holds, &folder.display().to_string(), free, size),
        Err(problem) => problem
            .because("the file system is damaged, or its server is unreachable")
            .next("check `df` and `dmesg` on the node")
            .warning(SPACE),
    }
}

const SPACE: CheckName = CheckName::DiskSpace;

fn evaluate_space(holds: DiskPurpose, location: &str, free: u64, size: u64) -> Finding {
    // The minimum holds the unpacked control plane images plus a copy during import, or a database and its snapshots.
    let (minimum_gib, recommended_gib, recommended_percent) = match holds {
        DiskPurpose::Images => (2, 10, EVICTION_PERCENT),
        DiskPurpose::Etcd => (1, 4, 0),
    };
    let percent = free.saturating_mul(100).checked_div(size).unwrap_or(0);
    let tenths = free.saturating_mul(10) / GIB;
    let seen = format!(
        "{}.{} GiB free at {location}, {percent} %",
        tenths / 10,
        tenths % 10
    );
    if free >= recommended_gib * GIB && percent >= recommended_percent {
        return ok(SPACE, seen);
    }
    let consequence = match holds {
        DiskPurpose::Images => format!(
            "images and logs need {recommended_gib} GiB; below {EVICTION_PERCENT} % the kubelet removes images and evicts pods"
        ),
        DiskPurpose::Etcd => {
            format!("etcd stops on a full disk; {recommended_gib} GiB leave time to act")
        }
    };
    let problem = Problem::new(Code::LittleSpace, seen)
        .at(location)
        .because(consequence)
        .next("free space or enlarge the disk");
    problem.fatal_if(free < minimum_gib * GIB, SPACE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};

    #[test]
    fn latency_has_two_limits_and_shows_the_number() {
        for (micros, expected) in [
            (80, Good),
            (10_000, Good),
            (10_001, Warning),
            (100_000, Warning),
            (100_001, Fatal),
        ] {
            let latency = Latency {
                p99: Duration::from_micros(micros),
                writes: 100,
            };
            let finding = evaluate_latency(latency, "/var/lib/etcd");
            assert_eq!(finding.severity(), expected, "{micros}");
            let what = finding.problem.expect("problem").what;
            assert!(
                what.contains(&format!("{:.1} ms", micros as f64 / 1000.0)),
                "{what}"
            );
        }
    }

    #[test]
    fn p99_is_one_of_the_samples() {
        let mut hundred: Vec<Duration> = (1..=100).rev().map(Duration::from_millis).collect();
        assert_eq!(p99(&mut hundred), Duration::from_millis(99));
        assert_eq!(
            p99(&mut [Duration::from_millis(3)]),
            Duration::from_millis(3)
        );
        assert_eq!(p99(&mut []), Duration::ZERO);
    }

    #[tokio::test]
    async fn a_real_disk_is_measured_and_left_clean() {
        let folder = tempfile::tempdir().expect("folder");
        let measured = measure(folder.path()).expect("measured");
        assert!(measured.writes > 0 && measured.p99 > Duration::ZERO);
        assert_eq!(std::fs::read_dir(folder.path()).expect("folder").count(), 0);
        let absent = folder.path().join("a/b");
        assert_eq!(nearest_existing(absent.clone()), folder.path());
        assert_eq!(check_latency(absent).await.severity(), Warning);
    }

    #[test]
    fn space_is_judged_by_amount_and_share() {
        for (holds, free, size, expected) in [
            (DiskPurpose::Images, 50 * GIB, 100 * GIB, Good),
            (DiskPurpose::Images, 11 * GIB, 100 * GIB, Warning),
            (DiskPurpose::Images, 5 * GIB, 20 * GIB, Warning),
            (DiskPurpose::Images, GIB, 20 * GIB, Fatal),
            (DiskPurpose::Images, 0, 0, Fatal),
            (DiskPurpose::Etcd, 5 * GIB, 100 * GIB, Good),
            (DiskPurpose::Etcd, 3 * GIB, 100 * GIB, Warning),
            (DiskPurpose::Etcd, GIB - 1, 2 * GIB, Fatal),
        ] {
            let finding = evaluate_space(holds, "/", free, size);
            assert_eq!(finding.severity(), expected, "{holds:?} {free} of {size}");
        }
        let shown = evaluate_space(DiskPurpose::Images, "/", 33 * GIB + GIB / 2, 100 * GIB);
        assert_eq!(
            shown.problem.expect("problem").what,
            "33.5 GiB free at /, 33 %"
        );
    }
}
