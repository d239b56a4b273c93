//! Applies a new configuration to an HAProxy instance without dropping connections, and verifies that the running process uses it.

pub mod local_proxy;
mod priority;
pub mod remove;
#[cfg(test)]
mod tests;
pub mod virtual_ip;

use super::owned_files;
use super::preflight::leftovers::evaluate_haproxy;
use crate::context::{Context, Done, Outcome};
use crate::haproxy::{Instance, config, diff, history, server_state, socket};
use crate::host::backups::BackupKind;
use crate::host::tool::Tool;
use crate::host::{files, logs, service};
use crate::net::listeners;
use crate::paths::Paths;
use crate::state::markers;
use crate::traffic::api_proxies;
use quorate_proto::check::is_ignored;
use quorate_proto::entrances::split_digest;
use quorate_proto::v1::{BalancerScope, Code, ConfigureLoadBalancer, Frontend, Problem, Severity};
use std::path::Path;
use std::time::{Duration, Instant};

const PROGRAM: &str = "/usr/sbin/haproxy";
/// Validation reads one file and resolves names.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
/// A new process takes over within a second; a busy machine needs longer.
const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(100);
/// How many lines of HAProxy's output an error shows.
const MESSAGE_LINES: usize = 8;

pub async fn run(context: &Context, instance: Instance, order: &ConfigureLoadBalancer) -> Done {
    match (instance, order.digest.is_empty()) {
        (Instance::Balancer, true) => remove::run(context).await?,
        (Instance::LocalProxy, true) => local_proxy::remove(context).await?,
        (Instance::Balancer, false) => {
            ensure_unused(context, order).await?;
            let is_whole = order.scope() == BalancerScope::Unspecified;
            if is_whole {
                priority::raise(context).await;
            }
            let applied = apply(context, instance, order).await;
            if order.scope() == BalancerScope::ServicesBesideAddons {
                owned_files::record(&context.paths, instance.config_file())?;
            }
            applied?;
            if is_whole {
                virtual_ip::apply(context, order).await?;
            }
        }
        (Instance::LocalProxy, false) => {
            local_proxy::install_unit(context).await?;
            apply(context, instance, order).await?;
        }
    }
    // The marker comes last, so that the coordinator repeats an interrupted order.
    markers::update(&context.paths, |markers| {
        instance.set_marker(markers, &order.digest);
    })?;
    Ok(Outcome::done())
}

/// A running control plane becomes a load balancer for Services without preflight checks, and may have its user's own HAProxy.
async fn ensure_unused(context: &Context, order: &ConfigureLoadBalancer) -> Result<(), Problem> {
    let instance = Instance::Balancer;
    let is_first = instance.marker(&markers::load(&context.paths)?).is_empty();
    if !is_first || split_digest(&order.digest).1.is_none() {
        return Ok(());
    }
    let text = files::read_optional(&context.paths.at(instance.config_file()))?;
    let text = String::from_utf8_lossy(text.as_deref().unwrap_or_default());
    // A static pod may run HAProxy with this file, so an inactive unit proves nothing.
    let finding = evaluate_haproxy(&text, true);
    let is_waived = is_ignored(&context.cluster()?.ignore_preflight_errors, &finding.name);
    match finding.severity() == Severity::Fatal && !is_waived {
        true => Err(finding.problem.unwrap_or_default()),
        false => Ok(()),
    }
}

/// A program that has taken the port of one Service must not keep HAProxy from serving the API and the others. Returns those ports too.
fn without_taken_services(
    paths: &Paths,
    order: &ConfigureLoadBalancer,
) -> (ConfigureLoadBalancer, Vec<u32>) {
    let mut order = order.clone();
    let holder = other_holder(paths);
    let is_taken = |it: &mut Frontend| it.service.is_some() && holder(it.port).is_some();
    let left_out = order.frontends.extract_if(.., is_taken).map(|it| it.port);
    let left_out = left_out.collect();
    (order, left_out)
}

/// Returns a function that finds the program that listens on a port, unless that is HAProxy.
fn other_holder(paths: &Paths) -> impl Fn(u32) -> Option<listeners::Owner> {
    let holder = listeners::port_owners(paths);
    move |port| holder(u16::try_from(port).ok()?).filter(|it| !it.is_haproxy())
}

async fn apply(
    context: &Context,
    instance: Instance,
    order: &ConfigureLoadBalancer,
) -> Result<(), Problem> {
    let paths = &context.paths;
    let (order, left_out) = &without_taken_services(paths, order);
    let text = config::render_without(instance, order, config::IpFamily::of(paths), left_out)?;
    let file = paths.at(instance.config_file());
    let present = files::read_optional(&file)?;
    let same = present.as_deref() == Some(text.as_bytes());
    let known = instance.marker(&markers::load(paths)?) == order.digest;
    if same && known && is_serving(paths, instance, order).await {
        return Ok(());
    }
    server_state::clear(paths, instance)?;
    if !same {
        check(&file, &text).await?;
        check_ports_free(paths, instance, order)?;
        drain_removed_servers(context, instance, order).await;
        if let (Instance::Balancer, Some(present)) = (instance, &present) {
            history::back_up(&file, present)?;
        }
        files::write_atomic(&file, text.as_bytes(), 0o644)?;
    }
    let activated = activate(context, instance, order).await;
    if let Err(problem) = activated.and(server_state::clear(paths, instance)) {
        restore(context, instance, &file, present.as_deref()).await;
        return Err(problem);
    }
    Ok(())
}

/// Has HAProxy validate a draft next to the real configuration file.
async fn check(file: &Path, text: &str) -> Result<(), Problem> {
    let draft = file.with_extension("cfg.quorate-draft");
    files::write_atomic(&draft, text.as_bytes(), 0o644)?;
    let output = Tool::new(PROGRAM)
        .args(["-c", "-f"])
        .arg(draft.display().to_string())
        .timeout(CHECK_TIMEOUT)
        .run()
        .await;
    files::remove(&draft)?;
    let output = output?;
    if output.success() {
        return Ok(());
    }
    Err(Problem::new(
        Code::LoadBalancerInvalid,
        "HAProxy rejected the new configuration; the old one is still in place",
    )
    .at(file.display().to_string())
    .because(output.tail(MESSAGE_LINES).join(" | "))
    .next("correct the loadBalancer section of the cluster file"))
}

/// Reports which process holds a required port. HAProxy itself would log only that it cannot bind.
fn check_ports_free(
    paths: &Paths,
    instance: Instance,
    order: &ConfigureLoadBalancer,
) -> Result<(), Problem> {
    let holder = other_holder(paths);
    let listens = order.frontends.iter().map(|frontend| frontend.port);
    let listens = listens.chain([order.stats_port]);
    let taken =
        listens.filter_map(|port| Some(format!("port {port} is in use by {}", holder(port)?)));
    let taken: Vec<String> = taken.collect();
    if taken.is_empty() {
        return Ok(());
    }
    Err(Problem::new(Code::PortInUse, taken.join(", "))
        .at(instance.unit())
        .because("another service is running on this machine")
        .next("stop and disable it, or choose another port in the cluster file"))
}

/// Drains the servers that are being removed, before their machines are changed. They get no new connections, and existing ones may
/// finish. This is best effort, because HAProxy may not be running.
async fn drain_removed_servers(
    context: &Context,
    instance: Instance,
    order: &ConfigureLoadBalancer,
) {
    let Ok(rows) = socket::stats(&context.paths, instance).await else {
        return;
    };
    for (proxy, server) in diff::servers_to_disable(&rows, order) {
        context.say(format!("taking {server} out of {proxy}"));
        let command = format!("set server {proxy}/{server} state drain");
        if let Err(problem) = socket::send_command(&context.paths, instance, &command).await {
            tracing::warn!(%problem, "cannot drain a server; it stays in the backend until the reload");
        }
    }
}

/// Starts or reloads HAProxy, and waits until the new process serves the new configuration.
async fn activate(
    context: &Context,
    instance: Instance,
    order: &ConfigureLoadBalancer,
) -> Result<(), Problem> {
    let paths = &context.paths;
    let old = socket::process_id(paths, instance).await.ok();
    service::enable(instance.unit()).await?;
    if service::is_active(instance.unit()).await? {
        context.say("reloading HAProxy");
        api_proxies::before_reload(paths, instance).await;
        server_state::save(paths, instance, order).await;
        service::reload(instance.unit()).await?;
    } else {
        context.say("starting HAProxy");
        service::reset_failed(instance.unit()).await?;
        service::start(instance.unit()).await?;
    }
    let since = Instant::now();
    loop {
        let new = socket::process_id(paths, instance).await.ok();
        if new.is_some() && new != old && is_serving(paths, instance, order).await {
            return Ok(());
        }
        if since.elapsed() > ACTIVATION_TIMEOUT || context.time_left() < POLL {
            return Err(activation_failed(instance).await);
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Whether the running process has exactly the ordered servers.
async fn is_serving(paths: &Paths, instance: Instance, order: &ConfigureLoadBalancer) -> bool {
    socket::stats(paths, instance)
        .await
        .is_ok_and(|rows| diff::serves_exactly(&rows, order))
}

/// Restores the old file, so that HAProxy uses it after a reboot. The old process is still running.
async fn restore(context: &Context, instance: Instance, file: &Path, present: Option<&[u8]>) {
    let restored = match present {
        Some(bytes) => BackupKind::Rotated.restore(file, bytes, 0o644),
        None => files::remove(file),
    };
    let reloaded = match service::is_active(instance.unit()).await {
        Ok(true) if present.is_some() => service::reload(instance.unit()).await,
        other => other.map(drop),
    };
    for problem in [restored.err(), reloaded.err()].into_iter().flatten() {
        context.say(format!("cannot restore the old configuration: {problem}"));
    }
}

async fn activation_failed(instance: Instance) -> Problem {
    let log = logs::unit_tail(instance.unit(), 8).await;
    Problem::new(
        Code::LoadBalancerNotTakenOver,
        "HAProxy did not load the new configuration; the old one was restored",
    )
    .at(instance.unit())
    .because(log.join("\n"))
    .next(format!(
        "{}; the usual cause is a port that another process uses",
        instance.logs()
    ))
}
