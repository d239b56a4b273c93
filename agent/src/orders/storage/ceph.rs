//! Checks through Rook's toolbox that Ceph is healthy, and that a host's monitors and OSDs can be stopped.

use super::{describe_exit, unhealthy};
use crate::host::tool::Output;
use crate::json::array;
use quorate_proto::v1::{Code, Problem};
use serde_json::Value;

pub const TOOLBOX: &str = "deployment/rook-ceph-tools";
/// Ceph's exit code for an unknown host, which therefore has no OSDs.
const UNKNOWN_HOST: i32 = 2;

/// An empty `node` means that all nodes will stop, which requires every placement group to be active and clean.
pub async fn run_check(
    node: &str,
    toolbox: impl AsyncFn(&[&str]) -> Result<Output, Problem>,
) -> Result<(), Problem> {
    let status = parse_output(toolbox(&["ceph", "status", "--format", "json"]).await?)?;
    health_blocker(&status, node.is_empty()).map_or(Ok(()), |why| Err(unhealthy(&why)))?;
    if node.is_empty() {
        return Ok(());
    }
    let hosts = parse_output(toolbox(&["ceph", "node", "ls", "mon", "--format", "json"]).await?)?;
    may_stop(node, "mon", &monitors(&hosts, node), &toolbox).await?;
    // Rook replaces the dots in host names.
    let host = node.replace('.', "-");
    let tree = toolbox(&["ceph", "osd", "ls-tree", &host, "--format", "json"]).await?;
    if tree.code == UNKNOWN_HOST {
        return Ok(());
    }
    may_stop(node, "osd", &osds(&parse_output(tree)?), &toolbox).await
}

async fn may_stop(
    node: &str,
    kind: &str,
    daemons: &[String],
    toolbox: &impl AsyncFn(&[&str]) -> Result<Output, Problem>,
) -> Result<(), Problem> {
    if daemons.is_empty() {
        return Ok(());
    }
    let mut words = vec!["ceph", kind, "ok-to-stop"];
    words.extend(daemons.iter().map(String::as_str));
    let verdict = toolbox(&words).await?;
    match verdict.success() {
        true => Ok(()),
        false => Err(unhealthy(&format!(
            "Ceph cannot tolerate stopping {node}: {}",
            describe_exit(&verdict)
        ))),
    }
}

/// Parses a command's JSON output. A failed command or invalid JSON is an error.
fn parse_output(output: Output) -> Result<Value, Problem> {
    let parsed = serde_json::from_str(&output.stdout).ok();
    parsed.filter(|_| output.success()).ok_or_else(|| {
        Problem::new(
            Code::StorageSilent,
            format!("Ceph is not responding: {}", describe_exit(&output)),
        )
        .at(TOOLBOX)
        .because("Rook's toolbox is not running, or the monitors have no quorum")
        .next("kubectl exec deployment/rook-ceph-tools -- ceph status, in its namespace")
    })
}

fn health_blocker(status: &Value, all: bool) -> Option<String> {
    let health = status["health"]["status"].as_str().unwrap_or("unknown");
    let checks = status["health"]["checks"].as_object();
    let names: Vec<&str> = checks
        .into_iter()
        .flat_map(|it| it.keys().map(String::as_str))
        .collect();
    let words = format!("Ceph reports {health}: {}", names.join(", "));
    match health {
        "HEALTH_OK" => None,
        // A warning may be harmless, such as one about old clients. The per-daemon checks or the placement groups decide.
        "HEALTH_WARN" if !all || all_pgs_clean(status) => None,
        _ => Some(words),
    }
}

/// Every placement group is active and clean.
fn all_pgs_clean(status: &Value) -> bool {
    let map = &status["pgmap"];
    let of = |state: &Value| {
        let name = state["state_name"].as_str().unwrap_or_default();
        let clean =
            name.split('+').any(|it| it == "active") && name.split('+').any(|it| it == "clean");
        state["count"]
            .as_u64()
            .filter(|_| clean)
            .unwrap_or_default()
    };
    let mut states = array(&map["pgs_by_state"]).iter();
    let clean = states.try_fold(0_u64, |sum, state| sum.checked_add(of(state)));
    clean.is_some() && map["num_pgs"].as_u64() == clean
}

/// A monitor reports its node's name under Rook, and its host's short name elsewhere.
fn monitors(hosts: &Value, node: &str) -> Vec<String> {
    let there = hosts
        .get(node)
        .or_else(|| hosts.get(node.split_once('.')?.0));
    let names = there.and_then(Value::as_array).into_iter().flatten();
    names.filter_map(Value::as_str).map(str::to_owned).collect()
}

fn osds(tree: &Value) -> Vec<String> {
    let ids = array(tree).iter();
    ids.filter_map(Value::as_u64)
        .map(|it| it.to_string())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::cell::RefCell;

    fn status(health: &str, clean: u64) -> Value {
        json!({
            "health": {"status": health, "checks": {"OSD_DOWN": {}}},
            "pgmap": {"num_pgs": 33, "pgs_by_state": [
                {"state_name": "active+clean", "count": clean},
                {"state_name": "active+undersized+degraded", "count": 33 - clean},
            ]},
        })
    }

    #[test]
    fn health_status_decides_whether_nodes_may_stop() {
        for (health, clean, one, all) in [
            ("HEALTH_OK", 33, true, true),
            ("HEALTH_WARN", 33, true, true),
            ("HEALTH_WARN", 20, true, false),
            ("HEALTH_ERR", 33, false, false),
            ("HEALTH_NEW", 33, false, false),
        ] {
            let status = status(health, clean);
            let may_stop = [false, true].map(|all| health_blocker(&status, all).is_none());
            assert_eq!(may_stop, [one, all], "{health} {clean}");
        }
        assert!(
            health_blocker(&Value::Null, false).is_some(),
            "an empty status is not healthy"
        );
        assert!(!all_pgs_clean(&Value::Null));
    }

    fn output(code: i32, stdout: &str) -> Output {
        Output::fake(code, stdout)
    }

    /// Monitor c is down, which Ceph reports only as a warning.
    #[tokio::test]
    async fn the_monitors_keep_their_quorum() {
        let toolbox = async |words: &[&str]| {
            Ok(match words {
                ["ceph", "status", ..] => output(0, &status("HEALTH_WARN", 33).to_string()),
                ["ceph", "node", ..] => output(0, r#"{"n1":["a"],"n2.example":["b"],"n3":["c"]}"#),
                ["ceph", "mon", "ok-to-stop", "c"] => output(0, ""),
                ["ceph", "mon", ..] => output(16, "not enough monitors would be available"),
                _ => output(UNKNOWN_HOST, ""),
            })
        };
        for (node, may) in [
            ("n1", false),
            ("n1.example", false),
            ("n2.example", false),
            ("n3", true),
            ("n4", true),
        ] {
            assert_eq!(run_check(node, toolbox).await.is_ok(), may, "{node}");
        }
    }

    #[tokio::test]
    async fn a_hosts_osds_are_checked_with_ok_to_stop() {
        let well = status("HEALTH_OK", 33).to_string();
        for (tree, stop, expected) in [
            (output(0, "[0,3]"), output(0, ""), Ok(())),
            (
                output(0, "[0,3]"),
                output(16, "unsafe"),
                Err("storage-unhealthy"),
            ),
            (output(0, "[]"), output(1, "not asked"), Ok(())),
            (output(2, ""), output(1, "not asked"), Ok(())),
            (output(1, "no quorum"), output(0, ""), Err("storage-silent")),
        ] {
            let calls = RefCell::new(Vec::new());
            let toolbox = async |words: &[&str]| {
                calls.borrow_mut().push(words.join(" "));
                Ok(match words {
                    ["ceph", "status", ..] => output(0, &well),
                    ["ceph", "node", ..] => output(0, r#"{"n1":["a"]}"#),
                    ["ceph", "osd", "ls-tree", ..] => tree.clone(),
                    _ => stop.clone(),
                })
            };
            let answer = run_check("n3.example", toolbox).await.map_err(|it| it.code);
            assert_eq!(answer, expected.map_err(str::to_owned), "{tree:?}");
            let calls = calls.into_inner();
            assert_eq!(calls[2], "ceph osd ls-tree n3-example --format json");
            if tree.stdout == "[0,3]" {
                assert_eq!(calls[3], "ceph osd ok-to-stop 0 3");
            }
        }
    }
}
