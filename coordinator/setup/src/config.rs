//! The daemon's configuration, `/etc/quorate/coordinator.yaml`. Written by `quorate init`.

use quorate_proto::token::{Address, MAX_ADDRESSES, parse_endpoint};
use quorate_proto::v1::{Code, Problem};
use quorate_system::files;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

/// The default offset of the enrollment port from the main port.
const ENROLL_OFFSET: u16 = 1;
pub const CONSOLE_OFFSET: u16 = 2;
/// The metrics address that `quorate init` configures.
pub const METRICS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7446);
const MAX_CONFIG_BYTES: usize = 64 * 1024;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The host:port at which agents and operators reach this coordinator.
    pub advertise: String,
    /// Additional addresses. Agents try all of them in turn.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advertise_also: Vec<String>,
    pub listen: SocketAddr,
    /// Defaults to the port after that of `listen`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enroll_listen: Option<SocketAddr>,
    /// The host:port that new nodes try first for enrollment. Defaults to the advertised host and the enrollment port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enroll_advertise: Option<String>,
    /// The plain HTTP address of the metrics and health endpoints. They are disabled if it is unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics: Option<SocketAddr>,
    #[serde(default, skip_serializing_if = "quorate_proto::is_default")]
    pub console: ConsoleConfig,
    pub state_dir: PathBuf,
}

/// The web console, which is off until `quorate console` turns it on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConsoleConfig {
    /// Defaults to the second port after that of the coordinator's `listen`.
    pub listen: Option<SocketAddr>,
    /// The address in sign-in links. Defaults to the advertised host and the console's port.
    pub url: Option<String>,
    /// PEM files. They default to the coordinator's own serving certificate.
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
}

pub struct ConsoleSettings {
    pub listen: SocketAddr,
    /// The address in links. Without one, it is made of `host` and the listener's port.
    pub url: Option<String>,
    pub host: String,
    /// The files of the user's own certificate and key.
    pub certificate: Option<(PathBuf, PathBuf)>,
}

impl ConsoleSettings {
    /// The address in links. It has `virtual_ip` instead of this machine, if there is one.
    pub fn address(&self, virtual_ip: Option<std::net::IpAddr>, port: u16) -> String {
        self.url.clone().unwrap_or_else(|| match virtual_ip {
            Some(ip) => format!("https://{}", SocketAddr::new(ip, port)),
            None => format!("https://{}:{port}", self.host),
        })
    }
}

fn unreadable(path: &Path, error: &std::io::Error) -> Problem {
    let folder = path.parent().unwrap_or(path);
    let next = match error.kind() == std::io::ErrorKind::PermissionDenied {
        true => format!(
            "as root: chmod 755 {}; chmod 644 {}",
            folder.display(),
            path.display()
        ),
        false => "quorate init".to_owned(),
    };
    files::problem("read", path, error).next(next)
}

impl Config {
    pub fn load(path: &Path) -> Result<Self, Problem> {
        let text = std::fs::read_to_string(path).map_err(|error| unreadable(path, &error))?;
        Config::parse(&text).map_err(|problem| problem.at(path.display().to_string()))
    }

    pub fn parse(text: &str) -> Result<Self, Problem> {
        let wrong = |cause: &str| {
            Problem::new(
                Code::InvalidConfig,
                "the coordinator's configuration is invalid",
            )
            .because(cause)
            .next("correct it: man quorate-coordinator-file")
        };
        if text.len() > MAX_CONFIG_BYTES {
            return Err(wrong("it is too long"));
        }
        let config: Config = quorate_proto::yaml::from_str(text).map_err(|error| {
            wrong(&error.render_with_formatter(&serde_saphyr::UserMessageFormatter))
        })?;
        for address in config.addresses()? {
            parse_endpoint(&address.session)?;
            parse_endpoint(&address.enroll)?;
        }
        if config.advertise_also.len() >= MAX_ADDRESSES {
            return Err(wrong(&format!(
                "it has more than {MAX_ADDRESSES} addresses to advertise"
            )));
        }
        if !config.state_dir.is_absolute() {
            return Err(wrong("state_dir is not an absolute path"));
        }
        let console = &config.console;
        if console.certificate.is_some() != console.key.is_some() {
            return Err(wrong(
                "console.certificate and console.key must be set together",
            ));
        }
        let is_origin = |url: &str| {
            url.strip_prefix("https://").is_some_and(|it| {
                it.trim_end_matches('/')
                    .parse::<http::uri::Authority>()
                    .is_ok()
            })
        };
        if !console.url.as_deref().is_none_or(is_origin) {
            return Err(wrong(
                "console.url is not an address without a path, such as https://console.example.com",
            ));
        }
        Ok(config)
    }

    pub fn enroll_listen(&self) -> Result<SocketAddr, Problem> {
        if let Some(address) = self.enroll_listen {
            return Ok(address);
        }
        // Port 0 lets the system choose a port.
        let port = match self.listen.port() {
            0 => Some(0),
            port => port.checked_add(ENROLL_OFFSET),
        };
        let port = port.ok_or_else(|| {
            Problem::new(
                Code::InvalidConfig,
                "the port of `listen` is too high to derive the enrollment port from it",
            )
            .next("set enroll_listen")
        })?;
        Ok(SocketAddr::new(self.listen.ip(), port))
    }

    pub fn console_settings(&self) -> ConsoleSettings {
        let port = match self.listen.port() {
            0 => 0,
            port => port.saturating_add(CONSOLE_OFFSET),
        };
        let console = self.console.clone();
        let (host, _) = self.advertise.rsplit_once(':').unwrap_or_default();
        ConsoleSettings {
            listen: console
                .listen
                .unwrap_or(SocketAddr::new(self.listen.ip(), port)),
            url: console.url,
            host: host.to_owned(),
            certificate: console.certificate.zip(console.key),
        }
    }

    /// The main, enrollment and console listeners.
    pub fn listeners(&self) -> Result<[SocketAddr; 3], Problem> {
        Ok([
            self.listen,
            self.enroll_listen()?,
            self.console_settings().listen,
        ])
    }

    /// Every advertised address, the preferred one first.
    pub fn advertised(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.advertise).chain(&self.advertise_also)
    }

    /// Every advertised address with its enrollment address.
    pub fn addresses(&self) -> Result<Vec<Address>, Problem> {
        let port = self.enroll_listen()?.port();
        let beside = |session: &String| {
            let (host, _) = session.rsplit_once(':').unwrap_or((session, ""));
            Address {
                enroll: format!("{host}:{port}"),
                session: session.clone(),
            }
        };
        let mut addresses: Vec<Address> = self.advertised().map(beside).collect();
        if let (Some(enroll), Some(first)) = (&self.enroll_advertise, addresses.first_mut()) {
            first.enroll.clone_from(enroll);
        }
        Ok(addresses)
    }

    /// The advertised hosts, which become SANs of the serving certificate.
    pub fn hosts(&self) -> Result<Vec<String>, Problem> {
        self.advertised()
            .map(|address| Ok(parse_endpoint(address)?.host))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: &str =
        "advertise: '[fd00::1]:7443'\nlisten: '[::]:7443'\nstate_dir: /var/lib/quorate\n";

    #[test]
    fn a_denied_read_names_the_permissions() {
        let folder = tempfile::tempdir().unwrap();
        let closed = folder.path().join("etc");
        files::make_folder(&closed, 0o700).unwrap();
        let denied = std::io::ErrorKind::PermissionDenied.into();
        let problem = unreadable(&closed.join("coordinator.yaml"), &denied);
        assert!(problem.cause.contains("/etc has mode 0700"), "{problem}");
        assert!(problem.next.contains("chmod 755"), "{problem}");
    }

    #[test]
    fn enrollment_defaults_to_the_next_port() {
        let config = Config::parse(FULL).unwrap();
        assert_eq!(config.enroll_listen().unwrap().to_string(), "[::]:7444");
        let enrollment = |config: &Config| config.addresses().unwrap()[0].enroll.clone();
        assert_eq!(enrollment(&config), "[fd00::1]:7444");
        let other = format!("{FULL}enroll_listen: 10.0.0.1:9000\n");
        let config = Config::parse(&other).unwrap();
        assert_eq!(enrollment(&config), "[fd00::1]:9000");
        let mapped = format!("{other}enroll_advertise: join.example:443\n");
        let config = Config::parse(&mapped).unwrap();
        assert_eq!(enrollment(&config), "join.example:443");
    }

    proptest::proptest! {
        #![proptest_config(crate::fuzz::config())]

        #[test]
        fn fuzz_the_configuration(text in crate::fuzz::damaged_text(&[FULL])) {
            if let Ok(config) = Config::parse(&text) {
                proptest::prop_assert!(config.hosts().is_ok() && config.enroll_listen().is_ok());
            }
        }
    }

    #[test]
    fn several_addresses() {
        let text = format!("{FULL}advertise_also: ['q.example:443', '10.0.0.5:7443']\n");
        let config = Config::parse(&text).unwrap();
        let addresses = config.addresses().unwrap();
        let enrollments: Vec<&str> = addresses.iter().map(|it| it.enroll.as_str()).collect();
        assert_eq!(
            enrollments,
            ["[fd00::1]:7444", "q.example:7444", "10.0.0.5:7444"]
        );
        assert_eq!(addresses[1].session, "q.example:443");
        assert_eq!(
            config.hosts().unwrap(),
            ["fd00::1", "q.example", "10.0.0.5"]
        );
    }

    #[test]
    fn the_metrics_address_is_optional() {
        assert_eq!(Config::parse(FULL).unwrap().metrics, None);
        let config = Config::parse(&format!("{FULL}metrics: '[::1]:9000'\n")).unwrap();
        assert_eq!(config.metrics.unwrap().to_string(), "[::1]:9000");
    }

    #[test]
    fn invalid_configurations_are_rejected() {
        for wrong in [
            "",
            "advertise: a",
            &FULL.replace("7443'\nlisten", "99999'\nlisten"),
            &FULL.replace("/var", "var"),
            &FULL.replace("[::]:7443", "[::]:65535"),
            &format!("{FULL}listne: 10.0.0.1:1\n"),
            &format!("{FULL}metrics: 7446\n"),
            &format!("{FULL}advertise_also: [a]\n"),
            &format!("{FULL}advertise_also: ['a:1', 'b:1', 'c:1', 'd:1']\n"),
        ] {
            assert!(Config::parse(wrong).is_err(), "{wrong}");
        }
    }
}
