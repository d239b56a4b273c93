//! The command line of the agent.

use crate::daemon;
use crate::daemon::status::Status;
use crate::helm;
use crate::host::{files, key_pair};
use crate::instance::Instance;
use crate::isolation;
use crate::kubeadm::etcd_data_guard;
use crate::link::enroll::{self, Options};
use crate::orders::install::prepare_host;
use crate::orders::snapshot::import;
use crate::orders::uninstall;
use crate::paths::Paths;
use crate::state::identity::not_enrolled;
use crate::traffic::{announcements, api_proxies, node_ports, returning_nodes};
use crate::volumes::{floor, guard};
use clap::{CommandFactory, Parser, Subcommand, ValueEnum};
use nix::unistd::geteuid;
use quorate_proto::environment::{self, Process};
use quorate_proto::token::JoinToken;
use quorate_proto::v1::{Code, Problem, Uninstall};
use std::io::{IsTerminal, Read};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use zeroize::Zeroizing;

/// With two worker threads, one can wait for the disk while the other sends heartbeats.
const WORKERS: usize = 2;
/// Threads for the few concurrent orders, and for the hashing, locks and DNS lookups that they wait for.
const BLOCKING_THREADS: usize = 32;
/// How long to wait for threads at exit. A running order does not delay the exit further.
const SHUTDOWN: Duration = Duration::from_secs(1);
/// The most bytes of a token to read from standard input.
const MAX_TOKEN: u64 = 16 * 1024;
/// The exit code of `status` if the agent is not connected.
const NOT_CONNECTED: u8 = 4;

/// The quorate node agent. It runs the coordinator's orders on this machine.
#[derive(Parser)]
#[command(name = "quorate-agent", version)]
pub struct Cli {
    /// Use this directory as the root of the file system
    #[arg(long, global = true, hide = true, default_value = "/")]
    root: PathBuf,
    /// Which of the machine's agents to act as; see quorate-coordinators(7)
    #[arg(long, global = true, hide = true, value_enum, default_value_t)]
    instance: Instance,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Run the agent in the foreground, as quorate-agent.service does
    Run,
    /// Freeze the pods that must not run twice while this node is isolated, as quorate-fence.service does
    Fence,
    /// Enroll this node with a coordinator
    Enroll {
        /// Join token from `quorate token create`. Use "-" to read it from standard input, which hides it from `ps`.
        token: String,
        #[command(flatten)]
        options: Options,
    },
    /// Add coordinator addresses, to be tried before the known ones
    Coordinator {
        /// Addresses as passed to `quorate init --advertise` or `quorate coordinator restore --advertise`
        #[arg(required = true, value_name = "HOST:PORT")]
        addresses: Vec<String>,
    },
    /// Import an etcd snapshot on this node for `quorate cluster recover --snapshot`
    Snapshot {
        /// File written by `quorate snapshot export` or `etcdctl snapshot save`
        file: PathBuf,
    },
    /// Restore the guard that keeps etcd from starting without its data. Run it after `kubeadm upgrade`; it restarts etcd.
    GuardEtcd,
    /// Load kernel modules, set sysctls and disable swap, as the kubelet's unit does before it starts
    PrepareHost,
    /// Remove quorate from a machine that `quorate uninstall` could not reach. That command prints the flags.
    Uninstall {
        /// ID of the cluster whose node is reset; a node of any other cluster keeps running
        #[arg(long, value_name = "ID")]
        cluster: Option<String>,
        /// Directory with the cluster's volumes; can be repeated
        #[arg(long, value_name = "DIRECTORY", requires = "cluster")]
        volumes: Vec<String>,
        /// Also delete the cluster's volumes and etcd snapshots
        #[arg(long, requires = "cluster")]
        delete_data: bool,
        /// Also remove this machine's standby coordinator
        #[arg(long)]
        standby: bool,
    },
    /// Run an accepted order (used by transient units)
    #[command(hide = true)]
    Execute { id: String },
    /// Complete interrupted certificate installations (used by the agent at startup)
    #[command(hide = true)]
    CompletePairs,
    /// Resume the pods that the copy of a volume leaves paused (used by transient units)
    #[command(hide = true, name = guard::COMMAND)]
    GuardPods { folder: PathBuf },
    /// Adjust the manifest on standard input (used by Helm)
    #[command(hide = true, name = helm::POST_RENDER)]
    PostRender { overrides: PathBuf },
    /// Show the node's identity, connection and running orders. Exits with code 4 if the agent is not connected.
    Status {
        /// Output format
        #[arg(short, long, value_enum, default_value_t = Format::Text)]
        output: Format,
    },
    /// Print the agent's version
    Version,
}

#[derive(Clone, Copy, ValueEnum)]
enum Format {
    Text,
    Json,
}

pub fn main() -> ExitCode {
    log_to_stderr();
    let cli = Cli::parse();
    cli.instance.select();
    // systemd sets this variable for the processes that it starts.
    let under_systemd =
        std::env::var_os("INVOCATION_ID").is_some() && !std::io::stdin().is_terminal();
    let command = match cli.command {
        Some(command) => command,
        None if under_systemd => Command::Run,
        None => {
            let _ = Cli::command().print_help();
            return ExitCode::from(2);
        }
    };
    environment::set_umask(match matches!(command, Command::Run | Command::Fence) {
        true => Process::Service,
        false => Process::Command,
    });
    let done = reexec_as_root(&command, &cli.root);
    match done.and_then(|()| dispatch(command, Paths::under(cli.root))) {
        Ok(code) => code,
        Err(problem) => {
            eprintln!("quorate-agent: {problem}");
            ExitCode::FAILURE
        }
    }
}

/// Re-executes the command through sudo if it needs root, because users often paste the enrollment command into an unprivileged shell.
fn reexec_as_root(command: &Command, root: &Path) -> Result<(), Problem> {
    let needs_root = match command {
        Command::Enroll { .. }
        | Command::Coordinator { .. }
        | Command::Snapshot { .. }
        | Command::GuardEtcd
        | Command::PrepareHost
        | Command::Uninstall { .. }
        | Command::Status { .. } => true,
        Command::Run
        | Command::Fence
        | Command::Execute { .. }
        | Command::CompletePairs
        | Command::GuardPods { .. }
        | Command::PostRender { .. }
        | Command::Version => false,
    };
    if !needs_root || geteuid().is_root() || root != Path::new("/") {
        return Ok(());
    }
    let not_root = |cause: std::io::Error| {
        Problem::new(Code::NotRoot, "this command must be run as root")
            .because(format!("cannot run sudo: {cause}"))
            .next("log in as root and run the command again")
    };
    let program = std::env::current_exe().map_err(not_root)?;
    let mut sudo = environment::command("sudo");
    // `exec` returns only on failure.
    Err(not_root(
        sudo.arg(program).args(std::env::args_os().skip(1)).exec(),
    ))
}

fn dispatch(command: Command, paths: Paths) -> Result<ExitCode, Problem> {
    match command {
        Command::Run => in_runtime(daemon::run(paths))?,
        Command::Fence => in_runtime(async {
            tokio::spawn(api_proxies::run(paths.clone()));
            tokio::spawn(announcements::run(paths.clone()));
            tokio::spawn(node_ports::run(paths.clone()));
            tokio::spawn(returning_nodes::run(paths.clone()));
            floor::start(paths.clone());
            isolation::service::run(paths).await
        })?,
        Command::Execute { id } => in_runtime(daemon::execute(paths, &id))?,
        Command::CompletePairs => key_pair::complete_all(&paths)?,
        Command::GuardPods { folder } => in_runtime(guard::run(&paths, &folder))?,
        Command::PostRender { overrides } => helm::post_render(&overrides)?,
        Command::Enroll { token, options } => {
            let token = read_token(token)?;
            in_runtime(enroll_node(&paths, &token, options))?;
        }
        Command::Coordinator { addresses } => in_runtime(add_endpoints(&paths, &addresses))?,
        Command::Snapshot { file } => in_runtime(add_snapshot(&paths, &file))?,
        Command::PrepareHost => in_runtime(prepare_host::prepare_host(paths))?,
        Command::Uninstall {
            cluster,
            volumes,
            delete_data,
            standby,
        } => {
            let order = Uninstall {
                cluster_id: cluster.unwrap_or_default(),
                volume_roots: volumes,
                delete_data,
                removes_coordinator: standby,
            };
            in_runtime(uninstall_here(paths, &order))?;
        }
        Command::GuardEtcd => guard_etcd(&paths)?,
        Command::Status { output } => return show_status(&paths, output),
        Command::Version => println!("quorate-agent {}", env!("CARGO_PKG_VERSION")),
    }
    Ok(ExitCode::SUCCESS)
}

async fn enroll_node(paths: &Paths, token: &JoinToken, options: Options) -> Result<(), Problem> {
    files::make_folder(&paths.state(), 0o700)?;
    let identity = enroll::enroll(paths, token, options).await?;
    println!("enrolled as {} ({})", identity.node_name, identity.node_id);
    match enroll::restart_daemon().await {
        Ok(true) => println!("quorate-agent.service is running; see: quorate-agent status"),
        Ok(false) => println!("start the agent with: quorate-agent run"),
        Err(problem) => {
            return Err(Problem::new(
                Code::AgentNotStarted,
                "the node is enrolled, but its service did not start",
            )
            .because(problem.to_string())
            .next("journalctl -u quorate-agent"));
        }
    }
    Ok(())
}

async fn add_snapshot(paths: &Paths, file: &Path) -> Result<(), Problem> {
    let info = import::add(paths, file).await?;
    println!(
        "snapshot {} at revision {}: {}",
        info.id, info.revision, info.location
    );
    println!(
        "after the agent has reported the snapshot, run: quorate cluster recover NAME --snapshot {}",
        info.id
    );
    Ok(())
}

async fn uninstall_here(paths: Paths, order: &Uninstall) -> Result<(), Problem> {
    let leftovers = Box::pin(uninstall::by_hand(paths, order)).await?;
    println!("quorate is removed from this machine");
    for leftover in leftovers {
        let size = leftover
            .bytes
            .map(|bytes| format!(" ({} MiB)", bytes.div_ceil(1 << 20)));
        let name = leftover.name.escape_debug();
        println!(
            "left: {name}{}: {}",
            size.unwrap_or_default(),
            leftover.what
        );
    }
    Ok(())
}

fn guard_etcd(paths: &Paths) -> Result<(), Problem> {
    match etcd_data_guard::restore(paths)? {
        true => println!(
            "etcd is restarting; before you continue with the next control plane, check: quorate status"
        ),
        false => {
            println!("nothing to do: etcd is already guarded against starting without its data")
        }
    }
    Ok(())
}

async fn add_endpoints(paths: &Paths, addresses: &[String]) -> Result<(), Problem> {
    let known = enroll::add_endpoints(paths, addresses).await?;
    println!(
        "the agent will connect to the coordinator at {}",
        known.join(", then ")
    );
    if enroll::restart_daemon().await? {
        println!("quorate-agent.service is running; see: quorate-agent status");
    }
    Ok(())
}

fn read_token(argument: String) -> Result<JoinToken, Problem> {
    let argument = Zeroizing::new(argument);
    if *argument != "-" {
        return JoinToken::decode(&argument);
    }
    let mut text = Zeroizing::new(String::new());
    std::io::stdin()
        .take(MAX_TOKEN)
        .read_to_string(&mut text)
        .map_err(|error| {
            Problem::new(
                Code::TokenMalformed,
                format!("cannot read the token from standard input: {error}"),
            )
        })?;
    JoinToken::decode(&text)
}

fn show_status(paths: &Paths, output: Format) -> Result<ExitCode, Problem> {
    let status = Status::gather(paths)?.ok_or_else(not_enrolled)?;
    match output {
        Format::Text => print!("{status}"),
        Format::Json => {
            let text = serde_json::to_string_pretty(&status)
                .map_err(|error| Problem::new(Code::Status, error.to_string()))?;
            println!("{text}");
        }
    }
    Ok(if status.is_connected() {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(NOT_CONNECTED)
    })
}

fn in_runtime<T>(work: impl Future<Output = Result<T, Problem>>) -> Result<T, Problem> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(WORKERS)
        .max_blocking_threads(BLOCKING_THREADS)
        // The same size as the main thread's stack. Only the pages that are used take memory.
        .thread_stack_size(8 << 20)
        .thread_keep_alive(Duration::from_secs(1))
        .enable_all()
        .build()
        .map_err(|error| Problem::new(Code::Runtime, error.to_string()))?;
    let done = runtime.block_on(work);
    runtime.shutdown_timeout(SHUTDOWN);
    done
}

/// Sets up logging. Timestamps are omitted under journald, which adds its own.
fn log_to_stderr() {
    // EnvFilter is avoided because its regular expression engine would take memory on every node.
    let asked = std::env::var("QUORATE_LOG").ok();
    let asked = asked.filter(|it| !it.is_empty());
    let filter: Targets = asked
        .and_then(|it| it.parse().ok())
        .unwrap_or_else(|| Targets::new().with_default(LevelFilter::INFO));
    // kube logs the whole of a response that it cannot parse, and that may be a Secret.
    let filter = filter.with_target("kube_client", LevelFilter::OFF);
    let log = tracing_subscriber::fmt::layer()
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal());
    let log = match std::env::var_os("JOURNAL_STREAM") {
        Some(_) => log.without_time().boxed(),
        None => log.boxed(),
    };
    tracing_subscriber::registry().with(log).with(filter).init();
}
