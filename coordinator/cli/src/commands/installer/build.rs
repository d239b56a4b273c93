//! `quorate installer build`.

use super::checks::{Cluster, LocalClass, services};
use super::previous::Previous;
use super::recipe::{Recipe, invalid};
use super::review::Review;
use super::{cluster_file, inputs, public_cas, samples, schemas, size};
use crate::args::BuildArgs;
use crate::bundle::LocalArtifact;
use crate::commands::artifacts::{self, pull};
use crate::download::cache::Cache;
use crate::download::containerd::{self, Need};
use crate::download::packages::own_platform;
use crate::download::registry::Registries;
use crate::download::{addons, helm};
use crate::failure::{Failure, Outcome};
use crate::files::{self, PrivateFile};
use crate::streams::Streams;
use crate::{attachments, outside_files, progress};
use quorate_artifacts::{Platform, closure, find_addon};
use quorate_installer::SigningKey;
use quorate_installer::deployment::Deployment;
use quorate_proto::coordinators::PACKAGE;
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::v1::{
    ApplicationRelease, ArtifactKind, ArtifactRef, Code, PlanRequest, Problem,
};
use quorate_proto::volumes::CLASS;
use quorate_spec::Spec;
use quorate_spec::resolve::Origin;
use quorate_state::{desired, images};
use quorate_system::files::problem;
use quorate_text::units::bytes;
use quorate_text::yaml::to_yaml;
use quorate_text::{clean, clean_path};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

struct Build<'a> {
    args: &'a BuildArgs,
    cache: &'a Cache<'a>,
    platforms: BTreeSet<Platform>,
    found: pull::Found,
}

pub async fn run(streams: &Streams, args: &BuildArgs, key: &SigningKey) -> Outcome<()> {
    let recipe = Recipe::read(&args.file)?;
    let mut release = recipe.release()?;
    let mut commands = recipe.commands()?;
    let cluster_path = recipe.beside(&recipe.cluster);
    let mut cluster = cluster_file::read(&cluster_path, &recipe.name)?;
    let open_previous = |path| Previous::open(path, &recipe.name, key);
    let previous = args.previous.as_deref().map(open_previous).transpose()?;
    let output = files::replace_like(&args.output, quorate_installer::MAGIC)?;
    let cache = &Cache::of_user(streams)?;
    let mut build = Build::new(args, cache).await?;

    let request = collect(streams, cluster.clone(), &cluster_path)?;
    let registries = Registries::new(cache, &request);
    let (mut spec, request) = build.resolve(&registries, request, &cluster_path).await?;
    if spec.listed_addons().is_empty() {
        return Err(invalid(
            &cluster_path,
            "kubernetes.addons",
            "the cluster needs a pod network",
        )
        .into());
    }
    let addons = spec.listed_addons().to_vec();
    build
        .add_charts(&recipe, &registries, &mut release, &mut spec)
        .await
        .map_err(renaming("kubernetes.addons", "charts"))?;
    public_cas::ship(&mut release, Path::new(public_cas::FOLDER))?;
    let mut review = Review {
        recipe: &recipe,
        previous,
        local_class: LocalClass::of(&cluster),
        cluster: Cluster::of(&spec)
            .ok_or_else(|| invalid(&cluster_path, "version", "it is no version of Kubernetes"))?,
    };
    build.add_packages(&mut spec)?;
    streams.note("Rendering the charts.");
    let renderings = review
        .render(cache, &build.helm().await?, &release, &spec)
        .await?;
    if review.local_class.is_added_to(&renderings.next) {
        cluster["storage"]["local"] = json!({});
        streams.note(format!("Adding the default storage class {CLASS}."));
    }
    if services::add(&mut cluster, &renderings.next) {
        streams.note("Publishing LoadBalancer Services on the machines' own addresses.");
    }
    review.cluster.provides.load_balancer_addresses = services::are_published(&cluster);
    let (text, files) = cluster_file::ship(cluster, &addons, &request.attachments);
    release.cluster_file = text;
    release.attachments.extend(files);
    for (at, command) in commands.iter_mut().enumerate() {
        let placed = super::checks::place_command(command, &release, &renderings.next);
        placed
            .map_err(|it| invalid(&args.file, &format!("commands[{at}].{}", it.field), it.what))?;
    }
    quorate_installer::commands::ship(&commands, &mut release);
    pull::add_images(streams, &mut spec, &renderings.next);
    build.add_artifacts(&registries, &spec).await?;
    release.artifacts = build.artifacts(&Platform::default());
    review.report(streams, renderings, &release, &build.found.0)?;
    let size = write(
        streams,
        output,
        &quorate_installer::head(&release, key)?,
        &build.found.0,
    )?;
    let path = clean_path(&args.output);
    let size = bytes(size);
    streams.note(format!(
        "Wrote {path} ({size}), signed with {}.",
        key.public()
    ));
    Ok(())
}

/// The resolver names places in a cluster file, which the vendor knows under other names.
fn renaming(from: &str, to: &str) -> impl Fn(Failure) -> Failure {
    move |failure| failure.amend(|problem| problem.r#where = problem.r#where.replace(from, to))
}

/// The cluster as it is first installed, with the files beside `path`.
fn collect(streams: &Streams, mut cluster: Value, path: &Path) -> Outcome<PlanRequest> {
    cluster["nodes"] = json!([{"name": "first", "roles": ["control-plane", "worker"]}]);
    let text = to_yaml(&cluster);
    let folder = Path::new(".").join(path.with_file_name(""));
    let label = clean_path(path);
    outside_files::review(streams, &text, &folder, &label)?;
    let collected = attachments::collect(text, &folder, &label);
    collected.map_err(|problems| Failure::from(problems).amend(size::restate))
}

impl<'a> Build<'a> {
    async fn new(args: &'a BuildArgs, cache: &'a Cache<'a>) -> Outcome<Self> {
        let own = args.platform.is_empty().then(own_platform);
        let platforms = args.platform.iter().cloned().chain(own).collect();
        let mut build = Build {
            args,
            cache,
            platforms,
            found: Default::default(),
        };
        cache.streams.note("Reading the artifacts.");
        for local in artifacts::read(cache.streams, &args.paths).await?.0 {
            build.found.push(local);
        }
        let mut versions = BTreeSet::new();
        for platform in &build.platforms {
            for package in [PACKAGE, AGENT_PACKAGE] {
                let mut given = build.artifacts(platform);
                given.retain(|one| one.package == package);
                versions.extend(given.iter().map(|one| one.version.clone()));
                if given.len() != 1 || versions.len() != 1 {
                    let what = format!(
                        "the paths must have one {PACKAGE} and one {AGENT_PACKAGE} for {platform}, in the same version"
                    );
                    return Err(Failure::usage(
                        &what,
                        "pass them as: ./quorate-*_VERSION_*.deb",
                    ));
                }
            }
        }
        Ok(build)
    }

    fn artifacts(&self, platform: &Platform) -> Vec<ArtifactRef> {
        let all = self.found.0.iter().map(|local| local.artifact.clone());
        all.filter(|artifact| platform.supports(artifact)).collect()
    }

    /// Remote add-ons come from the given artifacts, or else from their sources.
    async fn resolve(
        &self,
        registries: &Registries<'_>,
        mut request: PlanRequest,
        path: &Path,
    ) -> Outcome<(Spec, PlanRequest)> {
        let mut sources = quorate_spec::addons::sources(&request.file);
        sources.retain(|source| source.path().is_none());
        for source in sources {
            let mut given = self.found.0.iter();
            if let Some(local) = given
                .rfind(|local| find_addon(std::slice::from_ref(&local.artifact), &source).is_some())
            {
                let mut content = Vec::new();
                local
                    .open()?
                    .read_to_end(&mut content)
                    .map_err(|error| problem("read", &local.path, &error))?;
                request
                    .attachments
                    .extend(source.attachment(content).map(|text| (source.key(), text)));
            } else if !self.args.offline {
                let attached = addons::attach(registries, &mut request, &[source]).await;
                attached.map_err(|problem| Failure::from(problem).amend(size::restate))?;
            }
        }
        size::check(&request)?;
        let mut spec = pull::resolve(Origin::File(&clean_path(path)), &request)?;
        for addon in &mut spec.manifests {
            if let Some(chart) = &mut addon.chart {
                let inlined = schemas::inline(self.cache, chart, self.args.offline).await;
                inlined.map_err(|error| {
                    invalid(path, &addon.name, format!("cannot read the chart: {error}"))
                })?;
            }
        }
        Ok((spec, request))
    }

    /// `spec` gets each chart as it is rendered on one machine and on three.
    async fn add_charts(
        &self,
        recipe: &Recipe,
        registries: &Registries<'_>,
        release: &mut ApplicationRelease,
        spec: &mut Spec,
    ) -> Outcome<()> {
        let path = &self.args.file;
        let cluster = json!({"name": recipe.name, "distribution": "kubeadm", "version": spec.cluster.version, "kubernetes": {"addons": recipe.charts}});
        let (own, _) = self
            .resolve(
                registries,
                collect(self.cache.streams, cluster, path)?,
                path,
            )
            .await?;
        for (at, (written, addon)) in recipe.charts.iter().zip(own.manifests).enumerate() {
            let wrong = |what: String| recipe.invalid_chart(at, what);
            if spec.manifests.iter().any(|other| other.name == addon.name) {
                return Err(wrong(format!(
                    "the cluster file has an add-on named {} too",
                    addon.name
                ))
                .into());
            }
            written.add_to(release, addon).map_err(wrong)?;
        }
        // A chart may get a copy of a later one's setting.
        let deployment = Deployment {
            release: release.clone(),
            ..Deployment::default()
        };
        for (at, (written, shipped)) in recipe.charts.iter().zip(&release.charts).enumerate() {
            let wrong = |what: String| recipe.invalid_chart(at, what);
            inputs::check(&deployment, shipped).map_err(wrong)?;
            let sample = samples::of(release, shipped, &written.sample_values).map_err(wrong)?;
            for problem in &sample.refused {
                let warning = format!("by the schema of {}, {problem}", shipped.name);
                self.cache.streams.warn(&warning);
            }
            spec.manifests.extend(sample.addons(&[]));
        }
        Ok(())
    }

    /// With `--offline`, it fails early if the paths lack what the cluster needs.
    fn add_packages(&self, spec: &mut Spec) -> Result<(), Problem> {
        let cache = self.cache;
        // High availability needs these later.
        spec.packages
            .extend(["haproxy", "keepalived"].map(str::to_owned));
        if self
            .platforms
            .iter()
            .any(|platform| self.found.program("etcd", &platform.architecture).is_none())
        {
            spec.packages.extend(["etcd-server".to_owned()]);
            if self
                .platforms
                .iter()
                .any(|platform| platform.release == "ubuntu-22.04")
            {
                cache.streams.alert("warning: Ubuntu 22.04's etcd is too old for high availability; add a program named etcd to the paths");
            }
        }
        if self.args.offline {
            self.check(spec)?;
            let all = self.artifacts(&Platform::default());
            let optional = spec.nodes.iter().flat_map(desired::optional_packages);
            for package in closure(&Vec::from_iter(BTreeSet::from_iter(optional)), &all, "").missing
            {
                cache.streams.alert(&format!(
                    "warning: the paths lack the package {package}, which Debian's cloud images do not have"
                ));
            }
            if let Some(image) = pull::etcd_patch(spec)
                && !all.iter().any(|archive| archive.images.contains(&image))
            {
                let warning = format!(
                    "warning: the paths lack {image}, which an update from the previous minor version of Kubernetes needs"
                );
                cache.streams.alert(&clean(&warning));
            }
        }
        Ok(())
    }

    async fn helm(&self) -> Result<PathBuf, Problem> {
        let architecture = own_platform().architecture;
        match self.found.program("helm", &architecture) {
            Some(given) => given.copy_into(self.cache.scratch.path()),
            None => {
                helm::binary(
                    self.cache,
                    &self.args.download.helm_downloads,
                    &architecture,
                )
                .await
            }
        }
    }

    async fn add_artifacts(
        &mut self,
        registries: &Registries<'_>,
        spec: &Spec,
    ) -> Result<(), Problem> {
        if !self.args.offline {
            let download = &self.args.download;
            pull::gather(&mut self.found, registries, download, spec, &self.platforms).await?;
        }
        self.found.0.retain(|LocalArtifact { artifact, .. }| {
            !matches!(
                artifact.kind(),
                ArtifactKind::Chart | ArtifactKind::Manifest
            ) && self
                .platforms
                .iter()
                .any(|platform| platform.supports(artifact))
        });
        self.check(spec)
    }

    /// What the file lacks, a customer in an air gap cannot get.
    fn check(&self, spec: &Spec) -> Result<(), Problem> {
        for platform in &self.platforms {
            let all = self.artifacts(platform);
            let architecture = &platform.architecture;
            let mut missing = BTreeSet::from(["helm".to_owned()]);
            for node in &spec.nodes {
                missing.extend(
                    closure(
                        &desired::needs(spec, node, platform.clone()).packages,
                        &all,
                        architecture,
                    )
                    .missing,
                );
                missing.extend(images::missing(spec, &node.config, &all));
            }
            missing.retain(|wanted| self.found.program(wanted, architecture).is_none());
            if containerd::need(&spec.cluster, platform) == Some(Need::Required)
                && !containerd::is_among(&all, &spec.cluster, platform)
            {
                missing.insert("containerd 2".to_owned());
            }
            if !missing.is_empty() {
                return Err(Problem::new(
                    Code::MissingArtifact,
                    format!("the installer would be incomplete for {platform}"),
                )
                .because(format!("it lacks {}", Vec::from_iter(missing).join(", ")))
                .next("add those files to the command; without --offline, they are downloaded"));
            }
        }
        Ok(())
    }
}

/// Returns the size. The result is verified, because nothing has read a bundle's content before.
fn write(
    streams: &Streams,
    mut output: PrivateFile,
    head: &[u8],
    all: &[LocalArtifact],
) -> Result<u64, Problem> {
    let size = head.len() as u64 + all.iter().map(|local| local.artifact.size).sum::<u64>();
    streams.note(format!("Packing {} artifacts.", all.len()));
    let bar = progress::bytes(streams, "packing", Some(size));
    output.write(head)?;
    let mut file = output.temporary.as_file();
    let failed = |error: io::Error| problem("write", output.path(), &error);
    for local in all {
        bar.inc(io::copy(&mut local.open()?, &mut file).map_err(failed)?);
    }
    file.set_permissions(PermissionsExt::from_mode(0o755))
        .map_err(failed)?;
    bar.reset();
    bar.set_message("verifying");
    quorate_installer::verify(bar.wrap_read(output.temporary.reopen().map_err(failed)?))
        .map_err(|problem| problem.next("a bundle is damaged, or a file has changed meanwhile; get it again and repeat the command"))?;
    output.commit().map(|()| size)
}
