//! Commands that do not call a coordinator: `init`, `serve`, `version`, `completions` and `man`.

use crate::Serve;
use crate::args::{CONFIG_DIR, Cli, InitArgs, ServeArgs, SetupArgs};
use crate::context::SYSTEM_CONTEXT;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::streams::Streams;
use clap::CommandFactory;
use clap_complete::Shell;
use nix::unistd::geteuid;
use quorate_proto::environment;
use quorate_proto::v1::{Code, Problem};
use quorate_setup::config::Config;
use quorate_setup::init::{InitReport, config_files, initialize, open_config_folder};
use quorate_system::files::problem;
use std::path::Path;
use std::process::Stdio;
use tracing_subscriber::EnvFilter;

pub(super) const UNIT: &str = "quorate-coordinator.service";
/// Exists if systemd is the init system; see sd_booted(3).
pub(super) const SYSTEMD: &str = "/run/systemd/system";
const AGENT_IDENTITY: &str = "/var/lib/quorate-agent/identity";

/// Whether this machine has an agent that belongs to a coordinator.
pub(super) fn is_enrolled() -> bool {
    Path::new(AGENT_IDENTITY).exists()
}

pub async fn init(streams: &Streams, args: &InitArgs) -> Outcome<Exit> {
    if mend(streams, &args.setup.config_dir)? {
        start(streams, &args.setup)?;
        return Ok(Exit::Ok);
    }
    let report = initialize(
        &args.setup.state_dir,
        &args.setup.config_dir,
        &args.advertise,
    );
    let report = report.await.map_err(suggest_root)?;
    streams.note(init_summary(&report));
    let started = start(streams, &args.setup)?;
    streams.note(next_steps(started, &report));
    Ok(Exit::Ok)
}

/// Lets an existing coordinator read its configuration. Returns whether it could not.
pub(super) fn mend(streams: &Streams, config_dir: &Path) -> Result<bool, Problem> {
    let [config, _] = config_files(config_dir);
    let was_closed = config.exists() && open_config_folder(config_dir)?;
    if was_closed {
        streams.note(format!(
            "This machine's coordinator could not enter {}, which now has mode 0755. Its configuration is unchanged.",
            config_dir.display()
        ));
    }
    Ok(was_closed)
}

/// Suggests sudo to a non-root user if the problem has no next step of its own.
pub(super) fn suggest_root(problem: Problem) -> Problem {
    match problem.next.is_empty() && !geteuid().is_root() {
        true => problem.next("run it as root, or with sudo"),
        false => problem,
    }
}

fn init_summary(report: &InitReport) -> String {
    let owner = match &report.owner {
        Some(owner) => format!(" (owned by {owner})"),
        None => String::new(),
    };
    format!(
        "Coordinator initialized.\n\
         \x20 Configuration:  {}\n\
         \x20 State:          {}{owner}\n\
         \x20 Context:        {}\n\
         \x20 CA pin:         {}",
        report.config.display(),
        report.state_dir.display(),
        report.context.display(),
        report.pin,
    )
}

pub(super) fn start(streams: &Streams, args: &SetupArgs) -> Outcome<bool> {
    // The unit reads only the default configuration directory.
    let is_default = args.config_dir == Path::new(CONFIG_DIR);
    if args.no_start || !is_default || !Path::new(SYSTEMD).exists() {
        return Ok(false);
    }
    systemctl(&["enable", "--now"], UNIT)?;
    streams.note(format!("{UNIT} is enabled and running."));
    Ok(true)
}

pub(super) fn systemctl(command: &[&str], unit: &str) -> Result<(), Problem> {
    let status = environment::command("systemctl")
        .args(command)
        .arg(unit)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .status()
        .map_err(|error| Problem::new(Code::StartFailed, error.to_string()).at("systemctl"))?;
    match status.success() {
        true => Ok(()),
        false => Err(Problem::new(
            Code::StartFailed,
            format!("systemctl {} {unit} has failed", command.join(" ")),
        )
        .because(last_words(unit))
        .next(format!("systemctl status {unit}; journalctl -u {unit}"))),
    }
}

/// What the unit's program has last written, without systemd's own lines. Empty if the journal cannot be read.
fn last_words(unit: &str) -> String {
    let name = unit.trim_end_matches(".service");
    let journal = environment::command("journalctl")
        .args(["--quiet", "--output=cat", "--since=-1min", "--lines=4"])
        .arg(format!("_SYSTEMD_UNIT={name}.service"))
        .output();
    let text = journal.map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&text).trim().to_owned()
}

fn next_steps(started: bool, report: &InitReport) -> String {
    let mut steps = Vec::new();
    let is_default = report.context == Path::new(SYSTEM_CONTEXT);
    if !started && is_default {
        steps.push(format!(
            "Start the coordinator:  systemctl enable --now {UNIT}"
        ));
    } else if !started {
        let config = report.config.display();
        steps.push(format!(
            "Start the coordinator:  quorate serve --config {config}"
        ));
    }
    if !is_default {
        steps.push(format!(
            "Select the context:     export QUORATE_CONTEXT={}",
            report.context.display()
        ));
    }
    steps.push("Create a join token:    quorate token create --node NAME".to_owned());
    steps.push("List enrolled nodes:    quorate node list".to_owned());
    steps.push("Create a cluster:       quorate apply -f cluster.yaml".to_owned());
    format!("Next steps:\n  {}", steps.join("\n  "))
}

/// Runs until the service manager stops it. Logs go to standard error.
pub async fn serve(streams: &Streams, args: ServeArgs, daemon: Serve) -> Outcome<Exit> {
    let filter = EnvFilter::try_from_env("QUORATE_LOG").unwrap_or_else(|_| EnvFilter::new("info"));
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| quorate_system::log::Writer)
        .with_ansi(streams.err_style().color);
    // The journal adds its own timestamps.
    if std::env::var_os("JOURNAL_STREAM").is_some() {
        log.without_time().init();
    } else {
        log.init();
    }
    let config = Config::load(&args.config)?;
    daemon(config).await.map_err(serve_failure)?;
    Ok(Exit::Ok)
}

/// The problem that stopped the daemon, or else its whole error chain.
fn serve_failure(error: anyhow::Error) -> Failure {
    match error.downcast::<Problem>() {
        Ok(problem) => problem.into(),
        Err(error) => Problem::new(Code::ServeFailed, format!("{error:#}")).into(),
    }
}

pub fn version(streams: &Streams) -> Outcome<Exit> {
    streams.print(&format!("quorate {}\n", env!("CARGO_PKG_VERSION")))?;
    Ok(Exit::Ok)
}

pub fn completions(streams: &Streams, shell: Shell) -> Outcome<Exit> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "quorate", &mut script);
    streams.print(&String::from_utf8_lossy(&script))?;
    Ok(Exit::Ok)
}

/// Writes one man page per command, for the packages.
pub fn man(folder: &Path) -> Outcome<Exit> {
    let fail = |error: std::io::Error| problem("write", folder, &error);
    std::fs::create_dir_all(folder).map_err(fail)?;
    clap_mangen::generate_to(Cli::command(), folder).map_err(fail)?;
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::assert_contains;

    #[test]
    fn init_prints_a_summary_and_next_steps() {
        let mut report = InitReport {
            config: "/etc/quorate/coordinator.yaml".into(),
            context: SYSTEM_CONTEXT.into(),
            state_dir: "/var/lib/quorate".into(),
            owner: Some("quorate".into()),
            pin: "sha256:00".into(),
        };
        assert_contains(
            &init_summary(&report),
            "State:          /var/lib/quorate (owned by quorate)\n",
        );
        let steps = next_steps(true, &report);
        assert!(!steps.contains("systemctl"), "{steps}");
        assert!(!steps.contains("export"), "{steps}");
        let steps = next_steps(false, &report);
        assert_contains(&steps, "systemctl enable --now quorate-coordinator.service");
        report.context = "/tmp/context.yaml".into();
        let steps = next_steps(false, &report);
        assert_contains(&steps, "serve --config /etc/quorate/coordinator.yaml");
        assert_contains(&steps, "export QUORATE_CONTEXT=/tmp/context.yaml");
    }

    #[test]
    fn writes_a_man_page_per_command() {
        let folder = tempfile::tempdir().unwrap();
        man(folder.path()).unwrap();
        for page in ["quorate.1", "quorate-apply.1", "quorate-token-create.1"] {
            let text = std::fs::read_to_string(folder.path().join(page)).unwrap();
            assert!(text.starts_with(".ie") || text.contains(".TH"), "{page}");
        }
        let main = std::fs::read_to_string(folder.path().join("quorate.1")).unwrap();
        assert_contains(&main, "Refused by a safety rule");
    }
}
