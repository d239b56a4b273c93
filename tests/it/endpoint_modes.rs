//! A running cluster moves from its first control plane's address to node-local proxies, a load balancer and a virtual IP,
//! and back. No request fails and no node becomes NotReady.

use crate::formation::hosts;
use crate::kubernetes::{FORM, all_ready, fleet};
use crate::rotation::{self, ANSWERED, CLUSTER, MEMBERS, SOME};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::kubernetes::{self, kubectl};
use quorate_tests::product::load::{Access, Load, Target, ensure_no_failures};
use quorate_tests::product::{Fleet, endpoint, virtual_ip};
use serde_json::Value;
use std::time::{Duration, Instant};

const BALANCERS: [&str; 2] = ["lb1", "lb2"];
const NODES: [&str; 5] = ["n1", "n2", "n3", "w1", "w2"];
const PROXY: &str = "quorate-local-proxy.service";
const LOCAL: &str = "127.0.0.1:6444";
const SOON: Duration = Duration::from_secs(90);

/// What the cluster file says.
struct Modes {
    endpoint: Target,
    /// The control planes, followed by the workers.
    nodes: &'static [&'static str],
    balancers: &'static [&'static str],
    node_local: bool,
    virtual_ip: bool,
}

struct Cluster {
    load: Load,
    access: Access,
    modes: Modes,
    fleet: Fleet,
}

type Step = (&'static str, fn(&mut Cluster) -> Result<()>);

const STEPS: [Step; 8] = [
    ("the first control plane's address", first_address),
    ("node-local proxies", node_local),
    ("a load balancer", load_balancer),
    ("a virtual IP", to_virtual_ip),
    ("a new worker", new_worker),
    ("DNS loses its placement", dns_placement_returns),
    ("back to a load balancer", back_to_load_balancer),
    ("back to the first control plane", back_to_first_address),
];

#[test]
#[ignore = "runs in tests/run full"]
fn a_cluster_moves_through_every_kind_of_endpoint_and_back() -> Result<()> {
    let mut cluster = Cluster::form()?;
    let n1 = cluster.fleet.node("n1")?.clone();
    for (name, step) in STEPS {
        let start = Instant::now();
        let ready = kubernetes::readiness(&n1)?;
        step(&mut cluster)
            .and_then(|()| cluster.load.answered(SOME, ANSWERED))
            .and_then(|()| ensure_no_failures(&cluster.load.counts(), SOME))
            .and_then(|()| kubernetes::ensure_stayed_ready(&n1, &ready))
            .with_context(|| format!("step: {name}"))?;
        println!("{name}: {:.0} s", start.elapsed().as_secs_f64());
    }
    ensure_no_failures(&cluster.load.finish()?, SOME)
}

fn first_address(cluster: &mut Cluster) -> Result<()> {
    let shown = cluster.tolerates(0)?;
    let single = shown["single_points_of_failure"].to_string();
    ensure!(single.contains("n1"), "{shown}");
    Ok(())
}

fn node_local(cluster: &mut Cluster) -> Result<()> {
    cluster.modes.node_local = true;
    cluster.apply()
}

fn load_balancer(cluster: &mut Cluster) -> Result<()> {
    cluster.modes.balancers = &BALANCERS;
    cluster.apply()?;
    cluster.rotate_to_node("lb1")
}

fn to_virtual_ip(cluster: &mut Cluster) -> Result<()> {
    cluster.modes.virtual_ip = true;
    cluster.apply()?;
    virtual_ip::holder(&cluster.fleet.nodes)?;
    cluster.rotate(virtual_ip::api())?;
    cluster.tolerates(1)?;

    // The virtual IP cannot be removed while it is the endpoint.
    cluster.modes.virtual_ip = false;
    let text = cluster.modes.file(&cluster.fleet)?;
    let refused = cluster.fleet.try_apply(&text, FORM)?;
    ensure!(!refused.success(), "{refused:?}");
    cluster.modes.virtual_ip = true;
    virtual_ip::holder(&cluster.fleet.nodes).map(drop)
}

fn new_worker(cluster: &mut Cluster) -> Result<()> {
    cluster.modes.nodes = &NODES;
    cluster.apply()?;
    all_ready(&cluster.fleet, &NODES)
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
    cluster.rotate_to_node("lb2")?;
    cluster.modes.virtual_ip = false;
    cluster.apply()?;
    virtual_ip::wait_down(&cluster.fleet.nodes)?;
    let mut nodes = cluster.fleet.nodes.iter();
    nodes.try_for_each(|it| ensure_no_unit(it, virtual_ip::UNIT))
}

fn back_to_first_address(cluster: &mut Cluster) -> Result<()> {
    cluster.rotate_to_node("n1")?;
    cluster.modes.node_local = false;
    cluster.apply()?;
    first_address(cluster)
}

fn ensure_no_unit(host: &Host, unit: &str) -> Result<()> {
    for verb in ["is-active", "cat"] {
        let found = host.run(["systemctl", verb, unit])?;
        ensure!(!found.success(), "{host} has {unit}: {found:?}");
    }
    Ok(())
}

impl Modes {
    fn file(&self, fleet: &Fleet) -> Result<String> {
        let at = self.endpoint.to_string();
        let (members, workers) = self.nodes.split_at(MEMBERS.len());
        let text =
            kubernetes::file_at(fleet, CLUSTER, Some(&at), members, workers, self.balancers)?;
        let mut settings = format!("loadBalancer:\n  nodeLocal: {}\n", self.node_local);
        if self.virtual_ip {
            settings.push_str(&format!("  virtualIP: {}\n", virtual_ip::ADDRESS));
        }
        Ok(match self.balancers.is_empty() {
            true => format!("{text}{settings}  mode: none\n"),
            false => text.replace("loadBalancer:\n", &settings),
        })
    }
}

impl Cluster {
    fn form() -> Result<Self> {
        let fleet = fleet(&[&NODES[..], &BALANCERS].concat())?;
        virtual_ip::add_artifacts(&fleet)?;
        let n1 = fleet.node("n1")?;
        let modes = Modes {
            endpoint: Target::ip(n1, 6443),
            nodes: &["n1", "n2", "n3", "w1"],
            balancers: &[],
            node_local: false,
            virtual_ip: false,
        };
        fleet.apply(&modes.file(&fleet)?, FORM)?;
        all_ready(&fleet, modes.nodes)?;
        let access = Access::kubernetes(n1)?.writing();
        let load = Load::start(
            &fleet.lab,
            access.clone(),
            std::slice::from_ref(&modes.endpoint),
        )?;
        // Two cores can serve this much beside three control planes.
        load.at_rate(50);
        load.handshake_every(10.try_into()?);
        Ok(Cluster {
            load,
            access,
            modes,
            fleet,
        })
    }

    fn apply(&self) -> Result<()> {
        self.fleet.apply(&self.modes.file(&self.fleet)?, FORM)?;
        endpoint::wait_converged(&self.fleet, CLUSTER, &self.modes.endpoint)?;
        self.ensure_references()
    }

    fn rotate_to_node(&mut self, name: &str) -> Result<()> {
        self.rotate(Target::ip(self.fleet.node(name)?, 6443))
    }

    fn rotate(&mut self, to: Target) -> Result<()> {
        rotation::rotate(
            &self.fleet,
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
        for host in hosts(&self.fleet, self.modes.nodes)? {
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
