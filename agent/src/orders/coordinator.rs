//! Makes this machine one of several coordinators, and undoes that. The `quorate` program writes and removes the coordinator's own files.

use super::etcd::reset;
use super::install::packages;
use crate::context::{Context, Done, Outcome, malformed};
use crate::etcd::version;
use crate::host::tool::{self, Tool};
use crate::host::{files, service};
use crate::instance::Instance;
use crate::paths::Paths;
use crate::state::identity::{AgentIdentity, not_enrolled};
use quorate_proto::coordinators::*;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{ArtifactKind, Code, PrepareCoordinator, Problem, RenewResponse};
use zeroize::Zeroizing;

const QUORATE: &str = "/usr/bin/quorate";
/// It exists while a coordinator is set up on this machine.
pub const CONFIG: &str = "/etc/quorate/coordinator.yaml";

/// The orders that the agent of the coordinators' etcd accepts. Any other would act on the machine, or on its cluster.
pub fn concerns_only_etcd(action: &Action) -> bool {
    use Action::*;
    action.properties().read_only
        || matches!(
            action,
            Install(_)
                | CreateCa(_)
                | Init(_)
                | ExportJoinMaterial(_)
                | PrepareMember(_)
                | AddMember(_)
                | StartMember(_)
                | PromoteMember(_)
                | FinishMember(_)
                | TransferLeadership(_)
                | StopServing(_)
                | RemoveMember(_)
                | DiscardMember(_)
                | Reset(_)
                | SetServingNames(_)
                | RenewCertificates(_)
                | Repair(_)
                | TakeSnapshot(_)
        )
}

pub async fn prepare(context: &Context, order: &PrepareCoordinator) -> Done {
    remove(context).await?;
    if !order.version.is_empty() && context.paths.at(CONFIG).exists() {
        return Err(Problem::new(Code::ExistsCoordinator, "this machine already has a coordinator of its own")
            .at(CONFIG)
            .next("choose another machine; or, if that coordinator is no longer needed, on this one: apt-get purge quorate-coordinator"));
    }
    if !order.version.is_empty() {
        install_coordinator(context, order).await?;
    }
    if !order.agent_name.is_empty() {
        copy_etcd(context, order).await?;
        start_agent(context, order).await?;
    }
    Ok(Outcome::done())
}

async fn install_coordinator(context: &Context, order: &PrepareCoordinator) -> Result<(), Problem> {
    let installed = tool::stdout(QUORATE, &["version"])
        .await
        .unwrap_or_default();
    match &order.package {
        _ if installed.split_whitespace().nth(1) == Some(&order.version) => Ok(()),
        Some(package) => packages::install_file(context, package).await,
        None => Err(Problem::new(
            Code::PackageMissing,
            format!(
                "neither the machine nor the artifacts have {PACKAGE} {}",
                order.version
            ),
        )
        .next(format!(
            "quorate artifacts add {PACKAGE}_{}_ARCH.deb",
            order.version
        ))),
    }
}

/// The package is not installed, because it takes over /var/lib/etcd, and purging it would delete a control plane's data.
async fn copy_etcd(context: &Context, order: &PrepareCoordinator) -> Result<(), Problem> {
    let installed = context.paths.at(version::PROGRAM);
    let copy = own_paths(context).at(version::PROGRAM);
    let write = |from| files::write_atomic(&copy, &files::read(from)?, 0o755);
    let copied = match &order.etcd {
        Some(it) if it.kind() == ArtifactKind::Binary => write(&context.artifacts.fetch(it).await?),
        None if installed.exists() => write(&installed),
        package => {
            packages::copy_out(
                context,
                "etcd-server",
                package.as_ref(),
                version::PROGRAM,
                &copy,
            )
            .await
        }
    };
    let usable = async {
        copied?;
        Tool::new(copy.display().to_string())
            .env("ETCD_UNSUPPORTED_ARCH", "arm64")
            .arg("--version")
            .ok()
            .await?;
        version::require_program(&copy).await
    };
    usable.await.map_err(|problem| {
        Problem::new(
            Code::EtcdNotInstalled,
            "there is no etcd 3.4 or later for the coordinators",
        )
        .because(problem.what)
        .next("add the package etcd-server or the program etcd: quorate artifacts add FILE")
    })
}

async fn start_agent(context: &Context, order: &PrepareCoordinator) -> Result<(), Problem> {
    let paths = own_paths(context);
    let main = AgentIdentity::load(&context.paths)?.ok_or_else(not_enrolled)?;
    let issued = RenewResponse {
        certificate_pem: sealed(context, SEALED_CERTIFICATE)?,
        ca_bundle_pem: sealed(context, SEALED_CA)?,
    };
    let key = Zeroizing::new(sealed(context, SEALED_KEY)?);
    files::make_folder(&paths.state(), 0o700)?;
    AgentIdentity::assemble(
        order.agent_id.clone(),
        order.agent_name.clone(),
        main.endpoints,
        key,
        issued,
    )?
    .save(&paths)?;
    service::install(&context.paths, AGENT_UNIT, &agent_unit()).await?;
    service::enable(AGENT_UNIT).await?;
    service::start(AGENT_UNIT).await
}

/// The packaged unit with its sandbox. It restarts with the machine's agent, and so follows its upgrades.
fn agent_unit() -> String {
    include_str!("../../../packaging/debian/quorate-agent.service")
        .replace(
            "Description=quorate agent",
            "Description=quorate agent of the coordinators' etcd\nPartOf=quorate-agent.service",
        )
        .replace(
            "quorate-agent/identity",
            "quorate-agent/coordinator/identity",
        )
        .replace(
            "quorate-agent run",
            "quorate-agent --instance=coordinator run",
        )
        .replace(
            "WantedBy=multi-user.target",
            "WantedBy=quorate-agent.service",
        )
}

pub async fn start(context: &Context) -> Done {
    quorate("set-up", sealed(context, SEALED_STANDBY)?).await?;
    Ok(Outcome::done())
}

pub async fn renew_context(endpoints: &[String]) -> Done {
    quorate("renew-context", endpoints.join("\n")).await?;
    Ok(Outcome::done())
}

pub async fn remove(context: &Context) -> Done {
    if context
        .paths
        .at("/var/lib/quorate/coordinators.json")
        .exists()
    {
        quorate("leave", String::new()).await?;
    }
    let paths = own_paths(context);
    for unit in [AGENT_UNIT, ETCD_UNIT] {
        service::uninstall(&context.paths, unit).await?;
    }
    reset::remove_files(&paths)?;
    files::remove(&paths.at(version::PROGRAM))?;
    for folder in [ETCD_CONFIG, ETCD_HOME, ETCD_PROGRAMS] {
        files::remove_if_empty(&paths.at(folder));
    }
    files::remove_tree(&paths.runtime())?;
    files::remove_tree(&paths.state())?;
    Ok(Outcome::done())
}

async fn quorate(command: &str, input: String) -> Result<(), Problem> {
    let done = Tool::new(QUORATE)
        .args(["coordinator", command])
        .input(input)
        .ok()
        .await;
    done.map(drop).map_err(|problem| Problem {
        code: Code::CoordinatorSetUp.into(),
        ..problem
    })
}

fn own_paths(context: &Context) -> Paths {
    context.paths.of(Instance::Coordinator)
}

fn sealed(context: &Context, name: &str) -> Result<String, Problem> {
    let bytes = context.material()?.files.get(name).cloned();
    bytes
        .and_then(|it| String::from_utf8(it).ok())
        .ok_or_else(|| malformed(format!("the order lacks {name}")))
}
