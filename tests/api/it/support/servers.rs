//! Starts etcd, the API server and the controller manager on the loopback interface.

use super::client::Client;
use super::process::Process;
use super::{credentials, wait_for};
use anyhow::{Context, Result};
use quorate_agent::kubernetes::calls::get;
use quorate_agent::paths::Paths;
use quorate_tests::kit::programs::Programs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::ExitStatus;
use std::sync::atomic::{AtomicU8, Ordering};

/// Those of workloads, Services and volumes. Without the node lifecycle controller, a Node needs no heartbeat.
const CONTROLLERS: &str = "daemonset,deployment,disruption,endpointslice,garbagecollector,job,namespace,persistentvolume-binder,\
                           pv-protection,pvc-protection,replicaset,serviceaccount,statefulset,ttl-after-finished";
/// Go collects less garbage, which saves processor time at the start.
const GO_GARBAGE: &str = "400";

pub struct Servers {
    processes: Vec<Process>,
}

impl Servers {
    /// Returns once the API server is ready.
    pub fn start(programs: &Programs, paths: &Paths) -> Result<Self> {
        let [etcd, etcd_peers, api_server] = free_addresses()?;
        credentials::write(paths, api_server)?;
        let mut servers = Servers {
            processes: vec![
                start_etcd(programs, paths, etcd, etcd_peers)?,
                start_api_server(programs, paths, etcd, api_server)?,
            ],
        };
        let client = Client::new(paths)?;
        servers.wait_until("the API server", || {
            let readiness = get("/readyz", "*/*")?;
            let readiness = client.call(async |it| it.request_text(readiness).await);
            Ok(client.exists("/api/v1/namespaces/default")? && readiness.is_ok())
        })?;
        Ok(servers)
    }

    /// Returns once the controllers run.
    pub fn start_controllers(&mut self, programs: &Programs, paths: &Paths) -> Result<()> {
        let process = Process::start(&programs.controller_manager, |command| {
            command.env("GOGC", GO_GARBAGE);
            command.arg("--kubeconfig");
            command.arg(paths.kubernetes("controller-manager.conf"));
            command.arg(format!("--controllers={CONTROLLERS}"));
            command.args(["--secure-port=0", "--leader-elect=false"]);
            command.arg("--flex-volume-plugin-dir");
            command.arg(paths.at("/usr/libexec/kubernetes"));
        })?;
        self.processes.push(process);
        let client = Client::new(paths)?;
        let account = "/api/v1/namespaces/default/serviceaccounts/default";
        self.wait_until("the controllers", || client.exists(account))
    }

    /// Fails at once if a server exits.
    fn wait_until(&mut self, what: &str, is_ready: impl Fn() -> Result<bool>) -> Result<()> {
        let outcome = wait_for(what, || match self.first_exit()? {
            Some(status) => Ok(Some(Err(status))),
            None => Ok(is_ready()?.then_some(Ok(()))),
        })?;
        outcome.map_err(|status| anyhow::anyhow!("a server has ended with {status}"))
    }

    fn first_exit(&mut self) -> Result<Option<ExitStatus>> {
        let mut statuses = self.processes.iter_mut().map(Process::exit_status);
        statuses.find_map(Result::transpose).transpose()
    }
}

/// Each control plane has a loopback address of its own, so that no other test takes a port before its server does.
fn free_addresses() -> Result<[SocketAddr; 3]> {
    static STARTED: AtomicU8 = AtomicU8::new(0);
    let [_, _, _, process] = std::process::id().to_be_bytes();
    let ip = Ipv4Addr::new(127, process, STARTED.fetch_add(1, Ordering::Relaxed), 2);
    let bind = || TcpListener::bind((ip, 0)).with_context(|| format!("cannot listen on {ip}"));
    let [first, second, third] = [bind()?, bind()?, bind()?];
    Ok([
        first.local_addr()?,
        second.local_addr()?,
        third.local_addr()?,
    ])
}

fn start_etcd(
    programs: &Programs,
    paths: &Paths,
    clients: SocketAddr,
    peers: SocketAddr,
) -> Result<Process> {
    Process::start(&programs.etcd, |command| {
        command.arg("--data-dir").arg(paths.at("/var/lib/etcd"));
        command.args([
            format!("--listen-client-urls=http://{clients}"),
            format!("--advertise-client-urls=http://{clients}"),
            format!("--listen-peer-urls=http://{peers}"),
            format!("--initial-advertise-peer-urls=http://{peers}"),
            format!("--initial-cluster=default=http://{peers}"),
        ]);
        // The only member elects itself sooner.
        command.args(["--heartbeat-interval=10", "--election-timeout=100"]);
        command.args(["--unsafe-no-fsync", "--log-level=error"]);
    })
}

fn start_api_server(
    programs: &Programs,
    paths: &Paths,
    etcd: SocketAddr,
    own: SocketAddr,
) -> Result<Process> {
    Process::start(&programs.api_server, |command| {
        command.env("GOGC", GO_GARBAGE).current_dir(paths.pki());
        command.args([
            format!("--etcd-servers=http://{etcd}"),
            format!("--bind-address={}", own.ip()),
            format!("--advertise-address={}", own.ip()),
            format!("--secure-port={}", own.port()),
        ]);
        command.args([
            "--client-ca-file=ca.crt",
            "--tls-cert-file=apiserver.crt",
            "--tls-private-key-file=apiserver.key",
            "--service-account-key-file=apiserver.crt",
            "--service-account-signing-key-file=apiserver.key",
            "--service-account-issuer=https://kubernetes.default.svc",
            "--service-cluster-ip-range=10.96.0.0/16",
            "--authorization-mode=RBAC",
            "--allow-privileged",
            // The Service `kubernetes` cannot have a loopback endpoint.
            "--endpoint-reconciler-type=none",
            // No controller would take the taint off a new Node.
            "--disable-admission-plugins=TaintNodesByCondition",
        ]);
    })
}
