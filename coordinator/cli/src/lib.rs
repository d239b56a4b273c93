//! The command line. [`args`] defines the commands, [`commands`] runs them, and [`render`] formats the responses.
//!
//! Standard output carries only results. Progress, notes and errors go to standard error. [`exit`] lists the exit codes.

mod args;
mod attachments;
mod bundle;
mod certificate_files;
mod chart;
mod commands;
mod confirm;
mod connect;
mod context;
mod download;
mod etcd_credentials;
mod exit;
mod failure;
mod files;
#[cfg(test)]
mod fixtures;
#[cfg(test)]
#[path = "../../../proto/src/fuzz.rs"]
mod fuzz;
mod kubeconfig;
mod output;
mod outside_files;
mod paging;
mod progress;
mod render;
mod starter;
mod streams;
#[cfg(test)]
mod tests;
mod watch;

use args::{Cli, Command};
use clap::Parser;
use commands::{
    Session, adopt, application, apply, artifacts, backup, certificates, cluster, console,
    coordinator, credentials, drill, endpoint, import, installer, local, logs, node, notifications,
    operation, recover, removal, repair, snapshot, status, support_bundle, token, uninstall, user,
    volume,
};
use context::ContextPaths;
use exit::Exit;
use failure::Outcome;
use quorate_proto::environment::{self, Process};
use quorate_proto::v1::{Code, Problem};
use quorate_setup::config::Config;
use std::pin::Pin;
use std::process::ExitCode;
use streams::Streams;
use tokio::runtime::{Builder, Runtime};

pub use attachments::collect as plan_request;
pub use context::SYSTEM_CONTEXT;

/// Runs the daemon. The program passes it in, so that this crate depends on neither the daemon nor the engine.
pub type Serve = fn(Config) -> Pin<Box<dyn Future<Output = anyhow::Result<()>>>>;

/// Parses the arguments and runs the command. On a usage error, clap exits with 2.
pub fn main(serve: Serve) -> ExitCode {
    let cli = Cli::parse();
    environment::set_umask(match matches!(cli.command, Command::Serve(_)) {
        true => Process::Service,
        false => Process::Command,
    });
    let globals = &cli.globals;
    let streams = Streams::of_process(globals.no_color, globals.quiet, globals.verbose);
    let paths = ContextPaths::of_process(globals.context.clone());
    let result = runtime(&cli.command).and_then(|runtime| {
        let result = runtime.block_on(run(cli.command, &streams, &paths, serve));
        // A thread that is blocked on standard input must not keep the process alive.
        runtime.shutdown_background();
        result
    });
    ExitCode::from(finish(&streams, result).code())
}

/// The daemon uses every core; a client needs one thread.
fn runtime(command: &Command) -> Outcome<Runtime> {
    let mut builder = if matches!(command, Command::Serve(_)) {
        Builder::new_multi_thread()
    } else {
        Builder::new_current_thread()
    };
    let built = builder.enable_all().build();
    built.map_err(|error| Problem::new(Code::RuntimeFailed, error.to_string()).into())
}

fn finish(streams: &Streams, result: Outcome<Exit>) -> Exit {
    match result {
        Ok(exit) => exit,
        Err(failure) => {
            streams.print_error(&failure);
            failure.exit
        }
    }
}

async fn run(
    command: Command,
    streams: &Streams,
    paths: &ContextPaths,
    serve: Serve,
) -> Outcome<Exit> {
    let session = &Session {
        streams,
        paths,
        upgrades: false,
    };
    match command {
        Command::Init(args) => local::init(streams, &args).await,
        Command::Serve(args) => local::serve(streams, args, serve).await,
        Command::Backup(args) => backup::backup(session, &args).await,
        Command::Restore(args) => backup::restore(streams, &args).await,
        Command::Coordinator(command) => coordinator::run(session, command).await,
        Command::Token(command) => token::run(session, command).await,
        Command::Nodes(args) => node::list(session, args).await,
        Command::Node(command) => node::run(session, command).await,
        Command::Member(command) => removal::member(session, command).await,
        Command::Adopt(args) => adopt::run(session, args).await,
        Command::Import { files } => import::run(streams, &files),
        Command::Plan(args) => apply::plan(session, args).await,
        Command::Apply(args) => apply::apply(session, args).await,
        Command::Operation(command) => operation::run(session, command).await,
        Command::Status(args) => status::status(session, args).await,
        Command::Check(args) => status::check(session, args).await,
        Command::Repair(args) => repair::run(session, args).await,
        Command::Logs(args) => logs::run(session, args).await,
        Command::SupportBundle(args) => support_bundle::run(session, args).await,
        Command::Console { off } => console::run(session, off).await,
        Command::Notifications(command) => notifications::run(session, command).await,
        Command::Snapshot(command) => snapshot::run(session, command).await,
        Command::Volume(command) => volume::run(session, command).await,
        Command::Backups(command) => snapshot::backups(session, command).await,
        Command::Recover(args) => recover::run(session, args).await,
        Command::Cluster(command) => cluster::run(session, command).await,
        Command::Drill(command) => drill::run(session, command).await,
        Command::Kubeconfig(args) => credentials::run(session, args).await,
        Command::Artifacts(command) => artifacts::run(session, command).await,
        Command::Installer(command) => installer::run(session, command).await,
        Command::Application(command) => application::run(session, command).await,
        Command::Uninstall(args) => Box::pin(uninstall::run(session, args)).await,
        Command::User(command) => user::run(session, command).await,
        Command::Endpoint(command) => endpoint::run(session, command).await,
        Command::Certificates(args) => certificates::run(session, args).await,
        Command::Audit(args) => user::audit(session, args).await,
        Command::Version => local::version(streams),
        Command::Completions { shell } => local::completions(streams, shell),
        Command::Man { folder } => local::man(&folder),
    }
}
