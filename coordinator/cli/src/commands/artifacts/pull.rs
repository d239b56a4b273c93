//! `quorate artifacts pull`.

use super::inspect;
use crate::args::{DownloadArgs, PullArgs};
use crate::bundle::{self, LocalArtifact};
use crate::commands::{Session, apply, list_nodes, upload};
use crate::download::cache::Cache;
use crate::download::containerd::{self, Need};
use crate::download::distribution::{self, Mirrors};
use crate::download::packages::{self, Sources};
use crate::download::registry::Registries;
use crate::download::render::{self, Rendered};
use crate::download::{addons, helm, images, repository};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::render::count;
use crate::streams::Streams;
use quorate_artifacts::{Platform, merged_releases, supports_architecture};
use quorate_proto::releases::{self, Minor, parse_version};
use quorate_proto::v1::{Code, PlanRequest, Problem};
use quorate_spec::address::placeholder;
use quorate_spec::resolve::{CLUSTER_FILE, Origin, examine_from};
use quorate_spec::{Spec, addon_subnets, apt, file};
use quorate_state::desired;
use quorate_text::units::bytes;
use quorate_text::{clean, clean_path};
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::PathBuf;

pub async fn run(session: &Session<'_>, args: &PullArgs) -> Outcome<Exit> {
    let streams = session.streams;
    let mut request = apply::read(streams, &args.file.file)?;
    // What can fail at once does so before the downloads.
    let output = args.output.as_deref().map(bundle::create).transpose()?;
    if output.is_none() {
        session
            .open()
            .await
            .map_err(|it| with_next(it, "to write a bundle instead: -o FILE"))?;
    }
    let cache = Cache::of_user(streams)?;
    let registries = Registries::new(&cache, &request);
    let sources = quorate_spec::addons::sources(&request.file);
    let mut found = Found::default();
    for path in addons::attach(&registries, &mut request, &sources).await? {
        found.add(path, None).await?;
    }
    let mut spec = resolve(CLUSTER_FILE, &request)?;
    let platforms = platforms(session, args, &spec).await?;

    if spec.has_charts() {
        let architecture = packages::own_platform().architecture;
        let helm = helm::binary(&cache, &args.download.helm_downloads, &architecture).await?;
        let rendered =
            render::addons(&cache, &helm, &spec.manifests, &spec.cluster.version).await?;
        add_images(streams, &mut spec, &rendered);
    }
    gather(&mut found, &registries, &args.download, &spec, &platforms).await?;

    let Some(output) = output else {
        let api = &session.open().await?;
        streams.note(upload::all(api, &found.0).await?);
        return Ok(Exit::Ok);
    };
    let path = clean_path(args.output.as_deref().unwrap_or(output.path()));
    bundle::write(output, &found.0)?;
    let number = count(found.0.len(), "artifact", "artifacts");
    let size = bytes(found.0.iter().map(|it| it.artifact.size).sum());
    streams.note(format!(
        "Wrote {number} ({size}) to {path}. Inside the air gap, run: quorate artifacts add {path}"
    ));
    Ok(Exit::Ok)
}

/// Downloads the packages, and Helm and each image unless they are found already.
pub async fn gather(
    found: &mut Found,
    registries: &Registries<'_>,
    args: &DownloadArgs,
    spec: &Spec,
    platforms: &BTreeSet<Platform>,
) -> Result<(), Problem> {
    let cache = registries.cache;
    let streams = registries.cache.streams;
    let defaults = add_packages(found, cache, args, spec, platforms).await?;
    let wanted = images_of_nodes(spec, &defaults);
    let architectures = BTreeSet::from_iter(platforms.iter().map(|it| it.architecture.as_str()));
    if spec.has_charts() {
        for architecture in &architectures {
            if found.program("helm", architecture).is_none() {
                let helm = helm::binary(cache, &args.helm_downloads, architecture).await?;
                found.add(helm, None).await?;
            }
        }
    }
    let patch = etcd_patch(spec).filter(|it| !wanted.contains(it));
    for image in wanted.iter().chain(&patch) {
        for architecture in &architectures {
            if found
                .usable(architecture)
                .any(|local| local.artifact.images.contains(image))
            {
                continue;
            }
            let archive = match images::archive(registries, image, architecture).await {
                Err(problem) if patch.as_ref() == Some(image) => {
                    let image = clean(image);
                    let cause = problem.to_string();
                    streams.note(format!("warning: {image} is left out, which only an upgrade from the previous minor version needs: {}", clean(&cause)));
                    continue;
                }
                result => result?,
            };
            let size = found.add(archive, None).await?;
            streams.note(format!(
                "pulled {} for {architecture} ({})",
                clean(image),
                bytes(size)
            ));
        }
    }
    Ok(())
}

#[derive(Default)]
pub struct Found(pub Vec<LocalArtifact>);

impl Found {
    /// Returns the file's size.
    async fn add(&mut self, path: PathBuf, release: Option<&str>) -> Result<u64, Problem> {
        let mut local = inspect(&path).await?;
        local.artifact.releases.extend(release.map(str::to_owned));
        let size = local.artifact.size;
        self.push(local);
        Ok(size)
    }

    pub fn push(&mut self, mut new: LocalArtifact) {
        let mut all = self.0.iter_mut();
        match all.find(|known| known.artifact.digest == new.artifact.digest) {
            Some(known) => {
                new.artifact.releases = merged_releases(&known.artifact, &new.artifact);
                *known = new;
            }
            None => self.0.push(new),
        }
    }

    fn usable<'a>(&'a self, architecture: &str) -> impl Iterator<Item = &'a LocalArtifact> {
        self.0
            .iter()
            .filter(move |local| supports_architecture(&local.artifact, architecture))
    }

    /// `wanted` is `NAME` or `NAME=VERSION`.
    pub fn program(&self, wanted: &str, architecture: &str) -> Option<&LocalArtifact> {
        self.usable(architecture)
            .find(|local| quorate_state::artifacts::is_program(&local.artifact, wanted))
    }
}

fn with_next(failure: Failure, next: &str) -> Failure {
    failure.amend(|problem| problem.next = format!("{}\n{next}", problem.next).trim().to_owned())
}

/// No artifact depends on a node's address, so one that is not in the file is made up.
pub fn resolve(origin: Origin<'_>, request: &PlanRequest) -> Outcome<Spec> {
    let nodes = file::parse(&request.file)
        .map(|it| it.nodes)
        .unwrap_or_default();
    let address = |name: &str| placeholder(nodes.iter().position(|it| it.name == name)?);
    let examined = examine_from(origin, &request.file, &request.attachments, &address)?;
    Ok(examined.spec)
}

async fn platforms(
    session: &Session<'_>,
    args: &PullArgs,
    spec: &Spec,
) -> Outcome<BTreeSet<Platform>> {
    const NEXT: &str = "name the nodes' platforms, such as: --platform debian-12/amd64";
    if !args.platform.is_empty() {
        return Ok(args.platform.iter().cloned().collect());
    }
    let api = &session
        .open()
        .await
        .map_err(|it| with_next(it, &format!("without a coordinator, {NEXT}")))?;
    let enrolled = list_nodes(api).await?;
    let platform = |node: &quorate_spec::SpecNode| {
        let name = &node.config.name;
        let host = enrolled
            .iter()
            .filter(|it| it.name == *name)
            .find_map(|it| it.host.as_ref());
        let platform = host.map(Platform::of).filter(|it| !it.release.is_empty());
        platform.ok_or_else(|| {
            Problem::new(
                Code::PlatformUnknown,
                format!("the release and the architecture of {name} are unknown"),
            )
            .next(format!("enroll it, or {NEXT}"))
            .into()
        })
    };
    spec.nodes.iter().map(platform).collect()
}

/// Returns the images that the cluster's kubeadm uses by default.
async fn add_packages(
    found: &mut Found,
    cache: &Cache<'_>,
    args: &DownloadArgs,
    spec: &Spec,
    platforms: &BTreeSet<Platform>,
) -> Result<Vec<String>, Problem> {
    let version = &spec.cluster.version;
    let named = args.kubernetes_repository.as_deref();
    let mut extra = apt::source(spec).filter(|it| it.uri().is_some() && named.is_none());
    if extra.is_none()
        && let Some(minor) = Minor::parse(version).filter(|_| spec.has_kubernetes())
    {
        extra = Some(repository::source(cache, &repository::uri(named, minor)).await?);
        // A file that was written inside the air gap has the first patch release.
        if let Ok(Some((_, _, patch))) = repository::newest(cache, named, Some(minor)).await
            && Some((minor.0, minor.1, patch)) > parse_version(version)
        {
            let note = format!(
                "warning: the file has {version}, and the newest patch release is v{minor}.{patch}"
            );
            cache.streams.note(note);
        }
    }
    let mirrors = Mirrors {
        named: &args.mirror,
        keyring: args.keyring.as_deref(),
        own_release: packages::own_platform().release,
        own_sources: distribution::own_sources(extra.as_ref().and_then(|it| it.uri())),
    };
    let sources = Sources { extra, mirrors };
    let wanted = spec
        .nodes
        .iter()
        .flat_map(|it| desired::needs(spec, it, Platform::default()).all_packages());
    let mut wanted = Vec::from_iter(BTreeSet::from_iter(wanted));
    for platform in platforms {
        let mut wanted = wanted.clone();
        let mut files = pinned_containerd(found, cache, args, spec, platform).await?;
        if !files.is_empty() {
            wanted.retain(|package| package.split('=').next() != Some(containerd::PACKAGE));
        }
        files.extend(packages::download(cache, &sources, platform, &wanted).await?);
        let number = count(files.len(), "package", "packages");
        let mut size = 0;
        for file in files {
            size += found.add(file, Some(&platform.release)).await?;
        }
        cache
            .streams
            .note(format!("pulled {number} for {platform} ({})", bytes(size)));
    }
    let Some(platform) = platforms.first().filter(|_| spec.has_kubernetes()) else {
        return Ok(Vec::new());
    };
    let own = Platform {
        architecture: packages::own_platform().architecture,
        ..platform.clone()
    };
    let is_own = |architecture: &String| *architecture == own.architecture;
    let files = if platforms.iter().any(|one| is_own(&one.architecture)) {
        let all = found.0.iter();
        let usable = all.filter(|local| is_own(&local.artifact.architecture));
        usable.map(|local| local.path.clone()).collect()
    } else {
        wanted.retain(|package| package.starts_with("kubeadm="));
        packages::download(cache, &sources, &own, &wanted).await?
    };
    let is_kubeadm = |name: &OsStr| name.as_encoded_bytes().starts_with(b"kubeadm_");
    let kubeadm = files
        .iter()
        .find(|file| file.file_name().is_some_and(is_kubeadm))
        .ok_or_else(|| Problem::new(Code::PackageMissing, "apt has not downloaded kubeadm"))?;
    packages::kubeadm_images(cache, kubeadm, version).await
}

/// Returns no package if the distribution's containerd is to be taken, or a vendor has given one.
async fn pinned_containerd(
    found: &Found,
    cache: &Cache<'_>,
    args: &DownloadArgs,
    spec: &Spec,
    platform: &Platform,
) -> Result<Vec<PathBuf>, Problem> {
    const NEXT: &str = "for a mirror of GitHub, add --containerd-downloads URL";
    let artifacts = found.0.iter().map(|local| &local.artifact);
    let is_given = containerd::is_among(artifacts, &spec.cluster, platform);
    let need = containerd::need(&spec.cluster, platform);
    let Some(need) = need.filter(|_| spec.has_kubernetes() && !is_given) else {
        return Ok(Vec::new());
    };
    let packed = containerd::packages(
        cache,
        &args.containerd_downloads,
        &spec.cluster,
        &platform.architecture,
    );
    match (packed.await, need) {
        (Ok(files), _) => Ok(files.into()),
        (Err(Problem { what, cause, .. }), Need::Recommended) => {
            cache.streams.warn(&format!(
                "{platform} gets its own containerd, which is older than recommended: {what}: {cause}; {NEXT}"
            ));
            Ok(Vec::new())
        }
        (Err(problem), Need::Required) => Err(Problem {
            next: format!("{}\n{NEXT}", problem.next),
            ..problem
        }),
    }
}

/// An image whose tag kubeadm chooses gets it from `defaults`.
fn images_of_nodes(spec: &Spec, defaults: &[String]) -> BTreeSet<String> {
    let tagged = |image: String| {
        let name = format!("/{}:", image.rsplit('/').next().unwrap_or_default());
        let tag = defaults.iter().find_map(|it| Some(it.split_once(&name)?.1));
        tag.map_or(image.clone(), |tag| format!("{image}:{tag}"))
    };
    let images = spec
        .nodes
        .iter()
        .flat_map(|it| quorate_state::images::missing(spec, &it.config, &[]));
    images
        .map(|it| quorate_spec::images::full_name(&tagged(it)))
        .collect()
}

/// The image that an upgrade to the file's version takes etcd through. It is pulled without asking what the cluster runs, which a machine
/// outside the air gap cannot know.
pub fn etcd_patch(spec: &Spec) -> Option<String> {
    releases::etcd_upgrade_with(Minor::parse(&spec.cluster.version)?)?;
    quorate_state::images::etcd_patch(spec).map(|it| quorate_spec::images::full_name(&it))
}

/// Adds the images of the rendered add-ons to `spec`, and warns once of each thing that is wrong with them.
pub fn add_images(streams: &Streams, spec: &mut Spec, rendered: &[Rendered]) {
    let manifests = Vec::from_iter(rendered.iter().flat_map(Rendered::manifests));
    let nodes = Vec::from_iter(spec.nodes.iter().map(|node| &node.config));
    let mut warnings =
        BTreeSet::from_iter(rendered.iter().flat_map(|addon| addon.warnings.clone()));
    warnings.extend(addon_subnets::warnings(
        &manifests,
        &spec.cluster.pod_subnet,
        &nodes,
    ));
    for warning in warnings {
        streams.warn(&warning);
    }
    let mut images = BTreeSet::from_iter(quorate_spec::images::of(&manifests));
    images.extend(
        rendered
            .iter()
            .flat_map(|addon| addon.images_of_upgrade.clone()),
    );
    spec.images.extend(images);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcds_patch_release_is_pulled_from_the_clusters_repository_unless_the_user_has_a_tag() {
        for (version, setting, expected) in [
            (
                "1.34.3",
                "clusterName: a",
                Some("registry.k8s.io/etcd:3.5.32-0"),
            ),
            (
                "1.37.1",
                "imageRepository: m.example/k",
                Some("m.example/k/etcd:3.6.11-0"),
            ),
            (
                "1.34.3",
                "etcd: {local: {imageRepository: e.example}}",
                Some("e.example/etcd:3.5.32-0"),
            ),
            ("1.34.3", "etcd: {local: {imageTag: 3.6.7-0}}", None),
            ("1.35.0", "clusterName: a", None),
        ] {
            let file = format!(
                "name: c\ndistribution: kubeadm\nversion: {version}\nnodes: [{{name: n, roles: [control-plane]}}]\n\
                 kubernetes: {{config: {{apiVersion: kubeadm.k8s.io/v1beta4, kind: ClusterConfiguration, {setting}}}}}"
            );
            let address = |_: &str| Some("10.0.0.1".to_owned());
            let spec = quorate_spec::resolve::resolve(&file, &Default::default(), &address)
                .expect("valid");
            assert_eq!(etcd_patch(&spec).as_deref(), expected, "{setting}");
        }
    }
}
