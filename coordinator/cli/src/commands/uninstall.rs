//! `quorate uninstall`. The coordinator on this machine goes last, so the command can be repeated until then.

use super::change::Change;
use super::installer::machine;
use super::{Session, coordinator, list_coordinators};
use crate::args::{CONFIG_FILE, ChangeArgs, STATE_DIR, UninstallArgs};
use crate::connect::{Api, Client};
use crate::context::ContextPaths;
use crate::download::tool;
use crate::exit::{self, Exit};
use crate::failure::{Failure, Outcome};
use crate::render::uninstall::{self as render, Data};
use crate::streams::Streams;
use crate::{confirm, watch};
use quorate_proto::coordinators::PACKAGE;
use quorate_proto::v1::*;
use quorate_setup::config::Config;
use quorate_setup::coordinators::local::Local;
use quorate_text::clean;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The coordinators leave one at a time, and a lost one is awaited first.
const STANDBYS_TIMEOUT: Duration = Duration::from_secs(20 * 60);
/// This outlasts the coordinator's own limits for one machine.
const MACHINE_TIMEOUT: Duration = Duration::from_secs(70 * 60);
/// This outlasts an agent's longest pause between two attempts to connect.
const AGENTS_RETURN_WITHIN: Duration = Duration::from_secs(45);
const POLL: Duration = Duration::from_millis(500);
const AGAIN: &str = "to continue: sudo quorate uninstall";

pub async fn run(session: &Session<'_>, args: UninstallArgs) -> Outcome<Exit> {
    let streams = session.streams;
    let config = own_coordinator(session.paths)?;
    let _lock = machine::lock().map_err(Failure::classified)?;
    // The context in the home directory is ignored, because it may be that of any other coordinator.
    let paths = &ContextPaths {
        config_home: None,
        ..session.paths.clone()
    };
    let session = Session { paths, ..*session };
    let api = &session.open().await.map_err(without_coordinator)?;
    let own_node = Local::load(&config.state_dir)?.map(|local| local.node);
    let Some((mut installation, data)) = remove_from_machines(api, own_node, args).await? else {
        return Ok(Exit::Ok);
    };
    streams.note("Removing the coordinator.");
    let mut dpkg = tool::command("dpkg");
    dpkg.args(["--purge", PACKAGE]);
    let purged = machine::run_dpkg(streams, &mut dpkg).await;
    installation.machines.sort_by(|a, b| a.name.cmp(&b.name));
    let own_state = Some(config.state_dir.as_path()).filter(|folder| folder.exists());
    streams.print(&render::outcome(&installation, data, own_state))?;
    let next = format!("correct that, then: sudo dpkg --purge {PACKAGE}");
    purged.map_err(|problem| problem.next(next))?;
    if machine::has_coordinator() {
        let what = "the coordinator on this machine is not from a package, and was not removed";
        let next = format!("stop it, and delete {CONFIG_FILE} and its state, such as {STATE_DIR}");
        return Err(Problem::new(Code::ToolFailed, what).next(next).into());
    }
    let mut states = installation.machines.iter().map(InstalledMachine::state);
    Ok(Exit::of_health(
        states.all(|state| state == MachineState::Removed),
    ))
}

fn own_coordinator(paths: &ContextPaths) -> Outcome<Config> {
    if !nix::unistd::geteuid().is_root() {
        let problem = Problem::new(Code::NotRoot, "this command must run as root");
        return Err(problem.next("run it again with sudo").into());
    }
    if paths.explicit.is_some() {
        let what = "this command removes the coordinator on this machine, and takes no context";
        return Err(Failure::usage(
            what,
            "omit --context, and unset QUORATE_CONTEXT",
        ));
    }
    if !machine::has_coordinator() {
        let problem = Problem::new(Code::RefusedUninstall, "this machine has no coordinator");
        let next = format!(
            "run the command on the machine that `quorate-agent status` names\n\
             to remove only this program: sudo dpkg --purge {PACKAGE}"
        );
        return Err(Failure::refused(problem.next(next)));
    }
    Ok(Config::load(Path::new(CONFIG_FILE))?)
}

fn without_coordinator(failure: Failure) -> Failure {
    if failure.exit != Exit::Unreachable {
        return failure;
    }
    let next = "\nif most coordinators are lost, run this first: sudo quorate coordinator recover";
    failure.amend(|problem| problem.next += next)
}

/// Does all but the purge of this machine's coordinator. `own_node` is its name among several. A dry run returns `None`.
pub async fn remove_from_machines(
    api: &Api<'_>,
    own_node: Option<String>,
    args: UninstallArgs,
) -> Outcome<Option<(Installation, Data)>> {
    let streams = api.streams;
    let planned = plan(api).await?;
    if let Some(exit) = exit::refused(&planned.refusals) {
        return Err(Failure::all(exit, planned.refusals));
    }
    let standbys = other_coordinators(api, own_node).await?;
    let text = render::plan(&planned, given(args));
    if args.dry_run {
        streams.print(&text)?;
        return Ok(None);
    }
    streams.alert(text.trim_end());
    let data = confirmed(streams, &planned, args)?;
    let request = BeginUninstallRequest {
        cluster_id: planned.cluster_id.clone(),
    };
    let removal = async {
        api.long(Client::begin_uninstall, request).await?;
        remove_standbys(api, standbys).await?;
        forget_cluster(api, &planned).await?;
        uninstall_machines(api, &planned, data).await
    };
    let removed = tokio::select! {
        removed = removal => removed,
        () = watch::interrupt() => Err(interrupted()),
    };
    let removed = removed.inspect_err(|_| {
        streams.alert(&format!("The removal is not complete; {AGAIN}"));
    });
    Ok(Some((removed?, data)))
}

fn interrupted() -> Failure {
    let what = "interrupted; a step that has begun continues";
    Failure::still_running(Code::TimeUp, what, AGAIN)
}

async fn plan(api: &Api<'_>) -> Outcome<Installation> {
    api.long(Client::plan_uninstall, PlanUninstallRequest {})
        .await
}

/// What the flags say about the data.
fn given(args: UninstallArgs) -> Option<Data> {
    match args.delete_data {
        true => Some(Data::Delete),
        false => (args.keep_data || args.yes).then_some(Data::Keep),
    }
}

fn confirmed(streams: &Streams, planned: &Installation, args: UninstallArgs) -> Outcome<Data> {
    let data = match given(args) {
        Some(data) => data,
        // Without a terminal, the next prompt fails.
        None if planned.cluster_id.is_empty() || !streams.interactive => Data::Keep,
        None => {
            let question =
                "\nKeep the data on the machines' disks, or delete it? Type keep or delete:";
            match streams.prompt(question)?.to_ascii_lowercase().as_str() {
                "keep" => Data::Keep,
                "delete" => Data::Delete,
                _ => {
                    let what = "the answer is neither keep nor delete; nothing was changed";
                    return Err(Problem::new(Code::NotConfirmed, what).into());
                }
            }
        }
    };
    let name = render::name(planned);
    let warning = match data {
        Data::Keep => format!("\nThis removes {}, and cannot be undone.", clean(name)),
        Data::Delete => format!(
            "\nThis removes {} and deletes its data, and cannot be undone.",
            clean(name)
        ),
    };
    confirm::typed(streams, &warning, name, args.yes)?;
    Ok(data)
}

/// Returns the request that leaves only this machine's coordinator. It fails if that would be refused.
async fn other_coordinators(
    api: &Api<'_>,
    own_node: Option<String>,
) -> Outcome<ChangeCoordinatorsRequest> {
    let all = list_coordinators(api).await?.coordinators;
    let own = own_node.or_else(|| Some(all.first()?.node.clone()));
    let names = all.into_iter().map(|coordinator| coordinator.node);
    let request = ChangeCoordinatorsRequest {
        remove: names.filter(|name| Some(name) != own.as_ref()).collect(),
        ..ChangeCoordinatorsRequest::default()
    };
    if !request.remove.is_empty() {
        let trial = ChangeCoordinatorsRequest {
            dry_run: true,
            ..request.clone()
        };
        api.call(Client::change_coordinators, trial).await?;
    }
    Ok(request)
}

async fn remove_standbys(api: &Api<'_>, request: ChangeCoordinatorsRequest) -> Outcome<()> {
    if !request.remove.is_empty() {
        api.streams.note("Removing the other coordinators.");
        api.call(Client::change_coordinators, request).await?;
    }
    // An earlier attempt may still be moving the state to this machine's disk.
    coordinator::settled(api, STANDBYS_TIMEOUT).await.map(drop)
}

/// The volumes stay for now, so that a failed reset leaves the data as it is.
async fn forget_cluster(api: &Api<'_>, planned: &Installation) -> Outcome<()> {
    if !with_agents(api, planned).await?.has_cluster {
        return Ok(());
    }
    api.streams.note("Removing the cluster.");
    let request = PowerRequest {
        forget: planned.name.clone(),
        reset: true,
        ..PowerRequest::default()
    };
    let change = Change::new(api, ChangeArgs::default());
    let exit = change.run(Client::set_power, request).await?;
    match exit == Exit::Ok {
        true => Ok(()),
        false => Err(Failure::silent(exit)),
    }
}

async fn uninstall_machines(
    api: &Api<'_>,
    planned: &Installation,
    data: Data,
) -> Outcome<Installation> {
    let mut installation = with_agents(api, planned).await?;
    for machine in &mut installation.machines {
        if machine.state() == MachineState::Connected {
            let name = clean(&machine.name);
            api.streams.note(format!("Removing quorate from {name}."));
        }
        let request = UninstallMachineRequest {
            name: machine.name.clone(),
            delete_data: data == Data::Delete,
        };
        *machine = api
            .within(MACHINE_TIMEOUT, Client::uninstall_machine, request)
            .await?;
    }
    Ok(installation)
}

/// Waits for the agents that were connected in the plan. They lose their sessions with a leader or a virtual IP.
async fn with_agents(api: &Api<'_>, planned: &Installation) -> Outcome<Installation> {
    let deadline = Instant::now() + AGENTS_RETURN_WITHIN;
    let was_connected = |name: &str| {
        let mut machines = planned.machines.iter();
        machines.any(|machine| machine.name == name && machine.state() == MachineState::Connected)
    };
    loop {
        let now = plan(api).await?;
        let is_awaited = now
            .machines
            .iter()
            .any(|machine| machine.state() == MachineState::Down && was_connected(&machine.name));
        if !is_awaited || Instant::now() >= deadline {
            return Ok(now);
        }
        sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_own_flag_deletes_the_data() {
        let data = |yes, keep_data, delete_data| {
            given(UninstallArgs {
                dry_run: false,
                keep_data,
                delete_data,
                yes,
            })
        };
        assert_eq!(data(false, false, false), None);
        assert_eq!(data(true, false, false), Some(Data::Keep));
        assert_eq!(data(false, true, false), Some(Data::Keep));
        assert_eq!(data(true, false, true), Some(Data::Delete));
    }
}
