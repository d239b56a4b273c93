//! Manages the Debian package's etcd.service and quorate's drop-in for it.

use super::environment::without_initial_peers;
use super::{data_folder, environment_file};
use crate::host::{files, logs, service};
use crate::instance::Instance;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};

pub const DROP_IN_FILE: &str = "/etc/systemd/system/etcd.service.d/quorate.conf";
/// Log lines quoted when the unit fails. etcd logs the reason in its last lines.
const LOG_LINES: usize = 8;

/// Without an environment file the unit does nothing, even if the package starts it. A joining member reports ready only once it has
/// caught up, however long that takes. A removed member exits successfully and stays down; any other exit causes a restart.
/// On stop, etcd gives its clients and the next leader about 20 s. A member without quorum may hang, and can be killed safely.
/// etcd would reach its peers through a proxy that systemd gives to all units.
const DROP_IN: &str = "\
[Unit]
ConditionPathExists=/etc/quorate/etcd/etcd.env
StartLimitIntervalSec=0

[Service]
Environment=
EnvironmentFile=
EnvironmentFile=/etc/quorate/etcd/etcd.env
UnsetEnvironment=http_proxy https_proxy HTTP_PROXY HTTPS_PROXY
ExecStart=
ExecStart=/usr/bin/etcd
TimeoutStartSec=infinity
TimeoutStopSec=30s
Restart=on-failure
RestartSec=1s
";

/// The coordinators' etcd has no package, so its file is a whole unit. It does not wait for etcd to be ready, because a machine must
/// finish booting without a quorum.
const COORDINATORS_UNIT: &str = "\
[Unit]
Description=etcd of the quorate coordinators
After=network-online.target
Wants=network-online.target
ConditionPathExists=/etc/quorate/coordinator-etcd/etcd.env
StartLimitIntervalSec=0

[Service]
Type=exec
User=quorate
EnvironmentFile=/etc/quorate/coordinator-etcd/etcd.env
UnsetEnvironment=http_proxy https_proxy HTTP_PROXY HTTPS_PROXY
ExecStart=/usr/local/lib/quorate-etcd/etcd
TimeoutStopSec=30s
Restart=on-failure
RestartSec=1s
OOMScoreAdjust=-900
LimitNOFILE=65536
NoNewPrivileges=yes
ProtectSystem=strict
ProtectHome=yes
ReadWritePaths=/var/lib/quorate-etcd
InaccessiblePaths=-/var/lib/quorate

[Install]
WantedBy=multi-user.target
";

pub fn name() -> &'static str {
    Instance::current().etcd_unit()
}

pub async fn write_drop_in(paths: &Paths) -> Result<(), Problem> {
    let text = match Instance::current() {
        Instance::Node => DROP_IN,
        Instance::Coordinator => COORDINATORS_UNIT,
    };
    service::install_at(&paths.at(DROP_IN_FILE), name(), text).await
}

/// Enables and starts the unit with these options. It does not wait; see [`super::health`].
pub async fn run(paths: &Paths, options: &str) -> Result<(), Problem> {
    let file = environment_file(paths);
    let present = files::read_optional(&file)?.unwrap_or_default();
    let has_data = data_folder(paths).join("member").exists();
    if !options_match(&String::from_utf8_lossy(&present), options, has_data) {
        // A process from an earlier attempt may be running with different options.
        service::stop(name()).await?;
        files::write_atomic(&file, options.as_bytes(), 0o644)?;
    }
    start(paths).await
}

/// Enables and starts the unit with the existing options.
pub async fn start(paths: &Paths) -> Result<(), Problem> {
    write_drop_in(paths).await?;
    service::enable(name()).await?;
    service::reset_failed(name()).await?;
    service::start_no_wait(name()).await
}

/// Rewrites the options with [`without_initial_peers`], once the member has its data.
pub fn remove_initial_peers(paths: &Paths) -> Result<(), Problem> {
    let file = environment_file(paths);
    let text = without_initial_peers(&files::read_text(&file)?);
    files::write_if_changed(&file, text.as_bytes(), 0o644).map(|_| ())
}

/// Whether the file already has the requested options.
fn options_match(present: &str, requested: &str, has_data: bool) -> bool {
    present == requested
        || (has_data && without_initial_peers(present) == without_initial_peers(requested))
}

/// An error with the last log lines, if the unit has failed or keeps restarting.
pub async fn failure() -> Result<Option<Problem>, Problem> {
    let state = service::active_state(name()).await?;
    let restarts = service::property(name(), "NRestarts").await?;
    if !has_failed(&state, &restarts) {
        return Ok(None);
    }
    let log = logs::unit_tail(name(), LOG_LINES).await;
    Ok(Some(
        Problem::new(
            Code::EtcdDoesNotStart,
            format!("{} is {state} after {restarts} restarts", name()),
        )
        .at(name())
        .because(log.join("\n"))
        .next("quorate logs NODE etcd"),
    ))
}

/// A few restarts are tolerated, because an address may not be up yet at boot, or the member may be added a moment later.
fn has_failed(state: &str, restarts: &str) -> bool {
    const MAX_RESTARTS: u32 = 3;
    state == "failed"
        || restarts
            .parse()
            .is_ok_and(|count: u32| count > MAX_RESTARTS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_rewritten_only_if_they_differ() {
        let text = |members: &str| {
            format!(
                "ETCD_NAME=n1\nETCD_INITIAL_ADVERTISE_PEER_URLS=u\nETCD_INITIAL_CLUSTER={members}\n"
            )
        };
        let requested = text("n1=u,n2=v");
        let own = text("n1=u");
        for (present, has_data, same) in [
            (requested.as_str(), false, true),
            (own.as_str(), true, true),
            // A member without data needs the list of members to join.
            (own.as_str(), false, false),
            ("", true, false),
            ("ETCD_NAME=n2\n", true, false),
        ] {
            assert_eq!(
                options_match(present, &requested, has_data),
                same,
                "{present:?}"
            );
        }
    }

    #[test]
    fn distinguishes_a_failed_unit_from_a_slow_start() {
        for (state, restarts, failed) in [
            ("activating", "0", false),
            ("active", "3", false),
            ("activating", "4", true),
            ("failed", "0", true),
            ("inactive", "", false),
        ] {
            assert_eq!(has_failed(state, restarts), failed, "{state} {restarts}");
        }
    }
}
