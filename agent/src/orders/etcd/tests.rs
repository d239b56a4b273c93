//! Tests the generated certificates and options, and recovery, with real etcd processes.

use super::recover;
use crate::etcd::ports;
use crate::etcd::restore::{self, Restorer};
use crate::etcd::standalone::environment::{self, RecoveryState, StartMode};
use crate::etcd::standalone::{certificates, data_folder, environment_file};
use crate::etcd::testing::{ETCD, Process, require_etcd, unique_network};
use crate::etcd::{EtcdAccess, EtcdClient, recovery};
use crate::host::files;
use crate::net::http::plain_get;
use crate::orders::snapshot::stream;
use crate::orders::testing::{eventually, until_ok, write_file};
use crate::paths::Paths;
use crate::testing::fixtures::{member_at, node_named};
use quorate_proto::v1::{ClusterConfig, MemberAddress, NodeConfig};
use std::net::IpAddr;
use std::process::Command;
use std::time::Duration;

const CALL_WITHIN: Duration = Duration::from_secs(5);
const STARTS_WITHIN: Duration = Duration::from_secs(60);

struct Node {
    root: tempfile::TempDir,
    config: NodeConfig,
    address: IpAddr,
}

impl Node {
    fn new(name: &str, address: IpAddr) -> Self {
        Node {
            root: tempfile::tempdir().unwrap(),
            config: node_named(name),
            address,
        }
    }

    fn paths(&self) -> Paths {
        Paths::under(self.root.path())
    }

    fn member(&self) -> MemberAddress {
        member_at(&self.config.name, &environment::peer_url(self.address))
    }

    /// Starts etcd as the unit would, but with paths below this node's root and without the listeners that all members would share.
    fn start(&self, options: &str) -> Process {
        files::make_folder(&data_folder(&self.paths()), 0o700).unwrap();
        let root = self.root.path().display();
        let mut command = Command::new(ETCD);
        command
            .env_clear()
            .env("GOMAXPROCS", "1")
            .arg("--unsafe-no-fsync");
        for line in options.lines().filter(|line| !line.starts_with('#')) {
            let (name, value) = line.split_once('=').unwrap();
            let value = match value.starts_with('/') {
                true => format!("{root}{value}"),
                false => value
                    .replace(",https://127.0.0.1:2379", "")
                    .replace(",http://127.0.0.1:2381", ""),
            };
            command.env(name, value);
        }
        Process::spawn(&mut command)
    }

    fn client(&self) -> EtcdClient {
        let folder = self.paths().etcd_pki();
        let read = |file: &str| files::read_text(&folder.join(file)).unwrap();
        let access = EtcdAccess::with_pem(
            format!("{}:2379", self.address),
            &read("ca.crt"),
            &read("client.crt"),
            &read("client.key"),
        );
        EtcdClient::new(&access.unwrap(), CALL_WITHIN)
    }

    async fn wait_until_it_answers(&self) {
        let client = self.client();
        until_ok(async || client.status().await).await;
    }
}

fn cluster() -> ClusterConfig {
    ClusterConfig {
        id: "test-cluster".into(),
        ..ClusterConfig::default()
    }
}

/// Creates nodes on separate loopback addresses, with certificates from one CA.
fn nodes<const N: usize>() -> [Node; N] {
    require_etcd();
    let (cluster, (a, b)) = (cluster(), unique_network());
    let node = |number: u8| Node::new(&format!("n{number}"), IpAddr::from([127, a, b, number]));
    let nodes: [Node; N] = std::array::from_fn(|at| node(at as u8 + 1));
    certificates::create(&nodes[0].paths(), &cluster).unwrap();
    let ca = certificates::required(&nodes[0].paths(), &cluster).unwrap();
    for node in &nodes {
        let paths = node.paths();
        certificates::store(&paths, &ca, ca.cert_pem()).unwrap();
        certificates::ensure(&paths, &ca, &cluster, &node.config, node.address).unwrap();
    }
    nodes
}

fn render(node: &Node, start: StartMode, initial: &[MemberAddress]) -> String {
    environment::render(&cluster(), &node.config, node.address, start, initial).unwrap()
}

/// Adds, starts and promotes the second member. Returns its ID, its options and its process.
async fn join(client: &EtcdClient, first: &Node, second: &Node) -> (u64, String, Process) {
    let added = client.add_learner(&second.member().peer_url).await.unwrap();
    let id = added.member.unwrap().id;
    let both = [first.member(), second.member()];
    let options = render(second, StartMode::Join(id), &both);
    let process = second.start(&options);
    second.wait_until_it_answers().await;
    until_ok(async || client.promote(id).await).await;
    (id, options, process)
}

#[tokio::test]
async fn a_member_joins_and_refuses_to_restart_without_its_data() {
    let [first, second] = nodes();

    let options = render(&first, StartMode::New, &[first.member()]);
    let mut first_process = first.start(&options);
    first.wait_until_it_answers().await;
    let host = first.address.to_string();
    let health = plain_get(&host, ports().metrics, "/health", CALL_WITHIN).await;
    assert!(health.unwrap().success());

    // The first member also restarts with the options of an established member.
    drop(first_process);
    first_process = first.start(&environment::without_initial_peers(&options));
    first.wait_until_it_answers().await;

    let through_first = first.client();
    let (_, options, second_process) = join(&through_first, &first, &second).await;
    // The promoted member learns of its promotion shortly after the member that handled the call.
    serves(&second).await;

    // After losing its data, the member exits at once instead of rejoining without its voting history.
    drop(second_process);
    std::fs::remove_dir_all(data_folder(&second.paths())).unwrap();
    let mut wiped = second.start(&environment::without_initial_peers(&options));
    let ended = tokio::task::spawn_blocking(move || wiped.0.wait());
    let status = tokio::time::timeout(STARTS_WITHIN, ended).await;
    assert!(!status.unwrap().unwrap().unwrap().success());
    drop(first_process);
}

/// Recovery resumes from the state on disk after a kill at each step, and never forces a new cluster again once it is done.
/// The table of idempotence tests runs this.
#[tokio::main(flavor = "current_thread")]
pub async fn a_survivor_forms_a_cluster_of_one_from_its_data() {
    let [first, second] = nodes();
    let options = render(&first, StartMode::New, &[first.member()]);
    let paths = first.paths();
    let file = environment_file(&paths);
    write_file(&file, &environment::without_initial_peers(&options), 0o644);
    let text = || files::read_text(&file).unwrap();
    let state = || environment::recovery_state(&text(), "r1");
    let refused = recover::force_new_cluster(&paths, "r1").unwrap_err();
    assert_eq!(refused.code, "etcd-data-missing");

    // One of two voters dies permanently, so the quorum is lost.
    let process = first.start(&options);
    first.wait_until_it_answers().await;
    let client = first.client();
    let (id, _, other) = join(&client, &first, &second).await;
    drop(other);
    eventually(async || client.linearizable_read().await.is_err()).await;
    drop(process);

    let copy = paths.at("/var/lib/etcd/quorate.before-r1");
    recover::force_new_cluster(&paths, "r1").unwrap();
    assert!(copy.join("member/snap/db").exists() && data_folder(&paths).join("member").exists());
    assert_eq!(state(), RecoveryState::Forced);
    // If killed before the last step, it forces a new cluster again. That is harmless until another member joins.
    let own_url = first.member().peer_url;
    for _ in 0..2 {
        let process = first.start(&text());
        serves(&first).await;
        recovery::ensure_sole_member(&first.client(), &own_url)
            .await
            .unwrap();
        drop(process);
    }
    recover::stop_forcing(&paths).unwrap();
    recover::stop_forcing(&paths).unwrap();
    assert_eq!(state(), RecoveryState::Done);
    let process = first.start(&text());
    serves(&first).await;
    let members = first.client().member_list(false).await.unwrap();
    assert!(members.len() == 1 && members[0].id != id, "{members:?}");
    drop(process);
}

/// Restores a snapshot over existing data. Repeating the restore is safe.
#[tokio::test]
async fn a_member_is_restored_from_a_snapshot() {
    let [node] = nodes();
    let paths = node.paths();
    let options = render(&node, StartMode::New, &[node.member()]);
    let file = environment_file(&paths);
    write_file(&file, &environment::without_initial_peers(&options), 0o644);
    let text = || files::read_text(&file).unwrap();
    let state = || environment::recovery_state(&text(), "r1");

    let process = node.start(&options);
    serves(&node).await;
    let before = node.client().status().await.unwrap().header.unwrap();
    let saved = paths.at("/saved.db");
    stream::save(&node.client(), &saved).await.unwrap();
    drop(process);

    let restorer = Restorer::find(&["etcdutl".into(), "etcdctl".into()]).await;
    let restorer = restorer.unwrap();
    let url = node.member().peer_url;
    let member = restore::Member {
        name: "n1",
        peer_url: &url,
        token: "test-cluster-r1",
    };
    // A snapshot that fails etcd's hash check changes nothing.
    let damaged = paths.at("/damaged.db");
    let mut wrong = std::fs::read(&saved).unwrap();
    wrong[5_000] ^= 1;
    std::fs::write(&damaged, &wrong).unwrap();
    let refused = recover::from_snapshot(&paths, "r1", async |folder: &std::path::Path| {
        restorer.restore(&damaged, &member, folder).await
    });
    assert_eq!(refused.await.unwrap_err().code, "snapshot-not-restored");
    assert!(data_folder(&paths).join("member").exists());
    assert_eq!(state(), RecoveryState::No);

    for _ in 0..2 {
        let restoring = recover::from_snapshot(&paths, "r1", async |folder: &std::path::Path| {
            restorer.restore(&saved, &member, folder).await
        });
        restoring.await.unwrap();
        assert_eq!(state(), RecoveryState::Done);
        let process = node.start(&text());
        serves(&node).await;
        let now = node.client().status().await.unwrap().header.unwrap();
        assert_ne!(now.cluster_id, before.cluster_id);
        recovery::ensure_sole_member(&node.client(), &url)
            .await
            .unwrap();
        drop(process);
    }
    let copy = paths.at("/var/lib/etcd/quorate.before-r1");
    assert!(copy.join("member/snap/db").exists());
}

async fn serves(node: &Node) {
    let client = node.client();
    until_ok(async || client.linearizable_read().await).await;
}
