//! Checks that new pods get the node's name servers, and that the DNS pods have them.

use crate::cluster_dns::node_resolver::NodeResolver;
use crate::cluster_dns::upstream::{self, Outdated};
use crate::host::resolv_conf;
use crate::kubernetes::fields::ObjectExt;
use crate::paths::Paths;
use quorate_proto::v1::{CheckName, Code, Finding, Problem, RepairKind};
use std::time::Duration;

/// The other checks must still be reported if containerd or the API hangs.
const TIMEOUT: Duration = Duration::from_secs(4);

pub async fn check(paths: &Paths, node: &str) -> Option<Finding> {
    let resolver = NodeResolver::of_running_kubelet(paths).await?;
    match missing_file(paths, &resolver) {
        Some(finding) => Some(finding),
        None => dns_pods(paths, node, &resolver).await,
    }
}

fn missing_file(paths: &Paths, resolver: &NodeResolver) -> Option<Finding> {
    const NAME: CheckName = CheckName::Resolver;
    let file = &resolver.file;
    if paths.at(file).exists() {
        return None;
    }
    let what = format!("no pod can start, because the kubelet's resolvConf {file} does not exist");
    let problem = Problem::new(Code::ResolverFileMissing, what).at(file);
    if file != resolv_conf::OF_RESOLVED || resolver.is_flag {
        let next = "restore the file, or give the kubelet another one";
        return Some(problem.next(next).fatal(NAME));
    }
    let problem = problem.because("systemd-resolved writes that file, and no longer runs");
    Some(match resolver.can_use_the_hosts_file(paths) {
        true => problem.fatal(NAME).with_repair(RepairKind::RepairResolver),
        false => problem
            .next("start systemd-resolved, or list the site's name servers in /etc/resolv.conf and run: quorate repair")
            .fatal(NAME),
    })
}

/// Other checks report a containerd or an API server that does not answer.
async fn dns_pods(paths: &Paths, node: &str, resolver: &NodeResolver) -> Option<Finding> {
    let outdated = tokio::time::timeout(TIMEOUT, upstream::outdated(paths, node, resolver)).await;
    let Outdated { pod, has, node_has } = outdated.ok()?.ok()?.pop()?;
    let what = format!("the cluster's DNS forwards to {has}, but the node now has {node_has}");
    let problem = Problem::new(Code::ResolverChanged, what)
        .at(pod.qualified_name())
        .because("a pod keeps the name servers that its node had when it was created");
    let finding = problem.warning(CheckName::DNSUpstream);
    Some(finding.with_repair(RepairKind::RestartDns))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::write_at;
    use crate::testing::temp_root::temp_paths;

    #[test]
    fn a_missing_file_is_repaired_only_if_the_hosts_has_usable_servers() {
        let (_root, paths) = temp_paths();
        for (setting, of_host, expected) in [
            ("/etc/resolv.conf", "192.0.2.1", None),
            ("''", "192.0.2.1", None),
            (
                resolv_conf::OF_RESOLVED,
                "192.0.2.1",
                Some(Some(RepairKind::RepairResolver)),
            ),
            (resolv_conf::OF_RESOLVED, "127.0.0.53", Some(None)),
            ("/etc/own-resolv.conf", "192.0.2.1", Some(None)),
        ] {
            let config = format!("resolvConf: {setting}\n");
            write_at(&paths, "/var/lib/kubelet/config.yaml", &config);
            write_at(
                &paths,
                resolv_conf::OF_HOST,
                &format!("nameserver {of_host}\n"),
            );
            let resolver = NodeResolver::of(&paths, "kubelet");
            let found = resolver
                .and_then(|it| missing_file(&paths, &it))
                .map(|it| it.repair());
            assert_eq!(found, expected, "{setting} {of_host}");
        }
    }
}
