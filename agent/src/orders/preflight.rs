//! Finds, in one pass and without changing the host, everything that would keep this node from its role.
//! Each module observes the host and judges the result in a pure function. Checks that kubeadm also has use kubeadm's names.

mod clock;
pub mod disk;
pub(crate) mod environment;
pub mod images;
pub mod leftovers;
pub mod machine;
mod network;
mod noexec;
mod ports;
mod reachability;
mod role;
mod service_route;
mod software;
mod stale_interfaces;
mod subnets;
mod system;
pub mod tools;

use crate::context::{Context, Done, Outcome};
use crate::findings::{self, is_ignored};
use crate::host::files;
use crate::keepalived::unused_address;
use crate::kubeadm::user_settings::Documents;
use crate::state::markers;
use disk::DiskPurpose;
use quorate_proto::problem::WARNING;
use quorate_proto::v1::{Finding, Install, Preflight, Problem, Severity, TryPorts};
use role::Role;
use std::time::SystemTime;

pub async fn run(context: &Context, action: &Preflight) -> Done {
    let arrived = SystemTime::now();
    let cluster = context.cluster()?;
    let mut findings = vec![clock::check(action, arrived)];
    findings.extend(check_all(context, action).await?);
    findings.extend(action.extra_findings.iter().cloned());
    findings::ignore(&mut findings, &cluster.ignore_preflight_errors);
    report_findings(context, &findings, &cluster.ignore_preflight_errors);
    if !findings::any_fatal(&findings) {
        markers::update(&context.paths, |it| it.preflight.clone_from(&action.digest))?;
    }
    Ok(Outcome::with(|result| result.findings = findings))
}

/// Checks from an existing member that a joining node's ports are reachable.
pub async fn probe_ports(action: &TryPorts) -> Outcome {
    let findings = reachability::check(&action.ports).await;
    Outcome::with(|result| result.findings = findings)
}

/// The checks that also apply to a running node whose version or settings change.
pub async fn check_update(context: &Context, install: &Install) -> Result<Vec<Finding>, Problem> {
    let paths = &context.paths;
    let cluster = context.cluster()?;
    let role = Role::of(cluster, context.node()?, &markers::load(paths)?);
    let action = Preflight {
        wanted_packages: install.packages.clone(),
        artifacts: install.artifacts.clone(),
        apt: install.apt.is_some(),
        ..Preflight::default()
    };
    let mut findings = software::check(paths, role, cluster, &action).await;
    findings.extend(software::check_containerd_2(paths, cluster, install).await);
    findings.extend(system::check(
        context,
        role,
        cluster,
        &Documents::of(cluster)?,
    ));
    findings.push(match role.runs_containers() {
        true => disk::check_image_space(paths),
        false => disk::check_space(paths.state(), DiskPurpose::Etcd),
    });
    Ok(findings)
}

async fn check_all(context: &Context, action: &Preflight) -> Result<Vec<Finding>, Problem> {
    let cluster = context.cluster()?;
    let node = context.node()?;
    let markers = markers::load(&context.paths)?;
    let documents = Documents::of(cluster)?;
    let role = Role::of(cluster, node, &markers);
    let data = context.paths.at(documents.etcd_data());
    // PrepareCoordinator has installed the software, and the machine's cluster is no obstacle.
    if node.coordinator {
        let mut findings = ports::check(context, role, cluster, &[]);
        findings.extend(reachability::check(&action.reach).await);
        findings.extend(check_latency(context, role, &documents).await);
        findings.push(disk::check_space(data, DiskPurpose::Etcd));
        return Ok(findings);
    }
    let (network, leftovers, environment, software, reach, latency, images, virtual_ip) = tokio::join!(
        network::check(cluster, node),
        leftovers::check(context, role, cluster, &markers, &documents),
        environment::check(context, role, cluster, node),
        software::check(&context.paths, role, cluster, action),
        reachability::check(&action.reach),
        check_latency(context, role, &documents),
        images::check(&context.paths, &action.images, action.registries),
        unused_address::check(&action.unused_address),
    );
    let mut findings = machine::check(context, role, &documents);
    findings.extend(system::check(context, role, cluster, &documents));
    findings.extend(ports::check(context, role, cluster, &action.own_ports));
    findings.extend(leftovers);
    findings.extend(stale_interfaces::check(&context.paths, role));
    findings.extend(network);
    findings.extend(subnets::check(context, role, cluster, node));
    findings.extend(service_route::check(
        context, role, cluster, node, &documents, action,
    ));
    findings.extend(reach);
    findings.extend(virtual_ip);
    findings.extend(latency);
    if role.runs_containers() {
        findings.push(images);
        findings.extend(tools::check(&context.paths));
        findings.extend(noexec::check(&context.paths));
        findings.push(disk::check_image_space(&context.paths));
    } else if role.member {
        findings.push(disk::check_space(data, DiskPurpose::Etcd));
    }
    findings.extend(software);
    findings.extend(environment);
    Ok(findings)
}

async fn check_latency(context: &Context, role: Role, documents: &Documents) -> Option<Finding> {
    if !role.member || context.has_external_etcd() {
        return None;
    }
    let folder = context.paths.at(documents.etcd_data());
    Some(disk::check_latency(files::nearest_existing(folder)).await)
}

pub fn report_findings(context: &Context, findings: &[Finding], ignored: &[String]) {
    for finding in findings {
        let name = &finding.name;
        let problem = finding.problem.clone().unwrap_or_default();
        context.say(match finding.severity() {
            Severity::Fatal => format!("fatal: {name}: {}", problem.what),
            Severity::Warning if !is_ignored(ignored, name) => {
                format!("{WARNING}{name}: {problem}")
            }
            Severity::Warning | Severity::Ignored => format!("ignored: {name}: {}", problem.what),
            Severity::Ok | Severity::Unspecified => continue,
        });
    }
}
