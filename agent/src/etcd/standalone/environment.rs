//! Renders etcd's options as the environment file of its unit.
//!
//! Comments in the file name the cluster and the member, so that data of another one can be recognized.

use crate::etcd::ports;
use crate::instance::Instance;
use quorate_proto::v1::{ClusterConfig, Code, MemberAddress, NodeConfig, Problem};
use std::net::IpAddr;

pub const DATA_FOLDER: &str = "/var/lib/etcd/quorate";
const PKI: &str = "/etc/quorate/etcd/pki";
/// The largest database that etcd recommends.
const QUOTA_BYTES: u64 = 8 * 1024 * 1024 * 1024;
/// Revisions older than this are dropped, hourly; otherwise the database only grows.
const COMPACTION: &str = "8h";

/// How the member enters its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartMode {
    /// It bootstraps a new cluster.
    New,
    /// It joins an existing cluster with this member ID.
    Join(u64),
}

impl StartMode {
    /// The member identity that is written into the file.
    pub fn identity(self) -> String {
        match self {
            StartMode::New => "first".to_owned(),
            StartMode::Join(id) => format!("{id:x}"),
        }
    }
}

/// The cluster and the member that an environment file belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: String,
    pub member: String,
}

pub fn peer_url(address: IpAddr) -> String {
    url("https", address, ports().peer)
}

pub fn render(
    cluster: &ClusterConfig,
    node: &NodeConfig,
    address: IpAddr,
    start: StartMode,
    initial: &[MemberAddress],
) -> Result<String, Problem> {
    let [data, pki] =
        [DATA_FOLDER, PKI].map(|it| Instance::current().locate(it).display().to_string());
    let loopback = IpAddr::from([127, 0, 0, 1]);
    let client_url = url("https", address, ports().client);
    let both = |scheme, port| {
        format!(
            "{},{}",
            url(scheme, address, port),
            url(scheme, loopback, port)
        )
    };
    let members = MemberAddress::initial_cluster(initial);
    let state = match start {
        StartMode::New => "new",
        StartMode::Join(_) => "existing",
    };
    let mut options = vec![
        ("ETCD_NAME", node.name.clone()),
        ("ETCD_DATA_DIR", data),
        ("ETCD_LISTEN_PEER_URLS", peer_url(address)),
        ("ETCD_INITIAL_ADVERTISE_PEER_URLS", peer_url(address)),
        ("ETCD_LISTEN_CLIENT_URLS", both("https", ports().client)),
        ("ETCD_ADVERTISE_CLIENT_URLS", client_url),
        ("ETCD_LISTEN_METRICS_URLS", both("http", ports().metrics)),
        ("ETCD_INITIAL_CLUSTER", members),
        ("ETCD_INITIAL_CLUSTER_STATE", state.to_owned()),
        ("ETCD_INITIAL_CLUSTER_TOKEN", cluster.id.clone()),
        ("ETCD_STRICT_RECONFIG_CHECK", "true".to_owned()),
        ("ETCD_CLIENT_CERT_AUTH", "true".to_owned()),
        ("ETCD_TRUSTED_CA_FILE", format!("{pki}/ca.crt")),
        ("ETCD_CERT_FILE", format!("{pki}/server.crt")),
        ("ETCD_KEY_FILE", format!("{pki}/server.key")),
        ("ETCD_PEER_CLIENT_CERT_AUTH", "true".to_owned()),
        ("ETCD_PEER_TRUSTED_CA_FILE", format!("{pki}/ca.crt")),
        ("ETCD_PEER_CERT_FILE", format!("{pki}/peer.crt")),
        ("ETCD_PEER_KEY_FILE", format!("{pki}/peer.key")),
        ("ETCD_AUTO_COMPACTION_MODE", "periodic".to_owned()),
        ("ETCD_AUTO_COMPACTION_RETENTION", COMPACTION.to_owned()),
        ("ETCD_QUOTA_BACKEND_BYTES", QUOTA_BYTES.to_string()),
        // Without pre-vote, which is off by default up to etcd 3.4, a returning member forces an election that stalls all clients.
        ("ETCD_PRE_VOTE", "true".to_owned()),
        // Since etcd 3.5.5 the leader can compare the members' data after each compaction. Earlier releases ignore the variable.
        (
            "ETCD_EXPERIMENTAL_COMPACT_HASH_CHECK_ENABLED",
            "true".to_owned(),
        ),
        ("ETCD_HEARTBEAT_INTERVAL", "100".to_owned()),
        ("ETCD_ELECTION_TIMEOUT", "1000".to_owned()),
        ("ETCD_LOGGER", "zap".to_owned()),
        ("ETCD_LOG_OUTPUTS", "stderr".to_owned()),
    ];
    if cfg!(target_arch = "aarch64") {
        // etcd 3.4 refuses to start on arm64 without this.
        options.push(("ETCD_UNSUPPORTED_ARCH", "arm64".to_owned()));
    }
    let mut text = format!(
        "# Written by quorate-agent; changes are overwritten.\n# cluster {}\n# member {}\n",
        validated("cluster.id", &cluster.id)?,
        start.identity()
    );
    for (name, value) in &options {
        text += &format!("{name}={}\n", validated(name, value)?);
    }
    Ok(text)
}

/// Reads the identity from a file. `None` if quorate did not write the file.
pub fn identity(text: &str) -> Option<Identity> {
    Some(Identity {
        cluster: after(text, "# cluster ")?.to_owned(),
        member: after(text, "# member ")?.to_owned(),
    })
}

/// Rewrites the file for a member that has its data, by removing the other initial members. If the data is lost, etcd then refuses
/// to start. It would otherwise rejoin without the writes that it has acknowledged, and corrupt the cluster.
pub fn without_initial_peers(text: &str) -> String {
    let value = |name| after(text, name).unwrap_or_default();
    let name = value("ETCD_NAME=");
    let peer_url = value("ETCD_INITIAL_ADVERTISE_PEER_URLS=");
    let line = |line: &str| {
        if line.starts_with("ETCD_INITIAL_CLUSTER=") {
            return format!("ETCD_INITIAL_CLUSTER={name}={peer_url}\n");
        }
        if line.starts_with("ETCD_INITIAL_CLUSTER_STATE=") {
            return "ETCD_INITIAL_CLUSTER_STATE=existing\n".to_owned();
        }
        format!("{line}\n")
    };
    text.lines().map(line).collect()
}

/// The progress of this member's recovery, according to its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryState {
    No,
    /// Every start forces a new single-member cluster from the data.
    Forced,
    /// The member starts normally.
    Done,
}

const RECOVERY: &str = "# recovery ";
const FORCE: &str = "ETCD_FORCE_NEW_CLUSTER=true";

pub fn recovery_state(text: &str, recovery: &str) -> RecoveryState {
    let begun = text
        .lines()
        .any(|line| line.strip_prefix(RECOVERY) == Some(recovery));
    match (begun, text.lines().any(|line| line == FORCE)) {
        (false, _) => RecoveryState::No,
        (true, true) => RecoveryState::Forced,
        (true, false) => RecoveryState::Done,
    }
}

/// Rewrites the file to force a new single-member cluster, and records the recovery's ID in it.
pub fn with_force_flag(text: &str, recovery: &str) -> String {
    format!("{}{FORCE}\n", as_restored(text, recovery))
}

/// Rewrites the file for a member whose data already is a single-member cluster, as after a snapshot restore.
pub fn as_restored(text: &str, recovery: &str) -> String {
    let kept = without(&without_force_flag(text), RECOVERY);
    format!("{}{RECOVERY}{recovery}\n", without_initial_peers(&kept))
}

pub fn without_force_flag(text: &str) -> String {
    without(text, "ETCD_FORCE_NEW_CLUSTER=")
}

/// The rest of the first line with this prefix.
fn after<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(prefix))
}

fn without(text: &str, prefix: &str) -> String {
    let kept = text.lines().filter(|line| !line.starts_with(prefix));
    kept.flat_map(|line| [line, "\n"]).collect()
}

fn url(scheme: &str, address: IpAddr, port: u16) -> String {
    format!("{scheme}://{}", std::net::SocketAddr::new(address, port))
}

/// Rejects characters that systemd would interpret, because values are written unquoted.
fn validated<'a>(field: &str, value: &'a str) -> Result<&'a str, Problem> {
    let safe = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:,/=[]".contains(&byte);
    if !value.is_empty() && value.bytes().all(safe) {
        return Ok(value);
    }
    Err(Problem::new(
        Code::OptionInvalid,
        format!("{value:?} is not a valid value for an etcd option"),
    )
    .at(field)
    .because("only letters, digits and -_.:,/=[] are allowed")
    .next("use another name in the cluster file"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::{cluster_with_id, member_at, node_named};

    fn cluster() -> ClusterConfig {
        cluster_with_id("01J0000000000000000000000")
    }

    /// Renders the environment of n2, which joins with the member ID `id`.
    fn render_n2(address: &str, id: u64, initial: &[MemberAddress]) -> String {
        let address = address.parse().unwrap();
        let start = StartMode::Join(id);
        render(&cluster(), &node_named("n2"), address, start, initial).unwrap()
    }

    #[test]
    fn renders_a_joining_member_with_ipv6() {
        let initial = [
            member_at("n1", "https://10.0.0.1:2380"),
            member_at("n2", "https://[2001:db8::2]:2380"),
        ];
        let text = render_n2("2001:db8::2", 0xab, &initial);
        for line in [
            "ETCD_NAME=n2",
            "ETCD_LISTEN_PEER_URLS=https://[2001:db8::2]:2380",
            "ETCD_LISTEN_CLIENT_URLS=https://[2001:db8::2]:2379,https://127.0.0.1:2379",
            "ETCD_LISTEN_METRICS_URLS=http://[2001:db8::2]:2381,http://127.0.0.1:2381",
            "ETCD_INITIAL_CLUSTER=n1=https://10.0.0.1:2380,n2=https://[2001:db8::2]:2380",
            "ETCD_INITIAL_CLUSTER_STATE=existing",
            "ETCD_PRE_VOTE=true",
            "ETCD_CLIENT_CERT_AUTH=true",
            "ETCD_PEER_CLIENT_CERT_AUTH=true",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} not in\n{text}");
        }
        let expected = Identity {
            cluster: cluster().id,
            member: "ab".into(),
        };
        assert_eq!(identity(&text), Some(expected));
    }

    #[test]
    fn renders_the_bootstrap_member() {
        let address = "10.0.0.1".parse().unwrap();
        let initial = [member_at("n1", &peer_url(address))];
        let node = node_named("n1");
        let text = render(&cluster(), &node, address, StartMode::New, &initial).unwrap();
        assert!(text.contains("\nETCD_INITIAL_CLUSTER_STATE=new\n"));
        assert_eq!(identity(&text).unwrap().member, "first");
        assert_eq!(identity("ETCD_NAME=n1\n"), None);
    }

    #[test]
    fn a_member_with_data_does_not_bootstrap_or_join_again() {
        let initial = [
            member_at("n1", "https://10.0.0.1:2380"),
            member_at("n2", "https://10.0.0.2:2380"),
        ];
        let text = render_n2("10.0.0.2", 7, &initial);
        let after = without_initial_peers(&text);
        for line in [
            "ETCD_INITIAL_CLUSTER=n2=https://10.0.0.2:2380",
            "ETCD_INITIAL_CLUSTER_STATE=existing",
        ] {
            assert!(after.lines().any(|l| l == line), "{line} not in\n{after}");
        }
        assert_eq!(after.lines().count(), text.lines().count());
        assert_eq!(identity(&after), identity(&text));
        assert_eq!(without_initial_peers(&after), after);
    }

    #[test]
    fn a_recovery_is_forced_once() {
        let initial = [member_at("n2", "https://10.0.0.2:2380")];
        let text = render_n2("10.0.0.2", 7, &initial);
        assert_eq!(recovery_state(&text, "r1"), RecoveryState::No);
        let first = with_force_flag(&text, "r1");
        assert_eq!(recovery_state(&first, "r1"), RecoveryState::Forced);
        assert_eq!(identity(&first), identity(&text));
        let done = without_force_flag(&first);
        assert_eq!(recovery_state(&done, "r1"), RecoveryState::Done);
        // A restart or another order does not force it again, and a later recovery has a different ID.
        assert_eq!(
            recovery_state(&without_initial_peers(&done), "r1"),
            RecoveryState::Done
        );
        assert_eq!(recovery_state(&done, "r2"), RecoveryState::No);
        let second = with_force_flag(&done, "r2");
        assert_eq!(recovery_state(&second, "r2"), RecoveryState::Forced);
        assert_eq!(recovery_state(&second, "r1"), RecoveryState::No);
        assert_eq!(second.matches(FORCE).count(), 1);
    }

    #[test]
    fn no_value_breaks_out_of_its_line() {
        let address = "10.0.0.1".parse().unwrap();
        for hostile in [
            "",
            "n1\nETCD_FORCE_NEW_CLUSTER=true",
            "n1\\",
            "n 1",
            "n'1",
            "n\"1",
            "$HOME",
            "n1;",
            "n\u{e9}",
        ] {
            let assert_refused = |cluster: &ClusterConfig,
                                  name: &str,
                                  initial: &[MemberAddress]| {
                let refused = render(cluster, &node_named(name), address, StartMode::New, initial);
                assert_eq!(refused.unwrap_err().code, "option-invalid", "{hostile:?}");
            };
            let url = "https://10.0.0.1:2380";
            assert_refused(&cluster(), hostile, &[member_at("n1", url)]);
            if !hostile.is_empty() {
                assert_refused(&cluster(), "n1", &[member_at(hostile, url)]);
            }
            let cluster = cluster_with_id(hostile);
            assert_refused(&cluster, "n1", &[]);
        }
    }
}
