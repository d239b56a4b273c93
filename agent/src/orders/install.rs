//! Order install: brings host settings, packages, programs, the container runtime and images to what the role needs.
//! Everything that is right already is left alone; what is wanted but has no source refuses before anything changes.

mod binaries;
mod downloads;
pub(crate) mod images;
pub mod packages;
pub mod prepare_host;
mod runtime;

use crate::containerd::{self, host_config};
use crate::context::{Context, Done, Outcome};
use crate::host::{files, kernel, swap};
use crate::kubeadm::user_settings::Documents;
use crate::state::markers;
use downloads::Fetches;
use packages::installed::Installed;
use packages::origin::Offer;
use packages::required;
use quorate_proto::v1::{
    ArtifactRef, ClusterConfig, ContainerdConfig, Distribution, Install, Problem,
};
use runtime::sandbox_image;

pub async fn run(context: &Context, action: &Install) -> Done {
    let archives = images::for_role(&action.artifacts, context.node()?.member);
    match action.images_only {
        true => images::bring(context, &archives, &mut Fetches::default()).await?,
        false => everything(context, action, &archives).await?,
    }
    // All of it has its place elsewhere now: in containerd, dpkg and the programs' folder.
    // The cache may be a mount point or a link, so only its entries go. They are named by digest.
    let cache = context.paths.artifacts();
    let is_digest = |name: &str| name.len() == 64 && hex::decode(name).is_ok();
    if let Err(problem) = files::remove_entries(&cache, is_digest) {
        tracing::warn!(%problem, "artifacts that are installed stay until the next installation");
    }
    files::remove_if_empty(&cache);
    markers::update(&context.paths, |marks| {
        marks.images.clone_from(&action.images_digest);
        if !action.images_only {
            marks.install.clone_from(&action.digest);
        }
    })?;
    Ok(Outcome::done())
}

async fn everything(
    context: &Context,
    action: &Install,
    archives: &[&ArtifactRef],
) -> Result<(), Problem> {
    let cluster = context.cluster()?;
    let documents = Documents::of(cluster)?;
    let survey = Survey::make(context, action, cluster, archives).await?;
    let mut fetches = Fetches::start(context, survey.artifacts());
    match (&action.containerd, documents.allow_swap()) {
        (Some(_), false) => swap::off(context).await?,
        (Some(_), true) => swap::allow(context)?,
        (None, _) => {}
    }
    packages::bring(
        context,
        action,
        &survey.plan,
        &survey.installed,
        &mut fetches,
    )
    .await?;
    // If this step succeeded, a newer package would never be installed.
    if cluster.distribution() == Distribution::Etcd && context.node()?.member {
        crate::etcd::version::require_installed().await?;
    }
    binaries::bring(context, &survey.changed_programs, &mut fetches).await?;
    binaries::kubelet_unit(context, &survey.programs, survey.packaged_kubelet).await?;
    if let Some(asked) = &action.containerd {
        kernel::prepare(context, &cluster.ignore_preflight_errors).await?;
        runtime(context, asked.clone(), &documents, archives).await?;
        images::bring(context, archives, &mut fetches).await?;
        right_kubeadm(cluster).await?;
    }
    Ok(())
}

async fn runtime(
    context: &Context,
    mut asked: ContainerdConfig,
    documents: &Documents,
    archives: &[&ArtifactRef],
) -> Result<(), Problem> {
    let host = host_config::load(&context.paths)?;
    if asked.sandbox_image.is_empty() {
        let mut present = containerd::images::listed().await;
        present.extend(archives.iter().flat_map(|it| it.images.iter().cloned()));
        let hosts = host.sandbox_image();
        let image = sandbox_image::image(context.cluster()?, documents, hosts.as_deref(), &present);
        asked.sandbox_image = image.await.unwrap_or_default();
    }
    runtime::configure(context, &asked, &host).await
}

/// What is there, and so what is to be done.
struct Survey<'a> {
    installed: Installed,
    plan: packages::Plan,
    /// Programs that this node takes as plain files, and those of them that differ.
    programs: Vec<&'a ArtifactRef>,
    changed_programs: Vec<ArtifactRef>,
    /// Whether the node runs a kubelet that comes as a package.
    packaged_kubelet: bool,
    images: Vec<ArtifactRef>,
}

impl<'a> Survey<'a> {
    async fn make(
        context: &Context,
        action: &'a Install,
        cluster: &ClusterConfig,
        archives: &[&ArtifactRef],
    ) -> Result<Self, Problem> {
        let installed = Installed::read().await?;
        let containers = action.containerd.is_some();
        let offer = Offer {
            installed: &installed,
            artifacts: &action.artifacts,
            apt: action.apt.is_some(),
        };
        let names = required::names(&action.packages, containers, cluster, &offer).await;
        let plan = packages::plan(&names, cluster, &offer)?;
        let packaged =
            |name: &str| plan.comes_as_package(name) || installed.version(name).is_some();
        let packaged_kubelet = containers && packaged("kubelet");
        let (mut programs, mut changed_programs, mut images) = Default::default();
        // Only a node with a container runtime runs any of these.
        if containers {
            programs = binaries::chosen(action, cluster, packaged);
            changed_programs = binaries::changed(&context.paths, &programs).await?;
            images = images::needed(&context.paths, archives).await;
        }
        Ok(Survey {
            installed,
            plan,
            programs,
            changed_programs,
            packaged_kubelet,
            images,
        })
    }

    /// In the order in which they are needed.
    fn artifacts(&self) -> impl Iterator<Item = &ArtifactRef> {
        self.plan
            .files
            .iter()
            .chain(&self.changed_programs)
            .chain(&self.images)
    }
}

/// kubeadm makes a cluster of its own version.
async fn right_kubeadm(cluster: &ClusterConfig) -> Result<(), Problem> {
    match cluster.distribution() {
        Distribution::Kubeadm => {}
        Distribution::Etcd | Distribution::Unspecified => return Ok(()),
    }
    let there = required::version("kubeadm").await.ok_or_else(|| {
        Problem::new("kubeadm-missing", "kubeadm does not tell its version")
            .at("kubeadm")
            .because("the delivered file is no program of this machine's architecture")
            .next("quorate artifacts add kubeadm, kubelet and kubectl of the cluster's version")
    })?;
    if required::same(&there, &cluster.version) {
        return Ok(());
    }
    Err(Problem::new(
        "kubeadm-version",
        format!("kubeadm is {there}, the cluster is {}", cluster.version),
    )
    .at("kubeadm")
    .because("another kubeadm comes first in the path, or the artifact is mislabelled")
    .next(format!(
        "deliver kubeadm {} as a package or an artifact",
        cluster.version
    )))
}
