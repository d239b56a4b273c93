//! What an installer does when it is run.

use super::firewall;
use super::machine::{self, Machine};
use super::restore::{self, LostSite};
use crate::args::{CONFIG_DIR, DeployArgs, RunArgs, VendorArgs};
use crate::bundle::LocalArtifact;
use crate::commands::application::{Answers, Application, POLL, check_no_other_update};
use crate::commands::{Session, console, list_nodes, local};
use crate::connect::{Api, Client, SHORT};
use crate::context::ContextPaths;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::render::Show;
use crate::streams::Streams;
use crate::{confirm, progress};
use nix::fcntl::Flock;
use quorate_installer::{Installer, licence};
use quorate_proto::coordinators::PACKAGE;
use quorate_proto::limits::{AGENT_PACKAGE, ARTIFACT_CHUNK_BYTES};
use quorate_proto::v1::{
    ApplicationRelease, ApplicationStatus, Code, CreateTokenRequest, FileChunk, Problem,
};
use quorate_system::files::problem;
use quorate_text::clean;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_stream::StreamExt;
use tokio_util::io::ReaderStream;

/// This is enough for 30 GB at 20 Mbit/s.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(4 * 3600);
/// The join token outlasts the wait for dpkg's lock.
const TOKEN_SECONDS: u32 = 600;
/// This outlasts an agent's longest pause between two attempts to connect.
const AGENTS_RETURN_WITHIN: Duration = Duration::from_secs(45);
/// This warning is shown on a bare machine, which cannot know whether the application is installed on another.
const NEW_INSTALLATION: &str = "This file starts a new installation. To add this machine to an existing one, use its console instead.\nFor a link to it, run this on its first machine: sudo quorate console";

fn open(
    streams: &Streams,
    label: &str,
    path: &Path,
) -> Result<(std::fs::File, indicatif::ProgressBar), Problem> {
    let file = std::fs::File::open(path).map_err(|error| problem("read", path, &error))?;
    let size = file.metadata().ok().map(|metadata| metadata.len());
    Ok((file, progress::bytes(streams, label, size)))
}

pub fn verify(streams: &Streams, path: &Path, expected: &VendorArgs) -> Outcome<Installer> {
    let verified = open(streams, "verifying", path)
        .and_then(|(file, bar)| quorate_installer::verify(bar.wrap_read(file)));
    let verified = verified.map_err(|problem| problem.at(path.display().to_string()))?;
    let release = &verified.release;
    check_vendor(release, expected)?;
    streams.note(clean(&format!(
        "{} {} is intact, and signed with {}.",
        release.title, release.version, release.vendor_key
    )));
    Ok(verified)
}

fn check_vendor(release: &ApplicationRelease, expected: &VendorArgs) -> Outcome<()> {
    match &expected.vendor {
        Some(key) => {
            quorate_installer::check_vendor(release, key.trim()).map_err(Failure::classified)
        }
        None => Ok(()),
    }
}

/// Returns the release and its verified artifacts. Those of the installed release are neither read nor returned, because the coordinator has them.
async fn read(
    session: &Session<'_>,
    path: &Path,
    expected: &VendorArgs,
) -> Outcome<(ApplicationRelease, Vec<LocalArtifact>)> {
    if let Some(release) = installed_release(session, path).await {
        check_vendor(&release, expected)?;
        session.streams.note(clean(&format!(
            "{} {} is installed already, and signed with {}.",
            release.title, release.version, release.vendor_key
        )));
        return Ok((release, Vec::new()));
    }
    let Installer { release, offsets } = verify(session.streams, path, expected)?;
    let locate = |(artifact, offset)| LocalArtifact {
        artifact,
        offset,
        path: path.to_owned(),
    };
    let artifacts = release.artifacts.iter().cloned().zip(offsets);
    let artifacts = artifacts.map(locate).collect();
    Ok((release, artifacts))
}

/// The release in the file's signed head, if it is installed. A failure is left for the later steps to report.
async fn installed_release(session: &Session<'_>, path: &Path) -> Option<ApplicationRelease> {
    if session.paths.explicit.is_none() && !machine::is_running(PACKAGE) {
        return None;
    }
    let release = quorate_installer::verify_head(std::fs::File::open(path).ok()?).ok()?;
    let status = Application::open(session).await.ok()?.before;
    needs_no_artifact(&release, &status).then_some(release)
}

/// A release that is only staged may still have to bring this machine's agent.
fn needs_no_artifact(release: &ApplicationRelease, status: &ApplicationStatus) -> bool {
    status.version == release.version
        && status.held_release == quorate_installer::release_digest(release)
}

/// Checks the file and the answers, prepares this machine, and then updates, restores or installs the application.
pub async fn run(session: &Session<'_>, mut args: RunArgs) -> Outcome<Exit> {
    let streams = session.streams;
    // The context in the home directory is ignored, because it may be that of any other coordinator.
    let paths = &ContextPaths {
        config_home: None,
        ..session.paths.clone()
    };
    let session = &Session {
        streams,
        paths,
        upgrades: true,
    };
    let is_local = paths.explicit.is_none();
    let mut answers = Answers::read(&args.answers)?;
    answers.data_directory = args.data_directory;
    let (release, artifacts) = read(session, &args.file, &args.vendor).await?;
    if !args.firewall.is_empty() {
        return firewall::print(streams, &release, args.firewall);
    }
    if let Some(text) = &answers.licence {
        licence::verify(text, &release.vendor_key, &release.name)?;
    }
    if let Some(https) = &answers.https {
        crate::certificate_files::check(https)?;
    }
    let lost = LostSite::read(streams, args.restore, args.deploy.yes, &release).await?;

    let machine = Machine { streams, artifacts };
    let lock = is_local
        .then(machine::lock)
        .transpose()
        .map_err(Failure::classified)?;
    if is_local && !machine::has_coordinator() {
        let address = machine.check(args.address).map_err(Failure::classified)?;
        firewall::warn_if_enabled(streams);
        streams.alert(lost.as_ref().map_or(NEW_INSTALLATION, LostSite::warning));
        if args.deploy.dry_run {
            streams.print(&format!(
                "This machine would become the coordinator at {address}, and the first node.\n"
            ))?;
            return Ok(Exit::Ok);
        }
        let is_unattended =
            !streams.interactive || args.deploy.yes || !args.answers.values.is_empty();
        confirm::yes(streams, "Is this the first machine?", is_unattended)?;
        machine.set_up_coordinator(address).await?;
    }
    let mut was_stopped = false;
    if is_local && !args.deploy.dry_run {
        was_stopped = !machine::is_running(PACKAGE);
        local::mend(streams, Path::new(CONFIG_DIR))?;
        machine::start(PACKAGE)?;
    }

    let application = Application::open(session).await?;
    let is_installed = !application.before.version.is_empty();
    args.deploy.yes |= !is_installed && !args.answers.values.is_empty();
    let run = Run {
        session,
        application,
        file: &args.file,
        release,
        answers,
        args: args.deploy,
        lock,
    };
    match (is_installed, lost) {
        (true, Some(_)) => Err(restore::already_installed()),
        (true, None) => run.update(was_stopped).await,
        (false, lost) => {
            run.install(is_local.then_some(&machine), args.name, lost)
                .await
        }
    }
}

/// A verified file, and the coordinator that is to get it.
struct Run<'a> {
    session: &'a Session<'a>,
    application: Application<'a>,
    file: &'a Path,
    release: ApplicationRelease,
    answers: Answers,
    args: DeployArgs,
    /// Keeps other installers off this machine until it is prepared.
    lock: Option<Flock<std::fs::File>>,
}

impl Run<'_> {
    /// Enrolls `machine` as `name`. Then it restores the `lost` site, installs, or leaves the answers for the console.
    async fn install(
        self,
        machine: Option<&Machine<'_>>,
        name: Option<String>,
        lost: Option<LostSite>,
    ) -> Outcome<Exit> {
        let (application, args, streams) = (&self.application, &self.args, self.session.streams);
        if args.dry_run && application.before.staged_version != self.release.version {
            streams.print("The coordinator would get the application and its artifacts.\n")?;
            return Ok(Exit::Ok);
        }
        self.stage().await?;
        if let Some(machine) = machine.filter(|_| !args.dry_run) {
            enroll(application, machine, name).await?;
        }
        drop(self.lock);
        if let Some(lost) = lost {
            return lost.restore(application, args).await;
        }
        let answers = self.answers;
        if args.yes || args.dry_run {
            return application.apply(&answers, Default::default(), args).await;
        }
        if !answers.is_empty() {
            let request = answers.request(&application.before)?;
            application.edit(request).await?;
        }
        streams.note(
            "\nContinue the installation in your browser. For a new link, run: quorate console",
        );
        console::run(self.session, false).await
    }

    /// Applies the file and the answers. If they bring nothing new, or another update waits, it only shows the status.
    async fn update(self, was_stopped: bool) -> Outcome<Exit> {
        let (application, args, streams) = (&self.application, &self.args, self.session.streams);
        let (before, version, answers) =
            (&application.before, &self.release.version, &self.answers);
        quorate_installer::check_updates(&self.release, &before.version)
            .map_err(Failure::classified)?;
        let is_known = [&before.version, &before.staged_version].contains(&version);
        if args.dry_run && before.has_draft && !is_known {
            let what = "a dry run would alter the change that waits in the console";
            let problem = Problem::new(Code::RefusedInstaller, what);
            let next = "drop that first: quorate application apply --discard";
            return Err(Failure::refused(problem.next(next)));
        }
        let status = self.stage().await?;
        if was_stopped {
            await_agents(&application.api).await?;
        }
        drop(self.lock);
        let has_news = status.staged_version == *version || !answers.is_empty();
        match check_no_other_update(&status, version) {
            Ok(()) if has_news || args.yes || args.dry_run => {
                return application.apply(answers, Default::default(), args).await;
            }
            Err(refusal) if !answers.is_empty() => return Err(refusal),
            Ok(()) | Err(_) => streams.note(status.table(&streams.err_style())),
        }
        console::run(self.session, false).await
    }

    /// Copies the file to a coordinator that lacks it. A read error cuts the stream short, so that the coordinator refuses it.
    async fn stage(&self) -> Outcome<ApplicationStatus> {
        let Application { api, before } = &self.application;
        if before.held_release == quorate_installer::release_digest(&self.release) {
            return Ok(before.clone());
        }
        api.streams.note("Copying the file to the coordinator.");
        let (file, bar) = open(api.streams, "copying", self.file)?;
        let chunks =
            ReaderStream::with_capacity(tokio::fs::File::from_std(file), ARTIFACT_CHUNK_BYTES)
                .map_while(move |chunk| {
                    let data = Vec::from(chunk.ok()?);
                    bar.inc(data.len() as u64);
                    Some(FileChunk { data })
                });
        api.within(UPLOAD_TIMEOUT, Client::stage_application, chunks)
            .await
    }
}

/// Gives the agents the time to find a coordinator that has just started. The plan names those that stay away.
async fn await_agents(api: &Api<'_>) -> Outcome<()> {
    let deadline = Instant::now() + AGENTS_RETURN_WITHIN;
    loop {
        let mut nodes = list_nodes(api).await?;
        nodes.retain(|node| !node.revoked && !node.cluster.is_empty());
        let have_reported = nodes
            .iter()
            .all(|node| node.connected && node.host.is_some());
        if have_reported || Instant::now() >= deadline {
            return Ok(());
        }
        sleep(POLL).await;
    }
}

async fn enroll(
    application: &Application<'_>,
    machine: &Machine<'_>,
    name: Option<String>,
) -> Outcome<()> {
    if !local::is_enrolled() {
        let request = CreateTokenRequest {
            node: name.unwrap_or_default(),
            ttl_seconds: TOKEN_SECONDS,
            count: 1,
            ..Default::default()
        };
        let created = application.api.call(Client::create_token, request).await?;
        machine.enroll(&created.token).await?;
    }
    machine::start(AGENT_PACKAGE)?;
    let begun = Instant::now();
    while application.status().await?.machines.is_empty() {
        if begun.elapsed() > SHORT {
            let problem = Problem::new(
                Code::TimeoutNode,
                "this machine's agent is not connected, or is in another cluster",
            );
            return Err(problem
                .next(
                    "see `quorate-agent status` and `quorate node list`, then run the installer again",
                )
                .into());
        }
        sleep(POLL).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_installed_release_whose_artifacts_are_held_needs_none() {
        let release = |vendor: &str| ApplicationRelease {
            version: "1.0.0".into(),
            vendor_key: vendor.into(),
            ..Default::default()
        };
        let held = |vendor: &str| quorate_installer::release_digest(&release(vendor));
        for (installed, held_release, expected) in [
            ("1.0.0", held("a"), true),
            ("1.0.0", held("b"), false),
            ("1.0.0", String::new(), false),
            ("0.9.0", held("a"), false),
            ("", held("a"), false),
        ] {
            let status = ApplicationStatus {
                version: installed.into(),
                held_release,
                ..Default::default()
            };
            assert_eq!(needs_no_artifact(&release("a"), &status), expected);
        }
    }
}
