//! Installs the required Debian packages and holds them.

mod apt;
mod apt_key;
pub mod apt_login;
pub mod apt_progress;
mod apt_source;
pub mod dependencies;
mod dpkg_repair;
mod etcd_guard;
pub mod installed;
pub mod origin;
pub mod patch;
pub mod previous;
pub mod required;

use super::Inventory;
use super::downloads::Downloads;
use crate::context::Context;
use crate::host::tool::Tool;
use crate::host::{files, tool};
use apt::{Mode, Request};
use dependencies::{Closure, Control, closure, parse_control};
use installed::Installed;
use origin::{Available, Origin, candidates, choose_origin};
use quorate_proto::v1::{ArtifactRef, ClusterConfig, Code, Install, Problem};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The source of each package that an order requires.
#[derive(Debug)]
pub struct Plan {
    pub origins: BTreeMap<String, Origin>,
    /// The .deb files to choose from; empty when none of the wanted packages needs one.
    pub files: Vec<ArtifactRef>,
}

/// Fails before anything is changed if a package has no source, and lists all such packages.
pub fn plan(
    names: &[String],
    cluster: &ClusterConfig,
    offer: &Available<'_>,
) -> Result<Plan, Problem> {
    let ways: BTreeMap<String, Origin> = names
        .iter()
        .map(|name| (name.clone(), choose_origin(name, cluster, offer)))
        .collect();
    let missing: Vec<&Problem> = ways.values().filter_map(as_missing).collect();
    if let Some(problem) = merge_problems(&missing) {
        return Err(problem);
    }
    let any = ways.values().any(|way| matches!(way, Origin::Artifact(_)));
    let files = match any {
        true => candidates(offer.artifacts, cluster, offer.installed),
        false => Vec::new(),
    };
    Ok(Plan {
        origins: ways,
        files: files.into_iter().cloned().collect(),
    })
}

fn as_missing(way: &Origin) -> Option<&Problem> {
    match way {
        Origin::Missing(problem) => Some(problem),
        Origin::Present | Origin::Artifact(_) | Origin::Binary | Origin::Source(_) => None,
    }
}

fn merge_problems(problems: &[&Problem]) -> Option<Problem> {
    // Any other problem has its own next step, so it is reported alone.
    let other = problems.iter().find(|it| it.code != Code::PackageMissing);
    let first = (*other.or(problems.first())?).clone();
    if problems.len() == 1 || other.is_some() {
        return Some(first);
    }
    let names: Vec<&str> = problems
        .iter()
        .map(|problem| problem.r#where.as_str())
        .collect();
    let names = names.join(", ");
    Some(
        Problem::new(Code::PackageMissing, format!("no source for the packages {names}"))
            .at(names.clone())
            .because("they are not installed in the required version, no artifact contains them, and the cluster file allows no apt source")
            .next(format!(
                "add the .deb files of {names} and their dependencies with `quorate artifacts add`, or allow apt sources in the cluster file (install.hostSources, install.apt)"
            )),
    )
}

impl Plan {
    pub fn comes_as_package(&self, name: &str) -> bool {
        match self.origins.get(name) {
            Some(Origin::Present | Origin::Artifact(_) | Origin::Source(_)) => true,
            Some(Origin::Binary | Origin::Missing(_)) | None => false,
        }
    }

    /// The packages that the installation may replace, except for dependencies that come from an apt source.
    pub fn changes(&self) -> Vec<String> {
        let mut names: Vec<String> = self.names().iter().map(|it| without_version(it)).collect();
        if !self.wanted_files().is_empty() {
            names.extend(self.files.iter().map(|file| file.package.clone()));
        }
        names
    }

    /// The packages of the chosen artifacts, which may only provide the wanted names.
    fn wanted_files(&self) -> Vec<String> {
        let is_chosen = |file: &&ArtifactRef| {
            let way = Origin::Artifact(file.digest.clone());
            self.origins.values().any(|it| *it == way)
        };
        let chosen = self.files.iter().filter(is_chosen);
        chosen.map(|file| file.package.clone()).collect()
    }

    fn names(&self) -> Vec<String> {
        let sources = self.origins.values().filter_map(|origin| match origin {
            Origin::Source(name) => Some(name.clone()),
            Origin::Present | Origin::Artifact(_) | Origin::Binary | Origin::Missing(_) => None,
        });
        sources.collect()
    }
}

fn without_version(name: &str) -> String {
    name.split('=').next().unwrap_or(name).to_owned()
}

/// Fetches the planned packages and resolves their dependencies, without installing anything.
pub(super) async fn download(
    context: &Context,
    inventory: &Inventory<'_>,
    fetches: &mut Downloads,
) -> Result<(), Problem> {
    run_apt(context, inventory, fetches, Mode::Download).await
}

/// Installs the planned packages. Does nothing if all are present.
pub(super) async fn ensure_installed(
    context: &Context,
    inventory: &Inventory<'_>,
    fetches: &mut Downloads,
) -> Result<(), Problem> {
    run_apt(context, inventory, fetches, Mode::Install).await?;
    hold(context, inventory.action, &inventory.plan).await
}

async fn run_apt(
    context: &Context,
    inventory: &Inventory<'_>,
    fetches: &mut Downloads,
    mode: Mode,
) -> Result<(), Problem> {
    let action = inventory.action;
    let plan = &inventory.plan;
    let installed = &inventory.installed;
    let named = match &action.apt {
        Some(source) => apt_source::configure(context, source)?.then_some(source),
        None => None,
    };
    let names = plan.names();
    let wanted = plan.wanted_files();
    let is_complete = names.is_empty() && wanted.is_empty();
    // apt does not even download while dpkg is interrupted.
    if mode == Mode::Install || !is_complete {
        dpkg_repair::repair(context, &installed.broken).await?;
    }
    if is_complete {
        return Ok(());
    }
    let folder = StagingDir::new(context)?;
    let (paths, controls) = folder.fill(&plan.files, fetches).await?;
    let closure = closure(&wanted, &controls, installed);
    let debs = paths.into_iter().zip(controls);
    let chosen = debs.filter(|(_, control)| closure.packages.contains(&control.package));
    let mut packages: Vec<String> = closure.packages.iter().cloned().collect();
    packages.extend(names.iter().map(|it| without_version(it)));
    let mut request = Request {
        files: chosen.map(|(path, _)| path).collect(),
        held: packages.iter().any(|package| installed.held(package)),
        download: false,
        mode,
        names,
        packages,
    };
    let explained = |problem: Problem| explain(problem, &closure, action.apt.is_some());
    if mode == Mode::Install {
        if etcd_guard::needed(&request.packages) {
            etcd_guard::install(&context.paths).await?;
        }
        context.say(format!("installing {}", request.packages.join(", ")));
    }
    // In an air gap, each source takes many seconds to time out. The sources are therefore asked only if the artifacts do not suffice.
    if action.apt.is_none() || (request.names.is_empty() && closure.missing.is_empty()) {
        let done = apt::install(context, &request).await;
        if done.is_ok() || action.apt.is_none() {
            return done.map_err(explained);
        }
    }
    request.download = true;
    let done = apt::install_from_sources(context, &request, named).await;
    done.map_err(explained)
}

fn explain(problem: Problem, closure: &Closure, apt: bool) -> Problem {
    if !problem.next.is_empty() {
        return problem; // A package source error has its own next step.
    }
    if closure.missing.is_empty() || apt {
        return problem.next("fix the error that apt-get reports; it is safe to retry");
    }
    let lacking: Vec<&str> = closure.missing.iter().map(String::as_str).collect();
    let lacking = lacking.join(", ");
    problem
        .because(format!(
            "these dependencies are neither installed nor among the artifacts: {lacking}"
        ))
        .next(format!(
            "add the .deb files of {lacking} with `quorate artifacts add`, or allow apt sources in the cluster file (install.hostSources, install.apt)"
        ))
}

/// Verifies that every package is installed, and holds them if requested. For a virtual package, its provider is held.
async fn hold(context: &Context, action: &Install, plan: &Plan) -> Result<(), Problem> {
    let now = Installed::read().await?;
    let mut packaged = Vec::from_iter(plan.origins.keys().map(String::as_str));
    packaged.retain(|name| plan.comes_as_package(name));
    let mut absent = packaged.clone();
    absent.retain(|name| now.provided_version(name).is_none());
    if !absent.is_empty() {
        return Err(Problem::new(
            Code::PackageMissing,
            format!(
                "packages are still missing after the installation: {}",
                absent.join(", ")
            ),
        )
        .next("check /var/log/apt/term.log on the node"));
    }
    if !action.hold {
        return Ok(());
    }
    let unheld: Vec<String> = packaged
        .into_iter()
        .filter(|name| !action.unheld_packages.iter().any(|it| it == name))
        .filter_map(|name| now.provider(name))
        .filter(|name| !now.held(name))
        .map(str::to_owned)
        .collect();
    if !unheld.is_empty() {
        context.say(format!("holding {}", unheld.join(", ")));
    }
    apt::hold(&unheld).await
}

/// Installs one package whose dependencies the machine has.
pub async fn install_file(context: &Context, artifact: &ArtifactRef) -> Result<(), Problem> {
    dpkg_repair::repair(context, &Installed::read().await?.broken).await?;
    let folder = StagingDir::new(context)?;
    let file = folder.0.join("package.deb");
    link(&context.artifacts.fetch(artifact).await?, &file)?;
    apt::install(
        context,
        &Request {
            files: vec![file],
            ..Request::default()
        },
    )
    .await
}

/// Copies a program out of a package without installing it. The package is the artifact, or else comes from the machine's apt sources.
pub async fn copy_out(
    context: &Context,
    package: &str,
    artifact: Option<&ArtifactRef>,
    path: &str,
    to: &Path,
) -> Result<(), Problem> {
    let folder = StagingDir::new(context)?;
    let staging = folder.0.display().to_string();
    let deb = match artifact {
        Some(artifact) => context.artifacts.fetch(artifact).await?,
        None => {
            apt::update(context, apt::Lists::All).await?;
            // apt-get downloads into its working directory.
            let download = apt::with_proxy(context, "env").args([
                "--chdir",
                &staging,
                "apt-get",
                "-o",
                "APT::Sandbox::User=root",
                "download",
                package,
            ]);
            download.timeout(context.time_left()).ok().await?;
            folder
                .0
                .join(files::entries(&folder.0)?.pop().unwrap_or_default())
        }
    };
    tool::stdout("dpkg-deb", &["--extract", &deb.to_string_lossy(), &staging]).await?;
    files::write_atomic(
        to,
        &files::read(&folder.0.join(path.trim_start_matches('/')))?,
        0o755,
    )
}

/// A staging directory, because apt accepts only files named `*.deb`. It is removed on drop, and cleared on creation after a crash.
struct StagingDir(PathBuf);

impl StagingDir {
    fn new(context: &Context) -> Result<Self, Problem> {
        let folder = context.paths.state().join("debs");
        files::make_folder(&context.paths.state(), 0o700)?;
        files::remove_tree(&folder)?;
        files::make_folder(&folder, 0o700)?;
        Ok(StagingDir(folder))
    }

    /// Returns the path and the control fields of each artifact.
    async fn fill(
        &self,
        artifacts: &[ArtifactRef],
        fetches: &mut Downloads,
    ) -> Result<(Vec<PathBuf>, Vec<Control>), Problem> {
        let mut paths = Vec::new();
        let mut controls = Vec::new();
        for (number, artifact) in artifacts.iter().enumerate() {
            let cached = fetches.wait_for(artifact).await?;
            let path = self.0.join(format!("{number}.deb"));
            link(&cached, &path)?;
            let control = read_control(&path).await.map_err(|problem| {
                Problem::new(Code::DebUnreadable, problem.what)
                    .at(artifact.name.clone())
                    .because("the artifact is not a Debian package")
                    .next("add the right file with `quorate artifacts add`")
            })?;
            paths.push(path);
            controls.push(control);
        }
        Ok((paths, controls))
    }
}

impl Drop for StagingDir {
    fn drop(&mut self) {
        // If this fails, the next run removes the directory.
        let _ = files::remove_tree(&self.0);
    }
}

async fn read_control(path: &Path) -> Result<Control, Problem> {
    let output = Tool::new("dpkg-deb")
        .args(["--field", &path.display().to_string()])
        .args(["Package", "Version", "Provides", "Depends", "Pre-Depends"])
        .ok()
        .await?;
    Ok(parse_control(&output.stdout))
}

/// Hard-links the cached file, or copies it if the file system has no hard links.
fn link(from: &Path, to: &Path) -> Result<(), Problem> {
    let linked = std::fs::hard_link(from, to).or_else(|_| std::fs::copy(from, to).map(drop));
    linked.map_err(files::cannot("stage the package file", to))
}
