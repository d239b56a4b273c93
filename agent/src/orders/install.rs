//! Installs the host settings, packages, binaries, container runtime and images that the node's role needs.
//! Anything that is already correct is left alone. If something has no source, the order fails before it changes anything.

pub mod binaries;
mod downloads;
pub(crate) mod images;
pub mod kubelet_unit;
pub mod machine_proxy;
pub mod next_programs;
pub mod packages;
pub mod prepare_host;
pub mod runtime;
pub mod update;

use crate::containerd::{self, host_config};
use crate::context::{Context, Done, Outcome, malformed};
use crate::findings;
use crate::host::{files, kernel, swap};
use crate::keepalived::unused_address;
use crate::kubeadm::user_settings::Documents;
use crate::state::markers;
use downloads::Downloads;
use packages::installed::Installed;
use packages::origin::Available;
use packages::required;
use quorate_proto::v1::{
    ArtifactRef, ClusterConfig, Code, ContainerdConfig, Distribution, Install, NetworkAccess,
    Problem,
};
use runtime::sandbox_image;

pub async fn run(context: &Context, action: &Install) -> Done {
    let archives = images::for_role(&action.artifacts, context.node()?.member);
    match (action.images_only, action.packages_only) {
        (true, _) => {
            images::ensure_imported(context, &archives, &mut Downloads::start(context, [])).await?
        }
        (false, true) => add_packages(context, action).await?,
        (false, false) => install_all(context, action, &archives).await?,
    }
    if !action.images_only {
        Box::pin(add_optional_packages(context, action)).await;
    }
    finish(context, action)?;
    Ok(Outcome::done())
}

/// Clears the artifact cache, and records the markers.
pub fn finish(context: &Context, action: &Install) -> Result<(), Problem> {
    // The artifacts are now in containerd, dpkg and the binary directory, so the cached copies can be deleted.
    // The cache may be a mount point or a link, so only its entries are removed. They are named by digest.
    let cache = context.paths.artifacts();
    let is_digest = |name: &str| name.len() == 64 && hex::decode(name).is_ok();
    if let Err(problem) = files::remove_entries(&cache, is_digest) {
        tracing::warn!(%problem, "cannot clear the artifact cache; the next installation will retry");
    }
    files::remove_if_empty(&cache);
    markers::update(&context.paths, |markers| {
        if !action.packages_only {
            markers.images.clone_from(&action.images_digest);
        }
        if !action.images_only {
            markers.packages.clone_from(&action.packages_digest);
        }
        if !action.images_only && !action.packages_only {
            markers.install.clone_from(&action.digest);
        }
    })
}

/// Adds packages to a running node. Such a node has no preflight checks, so the virtual IP is checked here.
async fn add_packages(context: &Context, action: &Install) -> Result<(), Problem> {
    let cluster = context.cluster()?;
    let mut findings = Vec::from_iter(unused_address::check(&action.unused_address).await);
    findings::ignore(&mut findings, &cluster.ignore_preflight_errors);
    if findings::any_fatal(&findings) {
        return Err(findings.remove(0).problem.unwrap_or_default());
    }
    let inventory = Inventory::make(context, action, &[]).await?;
    let mut fetches = Downloads::start(context, inventory.artifacts());
    packages::ensure_installed(context, &inventory, &mut fetches).await
}

/// Installs the optional packages separately, so that a source without them fails nothing else.
async fn add_optional_packages(context: &Context, action: &Install) {
    let added = async {
        let installed = Installed::read().await?;
        let mut packages = action.optional_packages.clone();
        packages.retain(|name| installed.provided_version(name).is_none());
        if packages.is_empty() {
            return Ok(());
        }
        let optional = Install {
            packages,
            artifacts: action.artifacts.clone(),
            apt: action.apt.clone(),
            ..Install::default()
        };
        add_packages(context, &optional).await
    };
    if let Err(Problem { what, .. }) = added.await {
        let names = action.optional_packages.join(", ");
        context.warn(format!(
            "continuing without {names}: {what}; to add it later, list it in install.packages"
        ));
    }
}

async fn install_all(
    context: &Context,
    action: &Install,
    archives: &[&ArtifactRef],
) -> Result<(), Problem> {
    let cluster = context.cluster()?;
    let documents = Documents::of(cluster)?;
    let inventory = Inventory::make(context, action, archives).await?;
    let mut fetches = Downloads::start(context, inventory.artifacts());
    match (&action.containerd, documents.allow_swap()) {
        (Some(_), false) => swap::disable(context).await?,
        (Some(_), true) => swap::allow(context)?,
        (None, _) => {}
    }
    packages::ensure_installed(context, &inventory, &mut fetches).await?;
    // Fail here: once this step is marked complete, a newer package would never be installed.
    if cluster.distribution() == Distribution::Etcd && context.node()?.member {
        crate::etcd::version::require_installed().await?;
    }
    binaries::install(context, &inventory.changed_programs, &mut fetches).await?;
    kubelet_unit::ensure(context, &inventory.programs, inventory.packaged_kubelet).await?;
    if let Some(config) = &action.containerd {
        machine_proxy::withhold_from_kubelet(context).await?;
        kernel::prepare(context, &cluster.ignore_preflight_errors).await?;
        runtime(context, config.clone(), &documents, archives).await?;
        images::ensure_imported(context, archives, &mut fetches).await?;
        verify_kubeadm_version(cluster).await?;
    }
    Ok(())
}

async fn runtime(
    context: &Context,
    mut config: ContainerdConfig,
    documents: &Documents,
    archives: &[&ArtifactRef],
) -> Result<(), Problem> {
    let registries = context
        .access()
        .map(NetworkAccess::logins)
        .unwrap_or_default();
    containerd::logins::remove_from_edited(&context.paths, &registries)?;
    let host = host_config::load(&context.paths)?;
    if config.sandbox_image.is_empty() {
        let mut present = containerd::images::list_or_empty().await;
        present.extend(archives.iter().flat_map(|it| it.images.iter().cloned()));
        let hosts = host.sandbox_image();
        let image = sandbox_image::image(context.cluster()?, documents, hosts.as_deref(), &present);
        config.sandbox_image = image.await.unwrap_or_default();
    }
    runtime::configure(context, &config, &host).await
}

/// What is installed on the node, and what remains to be installed.
struct Inventory<'a> {
    action: &'a Install,
    installed: Installed,
    plan: packages::Plan,
    /// The binaries that this node installs as plain files, and those among them that have changed.
    programs: Vec<&'a ArtifactRef>,
    changed_programs: Vec<ArtifactRef>,
    /// Whether the node runs a kubelet that comes as a package.
    packaged_kubelet: bool,
    images: Vec<ArtifactRef>,
}

impl<'a> Inventory<'a> {
    async fn make(
        context: &Context,
        action: &'a Install,
        archives: &[&ArtifactRef],
    ) -> Result<Self, Problem> {
        let cluster = context.cluster()?;
        if action.sealed_access && context.access().is_none() {
            return Err(malformed(
                "the order lacks the settings of the proxy and the registries",
            ));
        }
        let installed = Installed::read().await?;
        let containers = action.containerd.is_some();
        let offer = Available::new(&installed, &action.artifacts, action.apt.is_some());
        let names = required::names(&action.packages, containers, cluster, &offer).await;
        let plan = packages::plan(&names, cluster, &offer)?;
        let packaged =
            |name: &str| plan.comes_as_package(name) || installed.version(name).is_some();
        let packaged_kubelet = containers && packaged("kubelet");
        let (mut programs, mut changed_programs, mut images) = Default::default();
        // Only a node with a container runtime runs any of these.
        if containers {
            programs = binaries::select(action, cluster, packaged);
            changed_programs = binaries::changed(&context.paths, &programs).await?;
            images = images::needed(&context.paths, archives).await;
        }
        Ok(Inventory {
            action,
            installed,
            plan,
            programs,
            changed_programs,
            packaged_kubelet,
            images,
        })
    }

    /// Returns the artifacts to download, in the order in which they are needed.
    fn artifacts(&self) -> impl Iterator<Item = &ArtifactRef> {
        self.plan
            .files
            .iter()
            .chain(&self.changed_programs)
            .chain(&self.images)
    }
}

/// The version of kubeadm determines the version of the cluster that it creates.
async fn verify_kubeadm_version(cluster: &ClusterConfig) -> Result<(), Problem> {
    if cluster.distribution() != Distribution::Kubeadm {
        return Ok(());
    }
    let there = required::version("kubeadm").await.ok_or_else(|| {
        Problem::new(Code::KubeadmMissing, "cannot determine the version of kubeadm")
            .at("kubeadm")
            .because("the installed file is not an executable for this machine's architecture")
            .next("add kubeadm, kubelet and kubectl in the cluster's version with `quorate artifacts add`")
    })?;
    if required::same(&there, &cluster.version) {
        return Ok(());
    }
    Err(Problem::new(
        Code::KubeadmVersion,
        format!(
            "kubeadm is version {there}, but the cluster needs {}",
            cluster.version
        ),
    )
    .at("kubeadm")
    .because("another kubeadm comes first in PATH, or the artifact is mislabelled")
    .next(format!(
        "provide kubeadm {} as a package or an artifact",
        cluster.version
    )))
}
