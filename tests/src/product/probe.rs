//! A pod on every node that serves the Service `probe`, and resolves and calls it twice a second.
//!
//! The pods log to their node's disk, so that the results can be read while the API is down. They request CPU time, which is kinder
//! than none: a BestEffort pod on a busy machine may wait so long for a core that its own delay counts as a failure.

use super::kubernetes::kubectl;
use crate::kit::BUSYBOX;
use crate::lab::Host;
use anyhow::{Context, Result};

/// An attempt that has no answer after this many seconds has failed.
pub const TIMEOUT: f64 = 2.0;

/// A lookup or a call.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Attempt {
    /// When it began, by the clock of [`now`].
    pub at: f64,
    pub ok: bool,
}

#[derive(Debug, Default, PartialEq)]
pub struct Attempts {
    pub lookups: Vec<Attempt>,
    pub calls: Vec<Attempt>,
}

pub fn deploy(host: &Host) -> Result<()> {
    let manifest = format!(
        r#"apiVersion: v1
kind: Namespace
metadata: {{name: probe, labels: {{pod-security.kubernetes.io/enforce: privileged}}}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {{name: probe}}
spec:
  selector: {{matchLabels: {{app: probe}}}}
  template:
    metadata: {{labels: {{app: probe}}}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{{name: log, hostPath: {{path: /var/log/probe, type: DirectoryOrCreate}}}}]
      containers:
        - name: probe
          image: {BUSYBOX}
          resources: {{requests: {{cpu: 100m}}}}
          volumeMounts: [{{name: log, mountPath: /log}}]
          command:
            - sh
            - -c
            - |
              echo hello >/dev/shm/index.html
              httpd -p 8080 -h /dev/shm
              attempt() {{
                kind=$1
                shift
                read at idle </proc/uptime
                timeout {TIMEOUT} "$@" >/dev/null 2>&1
                echo "$kind $at $?" >>/log/attempts
              }}
              while true; do
                attempt lookup nslookup -type=a probe.probe.svc.cluster.local &
                attempt call wget -qO- http://probe &
                usleep 500000
              done
---
apiVersion: v1
kind: Service
metadata: {{name: probe}}
spec:
  selector: {{app: probe}}
  ports: [{{port: 80, targetPort: 8080}}]
"#
    );
    host.write("/root/probe.yaml", manifest, 0o644)?;
    kubectl(host, &["apply", "-n", "probe", "-f", "/root/probe.yaml"]).map(drop)
}

pub fn remove(host: &Host) -> Result<()> {
    kubectl(host, &["delete", "-n", "probe", "daemonset/probe"]).map(drop)
}

/// The seconds since the kernel booted. All hosts and pods share the kernel, and so this clock.
pub fn now() -> Result<f64> {
    let text = std::fs::read_to_string("/proc/uptime")?;
    let seconds = text.split_whitespace().next();
    Ok(seconds.context("/proc/uptime is empty")?.parse()?)
}

/// The finished attempts of the pods on these hosts that began at `since` or later.
pub fn attempts(hosts: &[Host], since: f64) -> Result<Attempts> {
    let mut text = String::new();
    for host in hosts {
        text.push_str(&host.read_text("/var/log/probe/attempts")?);
    }
    Ok(parse(&text, since))
}

fn parse(text: &str, since: f64) -> Attempts {
    let of_kind = |kind: &str| -> Vec<Attempt> {
        let attempt = |line: &str| {
            let (at, status) = line.strip_prefix(kind)?.split_once(' ')?;
            let at = at.parse().ok()?;
            let ok = status == "0";
            Some(Attempt { at, ok })
        };
        let all = text.lines().filter_map(attempt);
        all.filter(|it| it.at >= since).collect()
    };
    Attempts {
        lookups: of_kind("lookup "),
        calls: of_kind("call "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_attempts_since_a_time() {
        let read = parse("lookup 1.00 0\nlookup 2.50 143\ncall 3.00 0\n", 2.0);
        assert_eq!(read.lookups, [Attempt { at: 2.5, ok: false }]);
        assert_eq!(read.calls, [Attempt { at: 3.0, ok: true }]);
    }
}
