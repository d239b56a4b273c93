//! Checks the firewall rules for incoming and forwarded packets. To other nodes, a rule that rejects looks like a closed port.

use crate::findings::ok;
use crate::host::tool::Tool;
use quorate_proto::v1::{CheckName, Code, Finding, Problem, Severity};
use serde_json::Value;
use std::time::Duration;

/// Enough to list thousands of rules on a busy machine.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the ruleset from nft, or `None` if nft is unavailable.
async fn rules() -> Option<Value> {
    let list = Tool::new("nft").args(["--json", "list", "ruleset"]);
    let listed = list.timeout(LIST_TIMEOUT).ok().await.ok()?;
    serde_json::from_str(&listed.stdout).ok()
}

/// The chains of the input hook that deny packets by default. `None` if no program can read the rules.
pub async fn denying_input() -> Option<Vec<String>> {
    denying("input", "INPUT").await
}

async fn denying(hook: &str, iptables_chain: &str) -> Option<Vec<String>> {
    let chains = rules().await.map(|rules| default_deny_chains(&rules, hook));
    if chains.as_ref().is_some_and(|it| !it.is_empty()) {
        return chains;
    }
    // nft may be missing, and does not show the rules of iptables-legacy.
    let list = Tool::new("iptables").args(["-S", iptables_chain]);
    let Ok(listed) = list.timeout(LIST_TIMEOUT).ok().await else {
        return chains;
    };
    let policy = format!("-P {iptables_chain} DROP");
    let denies = listed.stdout.lines().any(|line| line == policy);
    // iptables does not show the tables that others have made.
    denies.then(|| vec![policy]).or(chains)
}

pub fn evaluate(default_deny_chains: Option<Vec<String>>) -> Finding {
    const NAME: CheckName = CheckName::PacketFilter;
    let Some(default_deny_chains) = default_deny_chains else {
        let problem = Problem::new(
            Code::Untried,
            "unknown: the firewall's rules cannot be read",
        )
        .because("nft is not installed yet, or has failed");
        return Finding::new(NAME, Severity::Ignored, Some(problem));
    };
    if default_deny_chains.is_empty() {
        return ok(NAME, "incoming packets are accepted by default");
    }
    let chains = default_deny_chains.join(", ");
    Problem::new(
        Code::PacketFilter,
        format!("these input chains deny packets by default: {chains}"),
    )
    .at("nft list ruleset")
    .because("packets that no rule accepts are dropped or rejected, including those from the cluster's nodes and pods")
    .next("make sure that the rules accept traffic from the other nodes and the pod network")
    .warning(NAME)
}

/// What may keep this host from forwarding its pods' packets. Some pod networks add rules that accept them, so it is no fault in itself.
pub async fn forwarding_obstacle() -> Option<String> {
    let chains = denying("forward", "FORWARD").await;
    let chains = chains.filter(|it| !it.is_empty())?.join(", ");
    Some(format!(
        "the firewall denies forwarded packets by default, as Docker's and ufw's do ({chains})"
    ))
}

/// Returns the chains of this hook that drop or reject packets by default.
fn default_deny_chains(rules: &Value, hook: &str) -> Vec<String> {
    let items = || rules["nftables"].as_array().into_iter().flatten();
    let chains = items()
        .map(|item| &item["chain"])
        .filter(|chain| chain["hook"] == hook);
    let denies = |chain: &&Value| {
        let of_chain = |rule: &&Value| {
            let same = |field: &str, name: &str| rule[field] == chain[name];
            same("family", "family") && same("table", "table") && same("chain", "name")
        };
        let mut rules = items().map(|item| &item["rule"]).filter(of_chain);
        chain["policy"] == "drop" || rules.any(denies_all)
    };
    let name = |chain: &Value| {
        let part = |field: &str| chain[field].as_str().unwrap_or_default().to_owned();
        [part("family"), part("table"), part("name")].join(" ")
    };
    chains.filter(denies).map(name).collect()
}

/// Whether the rule drops or rejects unconditionally.
fn denies_all(rule: &Value) -> bool {
    let names = rule["expr"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_object);
    let names: Vec<&str> = names.flat_map(|it| it.keys()).map(String::as_str).collect();
    let denies = |name: &&str| ["drop", "reject"].contains(name);
    let plain = |name: &&str| denies(name) || ["counter", "log"].contains(name);
    names.iter().any(denies) && names.iter().all(plain)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity::{Ok as Good, Warning};
    use serde_json::json;

    fn chain(hook: &str, policy: &str) -> Value {
        json!({"chain": {"family": "inet", "table": "filter", "name": "in", "hook": hook, "policy": policy}})
    }

    fn rule(table: &str, expr: Value) -> Value {
        json!({"rule": {"family": "inet", "table": table, "chain": "in", "expr": expr}})
    }

    #[test]
    fn only_default_deny_input_chains_are_reported() {
        let accepting = || chain("input", "accept");
        let ssh = json!([{"match": {"right": 22}}, {"accept": null}]);
        let one = json!([{"match": {"right": "10.0.0.66"}}, {"drop": null}]);
        let rest = json!([{"counter": {"packets": 0}}, {"reject": {"type": "icmpx"}}]);
        for (items, expected) in [
            (vec![], Good),
            (vec![accepting(), rule("filter", ssh.clone())], Good),
            (vec![accepting(), rule("filter", one)], Good),
            (vec![chain("forward", "drop")], Good),
            (vec![chain("input", "drop"), rule("filter", ssh)], Warning),
            (vec![accepting(), rule("filter", rest.clone())], Warning),
            (vec![accepting(), rule("other", rest)], Good),
        ] {
            let rules = json!({"nftables": items});
            let chains = default_deny_chains(&rules, "input");
            assert_eq!(evaluate(Some(chains)).severity(), expected, "{rules}");
        }
        assert_eq!(evaluate(None).severity(), Severity::Ignored);
    }
}
