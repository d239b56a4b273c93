//! `quorate init`: creates the CA, the store, the configuration and root's context. The configuration is written last, so an interrupted
//! init can be run again and a finished one cannot.

mod folders;
mod ownership;
mod privileges;
pub mod standby;

pub use folders::{CONFIG_DIR, make_config_folder, make_state_folder, open_config_folder};
pub use privileges::as_owner;
pub(crate) use privileges::with_owner;

use crate::config::{Config, METRICS};
use crate::context_file::ContextFile;
use nix::unistd::{User, geteuid};
use quorate_access::auth::{Auth, Files, server_names};
use quorate_pki::KeyRequest;
use quorate_proto::token::parse_endpoint;
use quorate_proto::v1::{Code, CreateUserRequest, Problem};
use quorate_store::Store;
use quorate_system::clock;
use quorate_system::files::{hostname, write_atomic};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Created by the Debian package.
const DAEMON_USER: &str = "quorate";
const FIRST_ADMIN: &str = "root";
const ADMIN_VALIDITY_SECONDS: u32 = 365 * 24 * 3600;
/// Exists unless IPv6 is disabled.
const IPV6: &str = "/proc/net/if_inet6";

#[derive(Clone, Debug, PartialEq)]
pub struct InitReport {
    pub config: PathBuf,
    /// Root's context file. It contains a private key and has mode 0600.
    pub context: PathBuf,
    pub state_dir: PathBuf,
    /// The new owner of the state, or `None` if the caller keeps it.
    pub owner: Option<String>,
    /// The CA pin, as embedded in join tokens.
    pub pin: String,
}

/// `advertise` lists host:port addresses, the preferred one first. Fails if a coordinator already exists.
pub async fn initialize(
    state_dir: &Path,
    config_dir: &Path,
    advertise: &[String],
) -> Result<InitReport, Problem> {
    let config = config_for(state_dir, advertise)?;
    let [config_path, _] = config_files(config_dir);
    if config_path.exists() {
        return Err(Problem::new(
            Code::ExistsCoordinator,
            "this machine already has a coordinator",
        )
        .at(config_path.display().to_string())
        .next("quorate status; to start over, stop it and move its state and configuration away"));
    }
    make_state_folder(state_dir)?;
    make_config_folder(config_dir)?;
    let (context, pin) = as_owner(state_dir, make_state(&config)).await?;
    write_configuration(&config, config_dir, &context, pin)
}

/// The daemon's configuration and root's context.
pub fn config_files(config_dir: &Path) -> [PathBuf; 2] {
    ["coordinator.yaml", "context.yaml"].map(|name| config_dir.join(name))
}

/// The last step of an init or a restore: writes root's context, gives the state to the daemon, and writes the configuration.
pub(crate) fn write_configuration(
    config: &Config,
    config_dir: &Path,
    context: &ContextFile,
    pin: String,
) -> Result<InitReport, Problem> {
    let [config_path, context_path] = config_files(config_dir);
    write_atomic(&context_path, context.to_file_text().as_bytes(), 0o600)?;
    let owner = chown_to_daemon(&config.state_dir)?;
    write_atomic(&config_path, config_text(config)?.as_bytes(), 0o644)?;
    Ok(InitReport {
        config: config_path,
        context: context_path,
        state_dir: config.state_dir.clone(),
        owner,
        pin,
    })
}

async fn make_state(config: &Config) -> Result<(ContextFile, String), Problem> {
    let files = Files::new(&config.state_dir);
    if !files.ca_key().exists() {
        files.create_ca(clock::now())?;
    }
    let store = Store::open(&config.state_dir.join("store"))?;
    first_admin(config, store, "init").await
}

/// The configuration that `init` writes for these addresses.
pub(crate) fn config_for(state_dir: &Path, advertise: &[String]) -> Result<Config, Problem> {
    let (first, also) = advertise
        .split_first()
        .ok_or_else(|| Problem::new(Code::EndpointMalformed, "there is no address to advertise"))?;
    let config = Config {
        advertise: first.clone(),
        advertise_also: also.to_vec(),
        listen: listen_address(&parse_endpoint(first)?)?,
        enroll_listen: None,
        enroll_advertise: None,
        metrics: Some(METRICS),
        console: Default::default(),
        state_dir: state_dir.to_owned(),
    };
    // Fail before anything is created if the daemon would reject the configuration.
    config_text(&config)?;
    Ok(config)
}

/// Creates root's admin context and closes the store. Also returns the CA pin.
pub(crate) async fn first_admin(
    config: &Config,
    store: Store,
    who: &str,
) -> Result<(ContextFile, String), Problem> {
    let store = Arc::new(store);
    let names = server_names(&config.hosts()?, &hostname())?;
    let auth = Auth::open(&config.state_dir, names, Arc::clone(&store))?;
    let key = KeyRequest::generate().map_err(quorate_access::auth::problem)?;
    let request = CreateUserRequest {
        name: FIRST_ADMIN.to_owned(),
        role: "admin".to_owned(),
        csr_pem: key.csr_pem.clone(),
        validity_seconds: ADMIN_VALIDITY_SECONDS,
    };
    let granted = auth.create_user(who, &request).await?;
    store.close().await;
    let context = ContextFile {
        name: "local".to_owned(),
        server: config.advertise.clone(),
        ca_pem: granted.ca_bundle_pem,
        cert_pem: granted.certificate_pem,
        key_pem: key.key_pem,
    };
    Ok((context, auth.pin()))
}

/// The wildcard address with the advertised port.
fn listen_address(endpoint: &quorate_proto::v1::Endpoint) -> Result<SocketAddr, Problem> {
    let port = u16::try_from(endpoint.port)
        .map_err(|_| Problem::new(Code::EndpointMalformed, "the port is out of range"))?;
    let any: IpAddr = match Path::new(IPV6).exists() {
        true => Ipv6Addr::UNSPECIFIED.into(),
        false => Ipv4Addr::UNSPECIFIED.into(),
    };
    Ok(SocketAddr::new(any, port))
}

pub(crate) fn config_text(config: &Config) -> Result<String, Problem> {
    let body = serde_saphyr::to_string(config)
        .map_err(|error| Problem::new(Code::Internal, format!("cannot write YAML: {error}")))?;
    // Validate now rather than when the daemon starts.
    Config::parse(&body)?;
    Ok(format!(
        "# Made by `quorate init`. Restart the coordinator after a change.\n{body}"
    ))
}

/// Unit tests keep their state: the daemon's user cannot reach their directories, and they share sled's threads, some of which would keep
/// that user's privileges.
static KEEPS_OWNER: AtomicBool = AtomicBool::new(cfg!(test));

/// For the unit tests of other crates. The feature alone must change nothing, because the packages of the host tests have it too.
#[cfg(feature = "testing")]
pub fn keep_owner() {
    KEEPS_OWNER.store(true, Ordering::Relaxed);
}

/// Makes the daemon's user the owner of the state, and returns its name.
fn chown_to_daemon(state_dir: &Path) -> Result<Option<String>, Problem> {
    let Some(user) = daemon_user()? else {
        return Ok(None);
    };
    ownership::chown_tree(state_dir, &user)?;
    Ok(Some(user.name))
}

/// `None` if the daemon will run as the caller, who is not root or lacks the package.
fn daemon_user() -> Result<Option<User>, Problem> {
    if KEEPS_OWNER.load(Ordering::Relaxed) || !geteuid().is_root() {
        return Ok(None);
    }
    User::from_name(DAEMON_USER).map_err(|errno| {
        Problem::new(Code::UserUnknown, format!("cannot look up a user: {errno}")).at(DAEMON_USER)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    async fn init(folder: &Path, address: &str) -> Result<InitReport, Problem> {
        let state = folder.join("state");
        let config = folder.join("etc");
        initialize(&state, &config, &[address.to_owned()]).await
    }

    #[tokio::test]
    async fn init_runs_only_once() {
        let folder = tempfile::tempdir().unwrap();
        let state = folder.path().join("state");
        let report = init(folder.path(), "10.0.0.1:7443").await.unwrap();
        let read = Config::load(&report.config).unwrap();
        assert_eq!(
            (read.advertise.as_str(), read.listen.port()),
            ("10.0.0.1:7443", 7443)
        );
        assert_eq!(read.state_dir, state);
        // This holds even on a machine that has the daemon's user.
        assert_eq!(report.owner, None);
        let text = std::fs::read_to_string(&report.config).unwrap();
        assert!(text.contains("\nmetrics: 127.0.0.1:7446\n"), "{text}");
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&report.context), 0o600);
        assert_eq!(mode(&state), 0o700);
        assert_eq!(mode(&state.join("ca/ca.key")), 0o600);

        let before = std::fs::read(state.join("ca/ca.crt")).unwrap();
        let again = init(folder.path(), "10.0.0.2:7443").await.unwrap_err();
        assert_eq!(again.code, "exists-coordinator");
        assert_eq!(std::fs::read(state.join("ca/ca.crt")).unwrap(), before);
    }

    #[tokio::test]
    async fn an_interrupted_init_can_be_repeated() {
        let folder = tempfile::tempdir().unwrap();
        let first = init(folder.path(), "a.example:7443").await.unwrap();
        std::fs::remove_file(&first.config).unwrap();
        let second = init(folder.path(), "a.example:7443").await.unwrap();
        assert_eq!(first.pin, second.pin);
    }

    #[tokio::test]
    async fn a_wrong_address_changes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        for wrong in ["", "host", "host:0", "http://host:1", "host:65535"] {
            let refused = initialize(folder.path(), folder.path(), &[wrong.to_owned()]).await;
            assert!(refused.is_err(), "{wrong}");
        }
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
