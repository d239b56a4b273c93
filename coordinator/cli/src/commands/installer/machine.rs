//! Makes a bare machine the coordinator and the first node. Each part ends by writing the file that says it is done.

use crate::args::{CONFIG_DIR, CONFIG_FILE, STATE_DIR};
use crate::bundle::LocalArtifact;
use crate::commands::local::{SYSTEMD, is_enrolled, systemctl};
use crate::download::packages::own_platform;
use crate::download::tool;
use crate::streams::Streams;
use nix::fcntl::{Flock, FlockArg};
use quorate_artifacts::supports_architecture;
use quorate_proto::coordinators::PACKAGE;
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::v1::{Code, Problem};
use quorate_setup::init::initialize;
use quorate_system::files::{self, problem};
use quorate_text::units::bytes;
use std::collections::BTreeSet;
use std::io::Write;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::Path;
use std::time::Duration;
use tokio::process::Command;
use tokio::time::{Instant, sleep};

const PORT: u16 = 7443;
const LOCK: &str = "/run/quorate-installer";
/// A new VM often runs unattended upgrades.
const DPKG_LOCK_WAIT: Duration = Duration::from_secs(300);
/// The coordinator, the agent and containerd each keep the content, and unpacked layers take twice as much again.
const COPIES: u64 = 5;
/// By default, the kubelet evicts pods below this share of free space.
const EVICTION_PERCENT: u64 = 15;

pub struct Machine<'a> {
    pub streams: &'a Streams,
    pub artifacts: Vec<LocalArtifact>,
}

pub fn has_coordinator() -> bool {
    Path::new(CONFIG_FILE).exists()
}

pub fn start(package: &str) -> Result<(), Problem> {
    systemctl(&["enable", "--now", "--quiet"], package)
}

pub fn is_running(package: &str) -> bool {
    systemctl(&["is-active", "--quiet"], package).is_ok()
}

pub fn lock() -> Result<Flock<std::fs::File>, Problem> {
    if !nix::unistd::geteuid().is_root() {
        return Err(
            Problem::new(Code::NotRoot, "the installer must run as root")
                .next("run it again with sudo"),
        );
    }
    files::make_folder(Path::new(LOCK), 0o700)?;
    files::lock(Path::new(LOCK), FlockArg::LockExclusiveNonblock).ok_or_else(|| {
        refused(
            "another installer is running on this machine",
            "wait until it has finished",
        )
    })
}

fn refused(what: impl Into<String>, next: &str) -> Problem {
    Problem::new(Code::RefusedInstaller, what).next(format!("{next}; nothing was changed"))
}

impl Machine<'_> {
    /// Returns the address for a new coordinator.
    pub fn check(&self, address: Option<IpAddr>) -> Result<SocketAddr, Problem> {
        if is_enrolled() {
            let next = "upload the file in the console, or run it on the coordinator that `quorate-agent status` names";
            return Err(refused(
                "this machine already belongs to a coordinator on another machine",
                next,
            ));
        }
        let own = own_platform();
        let all = self.artifacts.iter().map(|local| &local.artifact);
        let usable = all
            .clone()
            .filter(|one| supports_architecture(one, &own.architecture));
        let releases = Vec::from_iter(BTreeSet::from_iter(
            usable.flat_map(|one| one.releases.clone()),
        ));
        if !releases.is_empty() && !releases.contains(&own.release) {
            return Err(refused(
                format!(
                    "the installer has packages only for {}",
                    releases.join(", ")
                ),
                "use such a machine",
            ));
        }
        if !Path::new(SYSTEMD).exists() {
            return Err(refused(
                "this machine does not run systemd",
                "use a virtual or physical machine",
            ));
        }
        let payload = all.map(|one| one.size).sum::<u64>();
        if let Ok(disk) = nix::sys::statvfs::statvfs("/var/lib") {
            let [free, size] = [disk.blocks_available(), disk.blocks()]
                .map(|blocks| blocks * disk.fragment_size());
            if let Some(warning) = check_space(payload, free, size)? {
                self.streams.alert(&warning);
            }
        }
        let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
        let address = SocketAddr::new(choose_address(address, interfaces(), &routes)?, PORT);
        TcpListener::bind(address).map_err(|error| {
            refused(
                format!("cannot listen on {address}: {error}"),
                "stop the program that uses the port",
            )
        })?;
        Ok(address)
    }

    pub async fn set_up_coordinator(&self, address: SocketAddr) -> Result<(), Problem> {
        self.streams
            .note(format!("Setting up the coordinator at {address}."));
        self.install(PACKAGE).await?;
        initialize(
            Path::new(STATE_DIR),
            Path::new(CONFIG_DIR),
            &[address.to_string()],
        )
        .await
        .map(drop)
    }

    pub async fn enroll(&self, token: &str) -> Result<(), Problem> {
        self.streams.note("Enrolling this machine.");
        self.install(AGENT_PACKAGE).await?;
        // Other users could read the token in an argument.
        let pipe = std::io::pipe()
            .and_then(|(reader, mut writer)| writer.write_all(token.as_bytes()).map(|()| reader));
        let input = pipe.map_err(|error| Problem::new(Code::InputFailed, error.to_string()))?;
        let enrolled = tool::run_with(
            tool::command("quorate-agent").args(["enroll", "-"]),
            input.into(),
            |_| (),
        )
        .await;
        enrolled
            .map(drop)
            .map_err(|problem| problem.next("correct that, and run the installer again"))
    }

    /// Unlike apt, dpkg also continues an installation that was interrupted.
    async fn install(&self, package: &str) -> Result<(), Problem> {
        let own = own_platform();
        let found = self
            .artifacts
            .iter()
            .find(|one| one.artifact.package == package && own.supports(&one.artifact));
        let found = found.ok_or_else(|| {
            Problem::new(
                Code::MissingArtifact,
                format!("the installer has no {package} for {own}"),
            )
        })?;
        let folder = tempfile::tempdir()
            .map_err(|error| problem("create", &std::env::temp_dir(), &error))?;
        let mut dpkg = tool::command("dpkg");
        dpkg.args(["--install", "--refuse-downgrade", "--force-confold"])
            .arg(found.copy_into(folder.path())?);
        let installed = run_dpkg(self.streams, &mut dpkg).await;
        installed.map_err(|problem| problem.next("correct that, and run the installer again"))
    }
}

/// dpkg does not wait for its lock by itself.
pub async fn run_dpkg(streams: &Streams, dpkg: &mut Command) -> Result<(), Problem> {
    let begun = Instant::now();
    loop {
        match tool::run(dpkg).await {
            Err(problem)
                if problem.cause.contains("locked by") && begun.elapsed() < DPKG_LOCK_WAIT =>
            {
                streams.note("Waiting for another program that installs or removes packages.");
                sleep(Duration::from_secs(10)).await;
            }
            result => return result.map(drop),
        }
    }
}

/// The kubelet's share gets only a warning, because the vendor may have changed it.
fn check_space(payload: u64, free: u64, size: u64) -> Result<Option<String>, Problem> {
    let advised = COPIES * payload + size / 100 * EVICTION_PERCENT;
    let what = format!(
        "/var/lib has {} free, and needs {}",
        bytes(free),
        bytes(advised)
    );
    if free < COPIES * payload {
        return Err(refused(what, "enlarge the disk"));
    }
    Ok((free < advised).then(|| format!("warning: {what}, or Kubernetes may evict pods")))
}

/// The addresses that other machines may reach, with their interfaces.
fn interfaces() -> Vec<(String, IpAddr)> {
    let all = nix::ifaddrs::getifaddrs().into_iter().flatten();
    let running = all.filter(|one| {
        one.flags
            .contains(nix::net::if_::InterfaceFlags::IFF_RUNNING)
    });
    let addresses = running.filter_map(|one| {
        let four = one
            .address?
            .as_sockaddr_in()
            .map(|socket| socket.ip())
            .filter(|ip| !ip.is_link_local());
        let six = one
            .address?
            .as_sockaddr_in6()
            .map(|socket| socket.ip())
            .filter(|ip| !ip.is_unicast_link_local());
        Some((
            one.interface_name,
            four.map(IpAddr::V4).or(six.map(IpAddr::V6))?,
        ))
    });
    addresses.filter(|(_, ip)| !ip.is_loopback()).collect()
}

/// Changing the address later takes an outage, so it is not guessed among equal interfaces.
fn choose_address(
    given: Option<IpAddr>,
    mut all: Vec<(String, IpAddr)>,
    routes: &str,
) -> Result<IpAddr, Problem> {
    let listed = Vec::from_iter(all.iter().map(|(name, ip)| format!("{ip} on {name}"))).join(", ");
    let rank = |(name, ip): &(String, IpAddr)| {
        (
            !routes.contains(&format!("\n{name}\t00000000\t")),
            ip.is_ipv6(),
        )
    };
    all.retain(|(_, ip)| given.is_none_or(|given| given == *ip));
    let best = all.iter().min_by_key(|one| rank(one));
    let only = best.filter(|best| {
        all.iter()
            .all(|other| other.0 == best.0 || rank(other) != rank(best))
    });
    only.map(|(_, ip)| *ip).ok_or_else(|| {
        refused(
            "the installer needs one of this machine's addresses",
            "pass the one that other machines reach: --address IP",
        )
        .because(listed)
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_disk_holds_the_unpacked_images_and_the_kubelets_share() {
        let warns = |free| {
            super::check_space(10, free, 100)
                .ok()
                .map(|warning| warning.is_some())
        };
        assert_eq!([49, 64, 65].map(warns), [None, Some(true), Some(false)]);
    }

    #[test]
    fn the_address_is_the_given_one_or_the_default_routes_or_the_only_interfaces() {
        let all = [("a", "fd00::1"), ("a", "10.0.0.1"), ("b", "10.0.1.1")]
            .map(|(name, ip)| (name.to_owned(), ip.parse().unwrap()));
        for (given, count, routes, expected) in [
            ("", 2, "", "10.0.0.1"),
            ("", 3, "Iface\nb\t00000000\t", "10.0.1.1"),
            ("fd00::1", 3, "", "fd00::1"),
            ("", 3, "", ""),
            ("10.9.9.9", 2, "", ""),
        ] {
            let chosen = super::choose_address(given.parse().ok(), all[..count].to_vec(), routes);
            assert_eq!(chosen.ok(), expected.parse().ok());
        }
    }
}
