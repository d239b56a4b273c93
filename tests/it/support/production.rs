//! The cluster that the quick start and the production checklist lead to, with applications and their visitors.
//!
//! n1 to n3 have every role and a coordinator each. The file is that of `quorate cluster init`, with backups. The namespace `default` has
//! the Deployment `shop` and the StatefulSet `ledger`. The shop's visitors come to the virtual IP, in turn through Traefik and an Ingress
//! on port 80, and through the shop's LoadBalancer Service on port 8080.
//!
//! Its hosts are [hardened](hardening) and have a [`firewall`], unless it is formed with an earlier release.
//!
//! A test begins with `Steps::on(Production::boot)`. A step starts on a healthy cluster with a pod of the shop on every node, and has to
//! undo its faults. It fails if a visit fails or a container ends, unless it has declared that with [`Production::may_fail_visits`] or
//! [`Production::may_restart`]. It always fails if two pods write to the ledger at the same time.

pub mod application;
pub mod containers;
pub mod firewall;
mod form;
pub mod ledger;
mod watch;

use super::clusters::{saved, saved_with};
use super::expect::ensure_says;
use super::fleets::{CLUSTER, FORM, SOON, edit, without_node};
use anyhow::{Context, Result, bail, ensure};
use quorate_tests::lab::{Host, Output, eventually, hardening, with_margin};
use quorate_tests::product::fleet::COORDINATOR;
use quorate_tests::product::packages::{Packages, packages};
use quorate_tests::product::{Fleet, kubernetes, virtual_ip, visitors};
use quorate_tests::runner::Subject;
use serde_json::Value;
use std::borrow::Borrow;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};
pub use watch::SERVICE_PORT;
use watch::{PORTS, Watch};

/// The documented limit from the loss of a machine until no visit fails.
pub const WITHDRAWAL: Duration = Duration::from_secs(5);
/// They exit when they cannot renew their lease, as in any Kubernetes cluster.
pub const LEASE_HOLDERS: [&str; 2] = ["kube-controller-manager", "kube-scheduler"];
/// Allows for three machines that boot at the same time.
const RECOVERY: Duration = Duration::from_secs(120);
const NODE_PORT: u16 = 30080;
const REPLICAS: usize = 4;

pub struct Production {
    watch: Watch,
    /// Its commands run on n1, which has the cluster file.
    pub fleet: Fleet,
}

impl Borrow<Fleet> for Production {
    fn borrow(&self) -> &Fleet {
        &self.fleet
    }
}

impl Subject for Production {
    fn on(fleet: Fleet) -> Result<Self> {
        let watch = Watch::default();
        let cluster = Production { watch, fleet };
        cluster.healthy()?;
        Ok(cluster)
    }

    fn run(&mut self, step: fn(&mut Self) -> Result<()>) -> Result<()> {
        self.begin_step()?;
        let outcome = step(self).and_then(|()| self.healthy());
        match (outcome, self.ensure_no_harm()) {
            (Err(error), Err(harm)) => bail!("{error:#}\nIt also did harm: {harm:#}"),
            (outcome, harm) => outcome.and(harm.context("it did harm")),
        }
    }

    fn is_healthy(&self) -> bool {
        self.healthy().is_ok()
    }
}

impl Production {
    pub fn boot() -> Result<Self> {
        Self::boot_with("production", packages()?)
    }

    /// The same cluster as a vendor's [`application`].
    pub fn boot_as_application() -> Result<Self> {
        let sources = [&form::SOURCES[..], &application::SOURCES].concat();
        Self::on(saved("application", &sources, application::form)?)
    }

    /// The cluster is formed with these packages, and saved under this name.
    pub fn boot_with(name: &str, packages: &Packages) -> Result<Self> {
        let form = || form::form(packages);
        Self::on(saved_with(name, &form::SOURCES, packages, form)?)
    }

    /// Starts to watch for harm, and forgets what was declared before.
    pub fn begin_step(&mut self) -> Result<()> {
        self.spread_shop()?;
        self.watch = Watch::start(&self.fleet, self.alive()?)?;
        Ok(())
    }

    /// Lets containers end during this step if their `NODE/NAMESPACE/POD/CONTAINER` contains one of the parts, such as `ledger` or
    /// `n2/default/`. A node's name stands for all of its containers, and `/` for those of all nodes.
    pub fn may_restart(&self, parts: &[&str], reason: &str) {
        println!("{parts:?} may restart: {reason}");
        self.watch.may_restart(&self.fleet, parts);
    }

    /// Lets the visits fail that are under way or begin within this time from now.
    pub fn may_fail_visits(&self, within: Duration, reason: &str) {
        println!("visits may fail for {within:?}: {reason}");
        self.watch.may_fail_visits(within);
    }

    /// When each failed visit of this step began. Waits for the visits that are under way.
    pub fn failed_visits(&self) -> Vec<Instant> {
        self.watch.failed_visits()
    }

    /// Checks the visits, the containers and the ledger since the step began. This also runs after each step.
    pub fn ensure_no_harm(&self) -> Result<()> {
        if let Ok(control_plane) = self.alive() {
            self.watch
                .allow_for_new_balancers(&self.fleet, control_plane);
        }
        self.watch.check(&self.fleet)
    }

    pub fn node(&self, name: &str) -> Result<&Host> {
        self.fleet.node(name)
    }

    /// The first machine that has power, is on the network and has this file.
    fn alive_with(&self, file: &str) -> Result<&Host> {
        let answers = |host: &Host| {
            let closed_port = (host.ip(), 1).into();
            TcpStream::connect_timeout(&closed_port, Duration::from_millis(300))
                .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        };
        let fits =
            |host: &&Host| host.running() && host.disk().join(file).exists() && answers(host);
        let nodes = &self.fleet.nodes;
        let found = self.fleet.lab.beside_hosts(|| nodes.iter().find(fits))?;
        found.with_context(|| format!("no machine with /{file} is alive"))
    }

    /// A control plane that has power and is on the network.
    pub fn alive(&self) -> Result<&Host> {
        self.alive_with("etc/kubernetes/admin.conf")
    }

    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        kubernetes::kubectl(self.alive()?, arguments)
    }

    /// Runs `kubectl apply`. Pod Security's level is `baseline`.
    pub fn apply_manifest(&self, manifest: &str) -> Result<()> {
        kubernetes::apply(self.alive()?, manifest)
    }

    /// Runs `quorate` on the operator's own machine or else on a node that is alive, whatever its exit code.
    pub fn quorate_output(&self, arguments: &[&str], timeout: Duration) -> Result<Output> {
        let host = match self.fleet.coordinator.name() {
            COORDINATOR => &self.fleet.coordinator,
            _ => self.alive_with("etc/quorate/context.yaml")?,
        };
        host.run_within(with_margin(timeout), [&["quorate"], arguments].concat())
    }

    /// Runs `quorate`, which has to succeed.
    pub fn quorate(&self, arguments: &[&str]) -> Result<String> {
        let output = self.quorate_output(arguments, FORM)?;
        output.or_fail(&format!("quorate {arguments:?}"))
    }

    /// Runs `quorate` with the words of the line, and checks its exit code and that it prints each of the texts.
    pub fn says(&self, line: &str, status: i32, texts: &[&str]) -> Result<()> {
        let output = self.quorate_output(&Vec::from_iter(line.split(' ')), FORM)?;
        println!("# quorate {line}\n{}", output.printed());
        ensure_says(&output, status, texts)
    }

    /// Adds `-o json`. Exit code 3, for something unhealthy, is accepted.
    pub fn json(&self, arguments: &[&str]) -> Result<Value> {
        let output = self.quorate_output(&[arguments, &["-o", "json"]].concat(), SOON)?;
        ensure!(matches!(output.status, 0 | 3), "{}", output.printed());
        Ok(serde_json::from_str(&output.stdout)?)
    }

    pub fn status(&self) -> Result<Value> {
        Ok(self.json(&["status", CLUSTER])?["clusters"][0].take())
    }

    /// The machine that leads the coordinators.
    pub fn leader(&self) -> Result<&Host> {
        eventually(SOON, "a leader of the coordinators", || {
            let listed = self.quorate_output(&["coordinator", "list", "-o", "name"], SOON)?;
            let first = listed.stdout.lines().next();
            self.node(first.with_context(|| listed.printed())?)
                .map(Some)
        })
    }

    /// The name and the node of each ready pod in `default` with this label `app`.
    pub fn ready_pods(&self, app: &str) -> Result<Vec<(String, String)>> {
        let pods = kubernetes::ready_pods(self.alive()?, &format!("app={app}"))?;
        Ok(pods.into_iter().map(|[_, pod, node]| (pod, node)).collect())
    }

    /// Waits until the cluster, the coordinators and both applications are whole. The machines are asked too, because after a short
    /// outage Kubernetes and quorate may still report the state from before it.
    pub fn healthy(&self) -> Result<()> {
        eventually(RECOVERY, "the production cluster to be healthy", || {
            let status = self.status()?;
            let waits = &status["waiting_on"];
            ensure!(
                status["health"] == "healthy" && waits.as_array().is_some_and(Vec::is_empty),
                "it is {}: {waits}",
                status["health"]
            );
            self.quorate(&["coordinator", "list"])?;
            let addresses = r#"-o=jsonpath={..addresses[?(@.type=="InternalIP")].address}"#;
            for host in self
                .kubectl(&["get", "nodes", addresses])?
                .split_whitespace()
            {
                let at = SocketAddr::new(host.parse()?, NODE_PORT);
                let visit_all = || (0..4 * REPLICAS).try_for_each(|_| visitors::visit(at));
                let visited = self.fleet.lab.beside_hosts(visit_all)?;
                visited.with_context(|| format!("the shop through {host}"))?;
            }
            let traefik = [
                "get",
                "deployments",
                "-n=traefik",
                "-o=jsonpath={..unavailableReplicas}",
            ];
            ensure!(self.kubectl(&traefik)?.is_empty(), "Traefik lacks a pod");
            let revisions = [
                "get",
                "replicasets",
                "-n=traefik",
                "-o=jsonpath={.items[?(@.spec.replicas>0)].metadata.name}",
            ];
            let revisions = self.kubectl(&revisions)?;
            ensure!(!revisions.contains(' '), "Traefik rolls: {revisions}");
            for port in PORTS {
                let at = (virtual_ip::ADDRESS, port).into();
                let visit_all = || (0..2 * REPLICAS).try_for_each(|_| visitors::visit(at));
                let visited = self.fleet.lab.beside_hosts(visit_all)?;
                visited.with_context(|| format!("the shop at {at}"))?;
            }
            let taints = self.kubectl(&["get", "nodes", "-o=jsonpath={..taints[*].key}"])?;
            ensure!(!taints.contains("node.kubernetes.io/"), "{taints}");
            let pods = self.ready_pods("shop")?;
            ensure!(pods.len() == REPLICAS, "the shop has {pods:?}");
            ledger::writer(&self.fleet).map(|_| Some(()))
        })
    }

    fn kubelets(&self) -> impl Iterator<Item = &Host> {
        let has_joined = |host: &&Host| host.disk().join("etc/kubernetes/kubelet.conf").exists();
        self.fleet.nodes.iter().filter(has_joined)
    }

    /// Kubernetes moves no pod back to a node that has returned, whose next loss would then prove nothing.
    fn spread_shop(&self) -> Result<()> {
        eventually(SOON, "a pod of the shop on every node", || {
            let pods = self.ready_pods("shop")?;
            ensure!(pods.len() == REPLICAS, "the shop has {pods:?}");
            let count = |node: &str| pods.iter().filter(|pod| pod.1 == node).count();
            let has_gap = self.kubelets().any(|host| count(host.name()) == 0);
            let Some((spare, _)) = pods.iter().find(|pod| has_gap && count(&pod.1) > 1) else {
                return Ok(Some(()));
            };
            self.kubectl(&["delete", "pod", spare])?;
            bail!("the shop had {pods:?}")
        })
    }

    /// Moves the ledger's pod to this node.
    pub fn move_ledger(&self, node: &str) -> Result<()> {
        let is_there = || Ok((ledger::writer(&self.fleet)?.name() == node).then_some(()));
        self.may_restart(&["ledger"], "the test moves it");
        if is_there()?.is_some() {
            return Ok(());
        }
        let others = format!("--selector=kubernetes.io/hostname!={node}");
        self.kubectl(&["cordon", &others])?;
        self.kubectl(&["delete", "pod", "ledger-0", "--wait=false"])?;
        let moved = eventually(SOON, "the ledger to move", is_there);
        self.kubectl(&["uncordon", &others]).and(moved)
    }

    /// Creates a hardened host, and enrolls it.
    pub fn add_machine(&mut self, name: &str) -> Result<()> {
        let host = self.fleet.lab.host(name)?;
        hardening::harden(&self.fleet.lab, &host)?;
        firewall::turn_on(&host)?;
        self.fleet.enroll_all(std::slice::from_ref(&host))?;
        self.fleet.nodes.push(host);
        Ok(())
    }

    /// Joins a new machine as a worker, unless an earlier step has left it. It gets a pod of the shop when the next step begins.
    pub fn add_worker(&mut self, name: &str) -> Result<Host> {
        if self.node(name).is_err() {
            self.add_machine(name)?;
            let address = self.node(name)?.ip();
            let nodes =
                format!("\nnodes:\n  - {{name: {name}, address: {address}, roles: [worker]}}\n");
            let text = edit(&self.fleet.applied()?, "\nnodes:\n", &nodes)?;
            self.fleet.apply(&text, FORM)?;
            self.healthy()?;
        }
        self.node(name).cloned()
    }

    /// Removes a worker from the cluster, its file and the lab.
    pub fn remove_worker(&mut self, name: &str) -> Result<()> {
        self.may_restart(&[name], "the node is removed");
        self.quorate(&["node", "remove", name, "--yes"])?;
        let text = without_node(&self.fleet.applied()?, name);
        self.fleet.write_file("cluster.yaml", &text)?;
        self.discard(name)
    }

    /// Deletes a machine that has left the cluster.
    pub fn discard(&mut self, name: &str) -> Result<()> {
        self.node(name)?.down()?;
        self.fleet.nodes.retain(|host| host.name() != name);
        Ok(())
    }
}
