//! Finds in the kubelet's journal why it has exited.

use crate::host::logs;
use crate::kubeadm::kubelet::UNIT;
use crate::kubernetes::health::{QUOTED_LINES, quote};

/// Enough for the start of another run after the one that failed. With `--v=1`, each run lists 150 flags.
const JOURNAL_LINES: usize = 600;
const EXITED: &str = "kubelet.service: Main process exited";
/// What systemd logs before the next run.
const RESTARTS: [&str; 3] = [
    "kubelet.service: Scheduled restart",
    "Starting ",
    "Started ",
];
/// Lines of systemd, and notices of deprecated flags.
const NOISE: [&str; 6] = [
    "kubelet.service: ",
    "Starting ",
    "Started ",
    "Stopped ",
    "Stopping ",
    "Flag --",
];
/// What the kubelet says of a setting that it rejects.
const REJECTIONS: [&str; 6] = [
    "kubelet flag",
    "unknown flag",
    "kubelet config",
    "invalid configuration",
    "feature gate",
    "feature-gate",
];

pub async fn cause() -> String {
    quote(&fatal_lines(logs::unit_tail(UNIT, JOURNAL_LINES).await))
}

pub fn advice(cause: &str, node: &str) -> String {
    let correction = match REJECTIONS.iter().any(|it| cause.contains(it)) {
        true => "correct the setting in the cluster file, or in /etc/default/kubelet on the node",
        false => "correct this on the node",
    };
    format!(
        "{correction}, then apply the cluster file again; for the whole log: quorate logs {node} kubelet"
    )
}

/// The last error of the last run that ended, with the lines that continue it. Without one, all of the kubelet's own lines.
fn fatal_lines(mut lines: Vec<String>) -> Vec<String> {
    // The journal may have the exit before the run's last lines, so only the restarts separate the runs.
    if let Some(exit) = lines.iter().rposition(|it| it.starts_with(EXITED)) {
        let restarts = |line: &String| RESTARTS.iter().any(|it| line.starts_with(it));
        if let Some(next) = lines[exit..].iter().position(restarts) {
            lines.truncate(exit + next);
        }
        if let Some(previous) = lines[..exit].iter().rposition(|it| it.starts_with(EXITED)) {
            let start = lines[previous..exit].iter().position(restarts);
            lines.drain(..previous + start.unwrap_or(0));
        }
    }
    lines.retain(|line| !NOISE.iter().any(|start| line.starts_with(start)));
    let is_fatal = |line: &String| {
        matches!(level(line), Some(b'E' | b'F'))
            || ["Error:", "panic:", "fatal error:"]
                .iter()
                .any(|it| line.starts_with(it))
    };
    if let Some(at) = lines.iter().rposition(is_fatal) {
        lines.drain(..at);
        lines.retain(|it| !matches!(level(it), Some(b'I' | b'W')));
        lines.truncate(QUOTED_LINES);
    }
    if lines.is_empty() {
        lines.push("the kubelet's journal is empty".to_owned());
    }
    lines
}

/// The letter that starts a line of klog, as in `E0102 15:04:05`.
fn level(line: &str) -> Option<u8> {
    let (level, date) = line.as_bytes().get(..5)?.split_first()?;
    date.iter().all(u8::is_ascii_digit).then_some(*level)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fatal_line_comes_first_and_decides_the_advice() {
        let info = "I0102 15:04:05.1 7 server.go:530] \"Kubelet version\"\n".repeat(7);
        let harmless =
            "E0102 15:04:05.2 7 log.go:32] \"RuntimeConfig from runtime service failed\"\n";
        for (fatal, is_setting) in [
            (
                "E0102 15:04:06.0 7 run.go:72] \"command failed\" err=\"failed to run Kubelet: running with swap on is not supported\"",
                false,
            ),
            (
                "E0102 15:04:06.0 7 run.go:72] \"command failed\" err=\"failed to parse kubelet flag: unknown flag: --nope\"",
                true,
            ),
            (
                "E0102 15:04:06.0 7 run.go:72] \"command failed\" err=<\n\tfailed to validate kubelet configuration\n >",
                true,
            ),
            ("panic: no cpuset\ngoroutine 1 [running]:", false),
        ] {
            let exited = format!("{EXITED}, code=exited");
            let started = "Started kubelet.service";
            for end in [
                format!("{fatal}\n{info}{exited}"),
                format!("{exited}\n{info}{fatal}"),
            ] {
                let journal = format!(
                    "{exited}\nError: earlier\n{started}\n{info}{harmless}{end}\n{started}\n{info}{harmless}"
                );
                let lines = fatal_lines(journal.lines().map(str::to_owned).collect());
                assert_eq!(lines.join("\n"), fatal);
            }
            assert_eq!(
                advice(fatal, "n1").starts_with("correct the setting"),
                is_setting,
                "{fatal}"
            );
        }
    }
}
