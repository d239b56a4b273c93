//! Checks that a node can be updated, and fetches what the update needs. Changes nothing that runs.

use super::checks::{self, Version};
use super::{attempt, manifests};
use crate::context::{Context, Distro, Done, Outcome, malformed};
use crate::etcd::standalone::health;
use crate::findings;
use crate::host::files;
use crate::host::version::parse_version;
use crate::json::array;
use crate::kube::api::{Api, cached};
use crate::kube::objects::BUDGETS;
use crate::kube::objects::nodes::pods_path;
use crate::kubeadm::command::KUBEADM;
use crate::kubeadm::config::Config;
use crate::kubeadm::layout::Layout;
use crate::kubeadm::user_settings::Documents;
use crate::orders::install::next_kubeadm::NextKubeadm;
use crate::orders::install::packages::installed::Installed;
use crate::orders::install::packages::required;
use crate::orders::install::update as software;
use crate::orders::kubeadm::control_plane::images;
use crate::orders::preflight;
use crate::state::markers;
use quorate_proto::problem::UPDATE_REFUSED;
use quorate_proto::v1::{Finding, Install, PrepareUpdate, Problem, Severity};
use std::time::Duration;

/// The metrics of a busy API server have several megabytes.
const METRICS_TIMEOUT: Duration = Duration::from_secs(20);
const ON_WORKERS: [&str; 2] = ["/kube-proxy:", "/coredns:"];

pub async fn run(context: &Context, order: &PrepareUpdate) -> Done {
    let install = order.install.as_ref();
    let install = install.ok_or_else(|| malformed("the order has nothing to install"))?;
    let control_plane = context.node()?.member && context.distro()? == Distro::Kubeadm;
    let mut found = preflight::check_update(context, install).await?;
    if let Some((running, target)) = etcd_versions(context).await? {
        found.push(checks::etcd(running, target));
    }
    if control_plane {
        found.extend(check_cluster(context, order).await?);
    }
    refuse_if_fatal(context, found)?;
    let kubeadm = Box::pin(software::download(context, install)).await?;
    if let Err(problem) = fetch_images(context, order, install, kubeadm.as_ref()).await {
        let finding = findings::fatal(preflight::images::NAME, problem);
        refuse_if_fatal(context, vec![finding])?;
    }
    markers::update(&context.paths, |it| {
        it.prepared_update.clone_from(&order.digest)
    })?;
    Ok(Outcome::done())
}

/// Pulls the images that the node will run and that no artifact has brought.
async fn fetch_images(
    context: &Context,
    order: &PrepareUpdate,
    install: &Install,
    kubeadm: Option<&NextKubeadm>,
) -> Result<(), Problem> {
    let Some(containerd) = &install.containerd else {
        return Ok(());
    };
    let (cluster, node) = (context.cluster()?, context.node()?);
    let mut wanted = Vec::new();
    if node.member || !required::same(&order.from_version, &cluster.version) {
        let program = kubeadm.map_or(KUBEADM.to_owned(), NextKubeadm::program);
        wanted = images::list(context, &program, &Config::build(cluster, node)?).await?;
        wanted.retain(|it| node.member || ON_WORKERS.iter().any(|name| it.contains(name)));
    }
    wanted.extend(Some(containerd.sandbox_image.clone()).filter(|it| !it.is_empty()));
    images::ensure_source(context, &wanted).await?;
    images::pull_missing(context, &wanted).await
}

/// The version of this node's etcd and its target, if both are known.
async fn etcd_versions(context: &Context) -> Result<Option<(Version, Version)>, Problem> {
    let cluster = context.cluster()?;
    let version = parse_version(&cluster.version);
    if context.distro()? == Distro::Etcd {
        let installed = Installed::read().await?;
        return Ok(installed
            .version("etcd-server")
            .and_then(parse_version)
            .zip(version));
    }
    let manifest = files::read_text(&Layout::of(&context.paths).etcd_manifest());
    let documents = Documents::of(cluster)?;
    let tag = documents.field("ClusterConfiguration", &["etcd", "local", "imageTag"]);
    let target = match tag.and_then(|it| it.as_str()) {
        Some(tag) => parse_version(tag),
        None => version.map(checks::default_etcd),
    };
    let Ok(manifest) = manifest else {
        return Ok(None);
    };
    // A tag may name another version than the image holds.
    let status = health::client(context)?.status().await;
    let running = status.ok().and_then(|it| parse_version(&it.version));
    Ok(running.or(manifests::etcd_version(&manifest)).zip(target))
}

async fn check_cluster(context: &Context, order: &PrepareUpdate) -> Result<Vec<Finding>, Problem> {
    let mut api = Api::new(&context.paths)?;
    let mut found = Vec::new();
    let versions =
        parse_version(&order.from_version).zip(parse_version(&context.cluster()?.version));
    if let Some((from, to)) = versions.filter(|(from, to)| from.1 < to.1) {
        found.push(match api.text("/metrics", METRICS_TIMEOUT).await {
            Some(metrics) => checks::removed_apis(&metrics, from, to),
            None => findings::warning(
                checks::REMOVED_APIS,
                Problem::new(
                    "api-refused",
                    "cannot read the API server's metrics, so the use of removed APIs is unknown",
                )
                .next(
                    "look for apiserver_requested_deprecated_apis in `kubectl get --raw /metrics`",
                ),
            ),
        });
    }
    if order.drains {
        found.push(checks::budgets(
            &api.get(BUDGETS).await?.unwrap_or_default(),
        ));
        // The list of all pods may be too large for one answer.
        let mut unmanaged = Vec::new();
        for node in array(&api.get(&cached("/api/v1/nodes")).await?.unwrap_or_default()["items"]) {
            let path = pods_path(node["metadata"]["name"].as_str().unwrap_or_default());
            let pods = api.get(&cached(&path)).await?.unwrap_or_default();
            unmanaged.extend(checks::without_controller(&pods));
        }
        found.push(checks::unmanaged_pods(&unmanaged));
    }
    Ok(found)
}

fn refuse_if_fatal(context: &Context, mut found: Vec<Finding>) -> Result<(), Problem> {
    let (node, ignored) = (
        &context.node()?.name,
        &context.cluster()?.ignore_preflight_errors,
    );
    findings::ignore(&mut found, ignored);
    preflight::report_findings(context, &found, ignored);
    found.retain(|it| it.severity() == Severity::Fatal);
    if found.is_empty() {
        return Ok(());
    }
    let (mut causes, mut steps) = (Vec::new(), Vec::new());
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
    Err(
        Problem::new(UPDATE_REFUSED, format!("node {node} cannot be updated"))
            .at(node)
            .because(causes.join("; "))
            .next(steps.join("; ")),
    )
}
