//! A running cluster moves from a load balancer to node-local proxies, a virtual IP, another load balancer and its first control
//! plane's address. No request fails and no node becomes NotReady.

use crate::support::fleets::{CLUSTER, FIVE_NODES, FORM, MEMBERS, api_on, edit, hosts};
use crate::support::rotation::rotate;
use crate::support::timing::timed;
use crate::support::traffic::{ensure_undisturbed, start_load};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::load::{Access, Load, Target};
use quorate_tests::product::{Fleet, endpoint, kubernetes, virtual_ip};
use serde_json::Value;
use std::time::Duration;

const PROXY: &str = "quorate-local-proxy.service";
const LOCAL: &str = "127.0.0.1:6444";
const SOON: Duration = Duration::from_secs(90);

/// What the cluster file says.
struct Modes {
    endpoint: Target,
    node_local: bool,
    virtual_ip: bool,
}

struct Cluster<'a> {
    load: Load,
    access: Access,
    modes: Modes,
    /// The saved cluster's file, whose endpoint is lb1.
    text: String,
    fleet: &'a Fleet,
}

/// Starts with the endpoint on lb2. This is one step, because the same clients keep running through all of its parts.
pub fn through_every_mode(fleet: &Fleet) -> Result<()> {
    let mut cluster = Cluster::start(fleet)?;
    let n1 = cluster.fleet.node("n1")?.clone();
    let ready = kubernetes::readiness(&n1)?;
    timed("node_local", || node_local(&mut cluster))?;
    timed("to_virtual_ip", || to_virtual_ip(&mut cluster))?;
    timed("dns_placement_returns", || {
        dns_placement_returns(&mut cluster)
    })?;
    timed("back_to_load_balancer", || {
        back_to_load_balancer(&mut cluster)
    })?;
    timed("to_first_address", || to_first_address(&mut cluster))?;
    kubernetes::ensure_stayed_ready(&n1, &ready)?;
    ensure_undisturbed(cluster.load)
}

fn node_local(cluster: &mut Cluster) -> Result<()> {
    cluster.modes.node_local = true;
    cluster.apply()
}

fn to_virtual_ip(cluster: &mut Cluster) -> Result<()> {
    cluster.modes.virtual_ip = true;
    cluster.apply()?;
    virtual_ip::holder(&cluster.fleet.nodes)?;
    cluster.rotate(virtual_ip::api())?;
    cluster.tolerates(1)?;

    // The virtual IP cannot be removed while it is the endpoint.
    cluster.modes.virtual_ip = false;
    let text = cluster.file()?;
    let refused = cluster.fleet.try_apply(&text, FORM)?;
    ensure!(!refused.success(), "{refused:?}");
    cluster.modes.virtual_ip = true;
    virtual_ip::holder(&cluster.fleet.nodes).map(drop)
}

/// `kubeadm upgrade` replaces the Deployment with its own, which has no spread constraints.
fn dns_placement_returns(cluster: &mut Cluster) -> Result<()> {
    let n1 = cluster.fleet.node("n1")?;
    let system = |words: &[&str]| kubectl(n1, &[&["--namespace=kube-system"], words].concat());
    let placement = "--output=jsonpath={.spec.template.spec.topologySpreadConstraints}";
    let before = system(&["get", "deployment/coredns", placement])?;
    ensure!(!before.is_empty(), "CoreDNS has no placement rules");
    let patch = r#"--patch={"spec":{"template":{"spec":{"topologySpreadConstraints":null}}}}"#;
    let patched = system(&[
        "patch",
        "deployment/coredns",
        "--type=merge",
        patch,
        placement,
    ])?;
    ensure!(patched.is_empty(), "the rules were not removed: {patched}");
    eventually(SOON, "DNS to be spread again", || {
        let now = system(&["get", "deployment/coredns", placement])?;
        ensure!(now == before, "the rules are {now:?}");
        system(&["rollout", "status", "deployment/coredns", "--timeout=5s"])?;
        let nodes = kubernetes::dns_nodes(n1)?;
        ensure!(nodes.len() >= 2, "DNS is served only by {nodes:?}");
        Ok(Some(()))
    })?;
    let selected = "--output=jsonpath={.items[*].spec.selector.matchLabels.k8s-app}";
    let selected = system(&["get", "poddisruptionbudgets", selected])?;
    ensure!(selected == "kube-dns", "the budgets select {selected:?}");
    cluster
        .fleet
        .wait_health(CLUSTER, "healthy", SOON)
        .map(drop)
}

fn back_to_load_balancer(cluster: &mut Cluster) -> Result<()> {
    cluster.rotate_to_node("lb1")?;
    cluster.modes.virtual_ip = false;
    cluster.apply()?;
    virtual_ip::wait_down(&cluster.fleet.nodes)?;
    let mut nodes = cluster.fleet.nodes.iter();
    nodes.try_for_each(|it| ensure_no_unit(it, virtual_ip::UNIT))
}

fn to_first_address(cluster: &mut Cluster) -> Result<()> {
    cluster.rotate_to_node("n1")?;
    cluster.modes.node_local = false;
    cluster.apply()?;
    let shown = cluster.tolerates(0)?;
    let single = shown["single_points_of_failure"].to_string();
    ensure!(single.contains("n1"), "{shown}");
    Ok(())
}

fn ensure_no_unit(host: &Host, unit: &str) -> Result<()> {
    for verb in ["is-active", "cat"] {
        let found = host.run(["systemctl", verb, unit])?;
        ensure!(!found.success(), "{host} has {unit}: {found:?}");
    }
    Ok(())
}

impl<'a> Cluster<'a> {
    fn start(fleet: &'a Fleet) -> Result<Self> {
        virtual_ip::add_artifacts(fleet)?;
        let endpoint = api_on(fleet, "lb2")?;
        let (access, load) = start_load(fleet, "n1", &endpoint)?;
        let modes = Modes {
            endpoint,
            node_local: false,
            virtual_ip: false,
        };
        Ok(Cluster {
            load,
            access,
            modes,
            text: fleet.applied()?,
            fleet,
        })
    }

    fn file(&self) -> Result<String> {
        let mut settings = format!("loadBalancer:\n  nodeLocal: {}\n", self.modes.node_local);
        if self.modes.virtual_ip {
            settings.push_str(&format!("  virtualIP: {}\n", virtual_ip::ADDRESS));
        }
        let [first, now] =
            [&api_on(self.fleet, "lb1")?, &self.modes.endpoint].map(Target::to_string);
        edit(
            &edit(&self.text, &first, &now)?,
            "loadBalancer:\n",
            &settings,
        )
    }

    fn apply(&self) -> Result<()> {
        self.fleet.apply(&self.file()?, FORM)?;
        endpoint::wait_converged(self.fleet, CLUSTER, &self.modes.endpoint)?;
        self.ensure_references()
    }

    fn rotate_to_node(&mut self, name: &str) -> Result<()> {
        self.rotate(api_on(self.fleet, name)?)
    }

    fn rotate(&mut self, to: Target) -> Result<()> {
        rotate(
            self.fleet,
            &self.access,
            &self.load,
            &self.modes.endpoint,
            &to,
        )?;
        self.modes.endpoint = to;
        self.ensure_references()
    }

    /// The nodes and the cluster's objects use the node-local proxy if it is on, and otherwise the endpoint.
    fn ensure_references(&self) -> Result<()> {
        let local = self.modes.node_local;
        let wanted = match local {
            true => LOCAL.to_owned(),
            false => self.modes.endpoint.to_string(),
        };
        for host in hosts(self.fleet, &FIVE_NODES)? {
            match local {
                true => host.ok(["systemctl", "is-active", PROXY]).map(drop)?,
                false => ensure_no_unit(host, PROXY)?,
            }
            let member = MEMBERS.contains(&host.name());
            let own = format!("{}:6443", host.ip());
            for file in std::iter::once("kubelet.conf").chain(member.then_some("admin.conf")) {
                let text = host.read_text(&format!("/etc/kubernetes/{file}"))?;
                let server = text
                    .lines()
                    .find_map(|it| it.trim().strip_prefix("server: https://"));
                // Without the proxy, a control plane's kubelet may use its own API server.
                let direct = !local && file == "kubelet.conf" && server == Some(own.as_str());
                ensure!(
                    direct || server == Some(wanted.as_str()),
                    "{host}: {file} names {server:?}, not {wanted}"
                );
            }
        }
        for (namespace, name) in [
            ("kube-system", "kube-proxy"),
            ("kube-system", "kubeadm-config"),
            ("kube-public", "cluster-info"),
        ] {
            let get = [
                "get",
                "configmap",
                name,
                "--namespace",
                namespace,
                "--output=jsonpath={.data}",
            ];
            let data = kubectl(self.fleet.node("n1")?, &get)?;
            let right = data.contains(&wanted) && data.contains(LOCAL) == local;
            ensure!(right, "{name} does not name {wanted}: {data}");
        }
        Ok(())
    }

    /// Waits until the status shows this tolerance, and returns its availability.
    fn tolerates(&self, failures: u64) -> Result<Value> {
        eventually(SOON, &format!("a tolerance of {failures}"), || {
            let shown = self.fleet.status(CLUSTER)?["availability"].take();
            ensure!(shown["tolerates"] == failures, "{shown}");
            Ok(Some(shown))
        })
    }
}
