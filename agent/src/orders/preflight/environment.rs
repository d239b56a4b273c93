//! Checks for firewalls, proxies that would intercept cluster traffic, and name servers that pods cannot use.

pub mod packet_filter;
mod resolver;

use super::role::Role;
use crate::context::Context;
use crate::findings::ok;
use crate::host::variables::{Variables, parse};
use crate::host::{files, service};
use crate::net::proxy;
use quorate_proto::v1::{CheckName, ClusterConfig, Code, Finding, NodeConfig, Problem};
use std::collections::BTreeSet;

pub async fn check(
    context: &Context,
    role: Role,
    cluster: &ClusterConfig,
    node: &NodeConfig,
) -> Vec<Finding> {
    let (firewalld, ufw, denying) = tokio::join!(
        active("firewalld.service"),
        active("ufw.service"),
        packet_filter::denying_input()
    );
    let ufw = ufw && ufw_enabled(context);
    let mut findings = vec![
        evaluate_firewall(CheckName::Firewalld, firewalld),
        evaluate_firewall(CheckName::Ufw, ufw),
    ];
    // The rules of firewalld and ufw are already reported under those names.
    if !firewalld && !ufw {
        findings.push(packet_filter::evaluate(denying));
    }
    if role.runs_containers() {
        let mut variables = parse(&files::text_or_empty(&context.paths.at("/etc/environment")));
        let own = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        variables.extend(own);
        findings.push(evaluate_proxy(&variables, &addresses(cluster, node)));
        let resolved = active("systemd-resolved.service").await;
        findings.extend(resolver::check(&context.paths, cluster, resolved));
    }
    findings
}

pub(super) async fn active(unit: &str) -> bool {
    service::is_active(unit).await == Ok(true)
}

/// ufw's unit is active even when the firewall is disabled.
fn ufw_enabled(context: &Context) -> bool {
    let config = std::fs::read_to_string(context.paths.at("/etc/ufw/ufw.conf"));
    config.is_ok_and(|text| text.lines().any(|line| line.trim() == "ENABLED=yes"))
}

fn evaluate_firewall(name: CheckName, active: bool) -> Finding {
    if !active {
        return ok(name, "not active");
    }
    let program = name.as_ref().to_lowercase();
    let next = match name == CheckName::Ufw {
        true => {
            "unless you have done so, add the rules that this prints: quorate cluster firewall -f FILE"
        }
        false => "allow the cluster's ports and the pod network in the firewall, or stop it",
    };
    Problem::new(Code::Firewall, format!("{program} is active"))
        .at(program)
        .because("it may drop traffic between the cluster's nodes and pods")
        .next(next)
        .warning(name)
}

fn addresses(cluster: &ClusterConfig, node: &NodeConfig) -> Vec<String> {
    let subnets = [&cluster.pod_subnet, &cluster.service_subnet];
    let subnets = subnets.into_iter().flat_map(|list| list.split(','));
    let mut addresses = BTreeSet::from_iter(subnets.map(str::trim));
    addresses.insert(&node.address);
    addresses.extend(cluster.endpoint.iter().map(|endpoint| &*endpoint.host));
    addresses.remove("");
    addresses.into_iter().map(str::to_owned).collect()
}

/// quorate keeps such a proxy from its own programs and from the kubelet. containerd's network plugins and a user's kubectl still read it.
pub(crate) fn evaluate_proxy(variables: &Variables, addresses: &[String]) -> Finding {
    const NAME: CheckName = CheckName::HTTPProxy;
    let settings = proxy::Settings::of(variables);
    if !settings.has_proxy() {
        return ok(NAME, "no proxy");
    }
    let through: Vec<&str> = addresses
        .iter()
        .map(String::as_str)
        .filter(|address| !settings.is_exempt(address))
        .collect();
    if through.is_empty() {
        return ok(
            NAME,
            "the proxy is not used for the cluster's own addresses",
        );
    }
    let through = through.join(",");
    // Do not show the proxy's URL, which may contain a password.
    let what = format!("a proxy is set and would be used for {through}");
    Problem::new(Code::Proxy, what)
        .at("/etc/environment")
        .because("NO_PROXY does not list them, and a proxy cannot reach cluster-internal addresses")
        .next(format!("add {through} to NO_PROXY on the node"))
        .warning(NAME)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity::{Ok as Good, Warning};

    #[test]
    fn no_proxy_must_cover_the_clusters_addresses() {
        let addresses = ["10.80.0.11", "api.example.org", "10.244.0.0/16"].map(str::to_owned);
        for (environment, expected) in [
            ("", Good),
            ("http_proxy=\"\"\n", Good),
            ("# https_proxy=http://proxy\n", Good),
            ("https_proxy=http://proxy:3128\n", Warning),
            ("HTTP_PROXY=http://proxy\nNO_PROXY=10.80.0.0/24\n", Warning),
            (
                "export HTTP_PROXY='http://proxy'\nNO_PROXY=10.0.0.0/8,.example.org\n",
                Good,
            ),
            ("HTTP_PROXY=http://proxy\nno_proxy=*\n", Good),
            (
                "HTTP_PROXY=http://proxy\nno_proxy=10.244.1.0/24,10.80.0.11,api.example.org\n",
                Warning,
            ),
        ] {
            let finding = evaluate_proxy(&parse(environment), &addresses);
            assert_eq!(finding.severity(), expected, "{environment}");
        }
    }

    #[test]
    fn a_proxys_password_is_not_shown() {
        let variables = parse("https_proxy=http://user:geheim@proxy:3128\n");
        let finding = evaluate_proxy(&variables, &["10.80.0.11".to_owned()]);
        assert!(!format!("{finding:?}").contains("geheim"));
    }

    #[test]
    fn firewalls_only_warn() {
        assert_eq!(
            evaluate_firewall(CheckName::Firewalld, true).severity(),
            Warning
        );
        assert_eq!(evaluate_firewall(CheckName::Ufw, false).severity(), Good);
    }
}
