//! Checks that a node can be updated, and fetches what the update needs. Changes nothing that runs.

use super::{attempt, checks, flags, manifests, pod_security};
use crate::context::{Context, Distro, Done, Outcome, malformed};
use crate::etcd::standalone::health;
use crate::findings;
use crate::host::files;
use crate::host::version::parse_version;
use crate::kubeadm::command::KUBEADM;
use crate::kubeadm::config::Config;
use crate::kubeadm::duplicate_pods;
use crate::kubernetes::calls::read_text;
use crate::kubernetes::evictions;
use crate::kubernetes::prelude::*;
use crate::orders::install::next_programs::NextPrograms;
use crate::orders::install::packages::installed::Installed;
use crate::orders::install::packages::required;
use crate::orders::install::update as software;
use crate::orders::kubeadm::control_plane::images;
use crate::orders::preflight;
use crate::state::markers;
use k8s_openapi::api::core::v1::Node;
use quorate_proto::releases::Version;
use quorate_proto::v1::{CheckName, Code, Finding, PrepareUpdate, Problem, Severity};
use std::time::Duration;

/// The metrics of a busy API server have several megabytes.
const METRICS_TIMEOUT: Duration = Duration::from_secs(20);
const ON_WORKERS: [&str; 2] = ["/kube-proxy:", "/coredns:"];

pub async fn run(context: &Context, order: &PrepareUpdate) -> Done {
    let install = order.install.as_ref();
    let install = install.ok_or_else(|| malformed("the order has nothing to install"))?;
    let control_plane = context.node()?.member && context.distro()? == Distro::Kubeadm;
    let mut found = preflight::check_update(context, install).await?;
    if context.distro()? == Distro::Etcd {
        let installed = Installed::read().await?;
        let running = installed.version("etcd-server").and_then(parse_version);
        let versions = running.zip(parse_version(&context.cluster()?.version));
        found.extend(versions.map(|(running, target)| checks::etcd(running, target)));
    }
    if control_plane {
        found.extend(duplicate_pods::problem(&context.paths).map(|it| {
            findings::fatal(CheckName::StaticPods, it.next("quorate repair StaticPods"))
        }));
        found.extend(check_cluster(context, order).await?);
    }
    refuse_if_fatal(context, found)?;
    let next = Box::pin(software::download(context, install)).await?;
    if let Some(containerd) = &install.containerd {
        let found = Box::pin(ask_programs(
            context,
            order,
            &containerd.sandbox_image,
            &next,
        ))
        .await?;
        refuse_if_fatal(context, found)?;
    }
    markers::update(&context.paths, |it| {
        it.prepared_update.clone_from(&order.digest)
    })?;
    Ok(Outcome::done())
}

/// Pulls the images that no artifact has brought, and makes the checks for which only the new release's own programs have the facts.
async fn ask_programs(
    context: &Context,
    order: &PrepareUpdate,
    sandbox_image: &str,
    next: &NextPrograms,
) -> Result<Vec<Finding>, Problem> {
    let cluster = context.cluster()?;
    let node = context.node()?;
    let config = Config::of(context)?;
    let upgrades = !required::same(&order.from_version, &cluster.version);
    let mut found = vec![flags::kubelet(context, next, &config).await?];
    let mut wanted = Vec::new();
    let pulled = async {
        if node.member || upgrades {
            wanted = images::list(context, &next.program(KUBEADM), &config).await?;
            wanted.retain(|it| node.member || ON_WORKERS.iter().any(|name| it.contains(name)));
        }
        let others = [sandbox_image, &order.etcd_image].map(str::to_owned);
        let mut all = [&wanted[..], &others].concat();
        all.retain(|it| !it.is_empty());
        images::ensure_source(context, &all).await?;
        images::pull_missing(context, &all).await
    };
    let failure = pulled.await.err();
    found.extend(failure.map(|it| findings::fatal(preflight::images::NAME, it)));
    let etcd = wanted.iter().find(|it| it.contains("/etcd:"));
    let versions = running_etcd(context, order)
        .await
        .zip(etcd.and_then(|it| images::tag_version(it)));
    found.extend(versions.map(|(running, target)| checks::etcd(running, target)));
    if node.member && upgrades {
        found.extend(flags::servers(context, &wanted).await?);
    }
    Ok(found)
}

/// The version that this node's member will run when its update begins.
async fn running_etcd(context: &Context, order: &PrepareUpdate) -> Option<Version> {
    let manifest = files::read_text(&context.paths.etcd_manifest()).ok()?;
    // A tag may name another version than the image holds.
    let reported =
        async { parse_version(&health::client(context).ok()?.status().await.ok()?.version) };
    let running = reported.await.or(manifests::etcd_version(&manifest));
    running.max(images::tag_version(&order.etcd_image))
}

async fn check_cluster(context: &Context, order: &PrepareUpdate) -> Result<Vec<Finding>, Problem> {
    let client = &client::admin(&context.paths)?;
    let mut found = Vec::new();
    let versions =
        parse_version(&order.from_version).zip(parse_version(&context.cluster()?.version));
    if let Some((from, to)) = versions.filter(|(from, to)| from.1 < to.1) {
        let patient = client::connect(client::admin_target(&context.paths)?, METRICS_TIMEOUT)?;
        found.push(match read_text(&patient, "/metrics").await {
            Ok(metrics) => checks::removed_apis(&metrics, from, to),
            Err(_) => Problem::new(
                Code::ApiRefused,
                "cannot read the API server's metrics, so the use of removed APIs is unknown",
            )
            .next("look for apiserver_requested_deprecated_apis in `kubectl get --raw /metrics`")
            .warning(CheckName::RemovedAPIs),
        });
    }
    found.extend(pod_security::check(context, client).await?);
    if order.drains {
        let nodes = Api::<Slim<Node>>::all(client.clone())
            .list_cached(&everything())
            .await?;
        let names = Vec::from_iter(nodes.iter().map(ResourceExt::name_any));
        found.extend(evictions::check(client, &names).await?);
    }
    Ok(found)
}

fn refuse_if_fatal(context: &Context, mut found: Vec<Finding>) -> Result<(), Problem> {
    let node = &context.node()?.name;
    let ignored = &context.cluster()?.ignore_preflight_errors;
    findings::ignore(&mut found, ignored);
    preflight::report_findings(context, &found, ignored);
    found.retain(|it| it.severity() == Severity::Fatal);
    if found.is_empty() {
        return Ok(());
    }
    let mut causes = Vec::new();
    let mut steps = Vec::new();
    for finding in found {
        let problem = finding.problem.unwrap_or_default();
        causes.push(format!(
            "{}: {}",
            finding.name,
            attempt::with_cause(&problem)
        ));
        steps.push(problem.next);
    }
    steps.retain(|it| !it.is_empty());
    steps.push("to skip a check, add its name to ignorePreflightErrors".to_owned());
    Err(Problem::new(
        Code::UpdateRefused,
        format!("node {node} cannot be updated"),
    )
    .at(node)
    .because(causes.join("; "))
    .next(steps.join("; ")))
}
