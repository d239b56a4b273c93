//! Checks that the systemd units that this node's markers require are running.

use super::Roles;
use crate::findings::{fatal, ok, warning};
use crate::host::service;
use quorate_proto::v1::{CheckName, Code, Distribution, Finding, Markers, Problem, RepairKind};

/// A unit's state as reported by systemd.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Unit {
    active: String,
    sub: String,
    result: String,
    restarts: u32,
    enabled: bool,
}

/// `voter`: whether etcd's member list has this node as a voter, regardless of the markers.
pub async fn check(distribution: Distribution, markers: &Markers, voter: bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    for name in expected(distribution, markers, voter) {
        findings.push(match read(name).await {
            Ok(unit) => evaluate(name, &unit),
            Err(problem) => fatal(CheckName::Service.of(name), problem),
        });
    }
    findings
}

/// A kubelet is configured when the node joins, not when it is installed.
fn expected(distribution: Distribution, markers: &Markers, voter: bool) -> Vec<&'static str> {
    let roles = Roles::of(distribution, markers, voter);
    let joined = roles.containers || !markers.prepared.is_empty();
    let mut units = Vec::new();
    match distribution {
        Distribution::Kubeadm if joined => units.extend(["containerd", "kubelet"]),
        Distribution::Etcd if roles.etcd => units.push("etcd"),
        Distribution::Kubeadm | Distribution::Etcd | Distribution::Unspecified => {}
    }
    if roles.load_balancer {
        units.push("haproxy");
    }
    units
}

async fn read(name: &str) -> Result<Unit, Problem> {
    let unit = match name {
        "etcd" => crate::etcd::standalone::unit::name().to_owned(),
        _ => format!("{name}.service"),
    };
    let restarts = service::property(&unit, "NRestarts").await?;
    Ok(Unit {
        active: service::active_state(&unit).await?,
        sub: service::property(&unit, "SubState").await?,
        result: service::property(&unit, "Result").await?,
        restarts: restarts.parse().unwrap_or(0),
        enabled: service::is_enabled(&unit).await?,
    })
}

fn evaluate(name: &str, unit: &Unit) -> Finding {
    let check = CheckName::Service.of(name);
    let problem = |what: String| Problem::new(Code::Service, what).at(format!("{name}.service"));
    if unit.active != "active" {
        let what = format!("{name} is {} ({})", unit.active, unit.sub);
        return match unit.result.as_str() {
            "success" | "" => fatal(check, problem(what).because("it was stopped"))
                .with_repair(RepairKind::StartServices),
            // Starting it again would not remove the cause.
            result => {
                let cause = format!("it failed with {result} after {} restarts", unit.restarts);
                problem(what)
                    .because(cause)
                    .next(format!("quorate logs NODE {name}"))
                    .fatal(check)
            }
        };
    }
    if !unit.enabled {
        let what =
            format!("{name} is running but not enabled, so it will not start after a reboot");
        return warning(check, problem(what).because("the unit was disabled"))
            .with_repair(RepairKind::StartServices);
    }
    match unit.restarts {
        0 => ok(check, "running"),
        restarts => ok(
            check,
            format!("running, after {restarts} restarts by systemd"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::{assert_explained, marked};
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};

    #[test]
    fn markers_determine_the_expected_units() {
        use Distribution::{Etcd, Kubeadm, Unspecified};
        let [installed, first, worker] = ["install", "init", "worker"].map(|step| marked(&[step]));
        let both = marked(&["finished", "load_balancer"]);
        type Row<'a> = (Distribution, &'a Markers, &'a [&'a str]);
        let table: [Row; 7] = [
            (Kubeadm, &installed, &[]),
            (Kubeadm, &first, &["containerd", "kubelet"]),
            (Kubeadm, &worker, &["containerd", "kubelet"]),
            (Kubeadm, &both, &["containerd", "kubelet", "haproxy"]),
            (Etcd, &installed, &[]),
            (Etcd, &both, &["etcd", "haproxy"]),
            (Unspecified, &both, &["haproxy"]),
        ];
        for (distribution, markers, units) in table {
            let seen = expected(distribution, markers, false);
            assert_eq!(seen, units, "{distribution:?}");
        }
        let voter = expected(Etcd, &installed, true);
        assert_eq!(voter, ["etcd"], "a voter whose join is unfinished");
    }

    #[test]
    fn a_unit_must_be_active_and_enabled() {
        let unit = |active: &str, enabled| Unit {
            active: active.into(),
            result: "exit-code".into(),
            enabled,
            ..Unit::default()
        };
        for (unit, expected) in [
            (unit("active", true), Good),
            (unit("active", false), Warning),
            (unit("activating", true), Fatal),
            (unit("failed", true), Fatal),
            (unit("inactive", true), Fatal),
        ] {
            let finding = evaluate("kubelet", &unit);
            assert_eq!(finding.severity(), expected, "{unit:?}");
            let problem = finding.problem.expect("problem");
            if expected != Good {
                assert_explained(&problem);
            }
        }
        let failed = evaluate("kubelet", &unit("failed", true));
        let cause = failed.problem.expect("problem").cause;
        assert!(cause.contains("exit-code"), "{cause}");
    }
}
