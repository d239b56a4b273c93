//! Runs real etcd processes for tests. The members share a CA, and each has its own 127.x.y.z address.

use super::EtcdAccess;
use crate::testing::fixtures::{DAY, issue, member_at};
use quorate_pki::{Ca, Usage};
use quorate_proto::v1::MemberAddress;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant, SystemTime};

pub const ETCD: &str = "/usr/bin/etcd";
/// Far above what a start takes on a busy machine.
const STARTS_WITHIN: Duration = Duration::from_secs(60);

/// Gives each cluster of a test run its own addresses. Parallel runs are separated by their process IDs.
static NEXT: AtomicU8 = AtomicU8::new(1);

pub struct TestCluster {
    folder: tempfile::TempDir,
    signer: Ca,
    network: (u8, u8),
    members: BTreeMap<u8, Process>,
}

/// It is killed on drop.
pub struct Process(pub Child);

impl Process {
    /// Starts the command and discards its output.
    pub fn spawn(command: &mut Command) -> Self {
        command.stdout(Stdio::null()).stderr(Stdio::null());
        Process(command.spawn().unwrap())
    }
}

pub fn require_etcd() {
    assert!(
        PathBuf::from(ETCD).is_file(),
        "{ETCD} is missing: install the Debian package etcd-server to run this test"
    );
}

/// The second and third bytes of a loopback network that no other test uses.
pub fn unique_network() -> (u8, u8) {
    let process = (std::process::id() % 200) as u8;
    (20 + process, NEXT.fetch_add(1, Ordering::Relaxed))
}

impl TestCluster {
    /// Starts a single-member cluster.
    pub async fn start() -> Self {
        require_etcd();
        let mut cluster = TestCluster {
            folder: tempfile::tempdir().unwrap(),
            signer: Ca::create("test etcd", 10 * DAY, SystemTime::now()).unwrap(),
            network: unique_network(),
            members: BTreeMap::new(),
        };
        let first = cluster.address(1);
        cluster.launch(1, &[first]);
        cluster.wait_for(1).await;
        cluster
    }

    pub fn host(&self, number: u8) -> String {
        let (a, b) = self.network;
        format!("127.{a}.{b}.{number}")
    }

    pub fn address(&self, number: u8) -> MemberAddress {
        let peer_url = format!("https://{}:2380", self.host(number));
        member_at(&format!("n{number}"), &peer_url)
    }

    /// Starts a member's process. If `initial` lists more than one member, it joins their cluster.
    pub fn launch(&mut self, number: u8, initial: &[MemberAddress]) {
        let MemberAddress { name, peer_url } = self.address(number);
        let address = self.host(number);
        let home = self.home(number);
        fs::create_dir_all(&home).unwrap();
        // Members check each other's source address, which on loopback is the first one.
        let pair = issue(&self.signer, &name, &[&address, "127.0.0.1"], Usage::Both);
        let file = |name: &str, text: &str| {
            let path = home.join(name);
            fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        let ca = file("ca.crt", self.signer.cert_pem());
        let certificate = file("both.crt", &pair.issued.cert_pem);
        let key = file("both.key", &pair.key_pem);
        let state = if initial.len() > 1 { "existing" } else { "new" };
        let initial = MemberAddress::initial_cluster(initial);
        let client_url = format!("https://{address}:2379");
        let log = File::create(home.join("log")).unwrap();
        let process = Command::new(ETCD)
            .args([
                "--name",
                &name,
                "--logger",
                "zap",
                "--log-outputs",
                "stderr",
            ])
            .args(["--unsafe-no-fsync", "--data-dir"])
            .arg(home.join("data"))
            .args(["--listen-peer-urls", &peer_url])
            .args(["--initial-advertise-peer-urls", &peer_url])
            .args(["--listen-client-urls", &client_url])
            .args(["--advertise-client-urls", &client_url])
            .args(["--initial-cluster", &initial])
            .args(["--initial-cluster-state", state])
            .args(["--client-cert-auth", "--peer-client-cert-auth"])
            .args(["--trusted-ca-file", &ca, "--peer-trusted-ca-file", &ca])
            .args(["--cert-file", &certificate, "--key-file", &key])
            .args(["--peer-cert-file", &certificate, "--peer-key-file", &key])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap();
        self.members.insert(number, Process(process));
    }

    /// Waits until the member answers a status call.
    pub async fn wait_for(&self, number: u8) {
        let client = super::EtcdClient::new(&self.access(number), Duration::from_secs(1));
        let since = Instant::now();
        while let Err(failure) = client.status().await {
            assert!(
                since.elapsed() < STARTS_WITHIN,
                "n{number} does not start: {}",
                failure.problem()
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Access to a member, with a client certificate like the agent's.
    pub fn access(&self, number: u8) -> EtcdAccess {
        let pair = issue(&self.signer, "quorate-agent", &[], Usage::Client);
        EtcdAccess::with_pem(
            format!("{}:2379", self.host(number)),
            self.signer.cert_pem(),
            &pair.issued.cert_pem,
            &pair.key_pem,
        )
        .unwrap()
    }

    /// The cluster's CA.
    pub fn ca(&self) -> Ca {
        Ca::load(self.signer.cert_pem(), self.signer.key_pem()).unwrap()
    }

    /// The directory with a member's `both.crt` and `both.key`.
    pub fn home(&self, number: u8) -> PathBuf {
        self.folder.path().join(format!("n{number}"))
    }

    /// Kills the member's process; its data stays.
    pub fn kill(&mut self, number: u8) {
        self.members.remove(&number);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
