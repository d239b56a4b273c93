//! `quorate application`, which does what the application's pages in the console do.

mod data;
mod narration;

use super::{Session, change, explain_version};
use crate::args::{AnswerArgs, ApplicationCommand, DeployArgs, ProgressMode, WatchArgs};
use crate::attachments::MAX_FILE_BYTES;
use crate::connect::{Api, Client};
use crate::exit::{self, Exit};
use crate::failure::{Failure, Outcome};
use crate::output::show;
use crate::render::Show;
use crate::render::application::{kept_data, ways_in};
use crate::watch::{self, Watcher};
use crate::{certificate_files, confirm, files};
use narration::Narration;
use quorate_proto::v1::*;
use quorate_spec::charts;
use quorate_system::clock;
use quorate_text::{clean, clean_lines};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub const POLL: Duration = Duration::from_millis(500);
/// An update restarts the coordinators.
const MAX_SILENCE: Duration = Duration::from_secs(300);

pub async fn run(session: &Session<'_>, command: ApplicationCommand) -> Outcome<Exit> {
    let mut application = Application::open(session).await?;
    if application.before.name.is_empty() {
        let problem = Problem::new(Code::NotFoundCluster, "the coordinator has no application");
        return Err(problem
            .next("run the vendor's installer on its machine")
            .into());
    }
    match command {
        ApplicationCommand::Status(output) => {
            show(session.streams, output.output, &application.before)?;
            Ok(Exit::of_health(
                application.before.state.parse() == Ok(ApplicationState::Ready),
            ))
        }
        ApplicationCommand::Apply {
            discard,
            answers,
            deploy,
        } => {
            let answers = Answers::read(&answers)?;
            if discard {
                application.discard().await?;
                application.before = application.status().await?;
                if application.before.name.is_empty() {
                    session
                        .streams
                        .note("The application was not installed yet, and is discarded.");
                    return Ok(Exit::Ok);
                }
            }
            if !answers.is_empty() {
                check_no_other_update(&application.before, "")?;
            }
            application
                .apply(&answers, Default::default(), &deploy)
                .await
        }
        ApplicationCommand::Stop => {
            let request = StopApplicationChangeRequest {};
            let stopped = application
                .api
                .call(Client::stop_application_change, request);
            stopped.await.map_err(explain_version("application stop"))?;
            session
                .streams
                .note("The change is being stopped. To follow that: quorate application status");
            Ok(Exit::Ok)
        }
        ApplicationCommand::Interrupt { yes } => {
            let question = "Interrupting a migration can damage the application's data. Interrupt all that run?";
            confirm::yes(session.streams, question, yes)?;
            let request = InterruptMigrationsRequest {};
            let interrupted = application.api.long(Client::interrupt_migrations, request);
            interrupted
                .await
                .map_err(explain_version("application interrupt"))?;
            session
                .streams
                .note("Any migration that was running is being ended, and counts as failed.");
            Ok(Exit::Ok)
        }
        ApplicationCommand::RevertData { copy, plan } => {
            data::revert(&application.api, &application.before, copy, &plan).await
        }
        ApplicationCommand::Backups(args) => {
            data::set_backups(&application.api, &application.before, args).await
        }
        ApplicationCommand::Ha {
            virtual_ip,
            load_balancer,
            machines,
            deploy,
        } => {
            let request = DeployApplicationRequest {
                virtual_ip: virtual_ip.map(|ip| ip.to_string()).unwrap_or_default(),
                load_balancer: load_balancer.unwrap_or_default(),
                machines,
                ..Default::default()
            };
            application
                .apply(&Answers::default(), request, &deploy)
                .await
        }
    }
}

/// An older coordinator would drop the answer without a word.
fn ensure_knows_https(version: &str) -> Outcome<()> {
    if !quorate_proto::coordinators::is_older(version, "0.5.0~") {
        return Ok(());
    }
    let what = format!("the installed quorate {version} takes no host name or certificate");
    let next = "update without them first, and then run the file again with them";
    Err(Failure::refused(
        Problem::new(Code::RefusedInstaller, what).next(next),
    ))
}

/// A change deploys the whole draft, which may hold an update that has failed or was only uploaded.
pub fn check_no_other_update(status: &ApplicationStatus, version: &str) -> Outcome<()> {
    let staged = status.staged_version.as_str();
    if status.version.is_empty() || ["", version].contains(&staged) {
        return Ok(());
    }
    let what = format!("an update to {staged} waits, and would be installed with these answers");
    let next =
        "pass them to that version's file, or drop the update: quorate application apply --discard";
    Err(Failure::refused(
        Problem::new(Code::RefusedInstaller, what).next(next),
    ))
}

/// What a customer would enter in the console.
#[derive(Default)]
pub struct Answers {
    pub licence: Option<String>,
    pub data_directory: Option<String>,
    pub https: Option<HttpsAnswer>,
    /// Each with its chart's name, which may be empty.
    values: Vec<(String, Value)>,
}

impl Answers {
    pub fn is_empty(&self) -> bool {
        self.licence.is_none()
            && self.data_directory.is_none()
            && self.https.is_none()
            && self.values.is_empty()
    }

    pub fn read(args: &AnswerArgs) -> Result<Self, Problem> {
        let mut values = Vec::new();
        for given in &args.values {
            let (chart, path) = given
                .split_once('=')
                .filter(|_| !Path::new(given).exists())
                .unwrap_or(("", given.as_str()));
            // The parser's message could quote a password.
            let invalid = |line: Option<String>| {
                Problem::new(Code::FileSyntax, "the values are not a YAML map")
                    .at(format!("{path}{}", line.unwrap_or_default()))
                    .next("write each setting as NAME: VALUE")
            };
            let documents = charts::documents(&files::read_text(Path::new(path), MAX_FILE_BYTES)?);
            let documents = documents.map_err(|error| {
                invalid(error.location().map(|at| format!(", line {}", at.line())))
            })?;
            if !documents.iter().all(Value::is_object) {
                return Err(invalid(None));
            }
            values.extend(
                documents
                    .into_iter()
                    .map(|document| (chart.to_owned(), document)),
            );
        }
        // To the coordinator, no text means no new licence.
        let licence = args.licence.as_ref().map(|path| {
            files::read_mail(path, MAX_FILE_BYTES).map(|text| text.trim().to_owned() + "\n")
        });
        Ok(Answers {
            licence: licence.transpose()?,
            data_directory: None,
            https: Self::read_https(args)?,
            values,
        })
    }

    fn read_https(args: &AnswerArgs) -> Result<Option<HttpsAnswer>, Problem> {
        let files = args
            .certificate
            .iter()
            .map(|path| certificate_files::read(path));
        let password = args.certificate_password_file.as_deref();
        let password = password.map(certificate_files::password).transpose()?;
        let answer = HttpsAnswer {
            hostname: args.hostname.clone().unwrap_or_default(),
            files: files.collect::<Result<_, _>>()?,
            password: password.unwrap_or_default(),
            issue: args.issue_certificate,
            redirect: args.https_redirect,
        };
        Ok((answer != HttpsAnswer::default()).then_some(answer))
    }
}

pub struct Application<'a> {
    pub api: Api<'a>,
    /// As the command found it.
    pub before: ApplicationStatus,
}

impl<'a> Application<'a> {
    pub async fn open(session: &Session<'a>) -> Outcome<Self> {
        let api = session.open().await?;
        let before = api.call(Client::show_application, ShowApplicationRequest {});
        let before = before.await.map_err(explain_version("application"))?;
        Ok(Application { api, before })
    }

    pub async fn status(&self) -> Outcome<ApplicationStatus> {
        self.api
            .call(Client::show_application, ShowApplicationRequest {})
            .await
    }

    pub async fn edit(&self, request: ConfigureApplicationRequest) -> Outcome<()> {
        self.api
            .call(Client::configure_application, request)
            .await
            .map(drop)
    }

    async fn discard(&self) -> Outcome<()> {
        self.edit(ConfigureApplicationRequest {
            discard: true,
            ..Default::default()
        })
        .await
    }

    async fn request(&self, answers: &Answers) -> Outcome<Option<ConfigureApplicationRequest>> {
        if answers.is_empty() {
            return Ok(None);
        }
        let mut settings = BTreeMap::<String, Value>::new();
        let ApplicationStatus {
            forms,
            chart_names,
            quorate_version,
            ..
        } = self.status().await?;
        if answers.https.is_some() {
            ensure_knows_https(&quorate_version)?;
        }
        let release_of = |title: &String| {
            let mut names = chart_names.iter();
            names.find_map(|(release, name)| (name == title).then_some(release))
        };
        let asking = Vec::from_iter(
            forms
                .iter()
                .filter(|form| forms.len() == 1 || !form.schema.is_empty()),
        );
        for (chart, values) in &answers.values {
            let chart = match (chart.as_str(), &asking[..]) {
                ("", [only]) => &only.chart,
                ("", _) if !forms.is_empty() => {
                    let flags = Vec::from_iter(
                        forms
                            .iter()
                            .map(|form| chart_names.get(&form.chart).unwrap_or(&form.chart))
                            .map(|title| format!("--values {title}=FILE")),
                    );
                    return Err(Failure::usage(
                        "the application has several charts",
                        &flags.join(" or "),
                    ));
                }
                _ => release_of(chart).unwrap_or(chart),
            };
            charts::merge(settings.entry(chart.clone()).or_default(), values);
        }
        let texts = settings
            .into_iter()
            .map(|(chart, values)| (chart, values.to_string()));
        let request = ConfigureApplicationRequest {
            settings: texts.collect(),
            licence: answers.licence.clone().unwrap_or_default(),
            data_directory: answers.data_directory.clone().unwrap_or_default(),
            https: answers.https.clone(),
            ..Default::default()
        };
        Ok(Some(request))
    }

    /// A change that is running already, as after an interrupted command, is followed first.
    pub async fn apply(
        &self,
        answers: &Answers,
        request: DeployApplicationRequest,
        args: &DeployArgs,
    ) -> Outcome<Exit> {
        if self.before.busy && !args.dry_run {
            self.follow_earlier_change(answers, &args.watch).await?;
        }
        let started = self.start(answers, request, args).await;
        if matches!(started, Ok(true)) {
            self.api.streams.note("The change continues if you close this terminal. To stop it: quorate application stop");
            self.follow(&args.watch).await?;
        } else if !self.before.version.is_empty()
            && self
                .status()
                .await
                .is_ok_and(|now| now.staged_version != self.before.staged_version)
        {
            // Otherwise the next change would bring along a file that was only tried or declined.
            let request = ConfigureApplicationRequest {
                discard_file: true,
                ..Default::default()
            };
            let _ = self.edit(request).await;
        }
        started?;
        if args.dry_run {
            return Ok(Exit::Ok);
        }
        let now = self.status().await?;
        let line = format!("{} {} is {}.", now.title, now.version, now.state);
        self.api.streams.note(clean(&line));
        let advice = ways_in(&now, &self.api.streams.err_style());
        match (advice.trim_end(), &now.link_problem) {
            ("", _) => {}
            (advice, Some(_)) => self.api.streams.alert(advice),
            (advice, None) => self.api.streams.note(advice),
        }
        if args.watch.progress != ProgressMode::Json {
            self.api.streams.print(&clean_lines(now.link.lines()))?;
        }
        Ok(Exit::of_health(now.link_problem.is_none()))
    }

    /// Returns whether a change has begun.
    async fn start(
        &self,
        answers: &Answers,
        mut request: DeployApplicationRequest,
        args: &DeployArgs,
    ) -> Outcome<bool> {
        let streams = self.api.streams;
        request.answers = self.request(answers).await?;
        (request.dry_run, request.ignore_requirements) = (true, args.ignore_requirements);
        request.accept_no_copy = args.accept_no_copy;
        request.accept_no_backup = args.accept_no_backup;
        streams.note("Checking what would change.");
        let plan = self
            .api
            .long(Client::deploy_application, request.clone())
            .await?;
        let notes = clean_lines(self.status().await?.notes.lines());
        match args.dry_run {
            true => streams.print(&(notes + &plan.table(&streams.out_style(false))))?,
            false if args.yes && plan.refusals.is_empty() => {
                streams.note(notes + &plan.table(&streams.err_style()))
            }
            false => streams.alert(&(notes + &plan.table(&streams.err_style()))),
        }
        if let Some(exit) = exit::refused(&plan.refusals) {
            return Err(Failure::silent(exit));
        }
        if args.dry_run || plan.nothing_to_do {
            return Ok(false);
        }
        confirm::yes(streams, "Make these changes?", args.yes)?;
        (request.dry_run, request.expected_revision) = (false, plan.revision);
        let begun = self.api.long(Client::deploy_application, request).await?;
        match exit::refused(&begun.refusals) {
            Some(exit) => Err(Failure::all(exit, begun.refusals)),
            None => Ok(!begun.nothing_to_do),
        }
    }

    async fn follow_earlier_change(&self, answers: &Answers, args: &WatchArgs) -> Outcome<()> {
        let streams = self.api.streams;
        if answers.is_empty() {
            return self.follow(args).await;
        }
        streams.alert(
            "A change is already running, with the settings that it began with. Yours are applied once it has succeeded.\n\
             To stop it instead: quorate application stop",
        );
        let followed = self.follow(args).await;
        if followed.is_err() {
            streams.alert(
                "The settings of this command have not been applied. To apply them, run it again.",
            );
        }
        followed
    }

    async fn follow(&self, args: &WatchArgs) -> Outcome<()> {
        tokio::select! {
            result = self.show_steps(args.progress) => return result,
            () = watch::interrupt() => {}
            () = sleep(args.timeout.unwrap_or(change::MAX_WAIT)) => {}
        }
        let what = "stopped watching; the change continues";
        let next = "quorate application status";
        Err(Failure::still_running(Code::WatchLost, what, next))
    }

    async fn show_steps(&self, progress: ProgressMode) -> Outcome<()> {
        let streams = self.api.streams;
        let shows_operations = progress == ProgressMode::Json || streams.verbose;
        let mut narration = Narration::default();
        let mut watched = BTreeSet::new();
        let mut heard = Instant::now();
        loop {
            sleep(POLL).await;
            let status = match self.status().await {
                Err(_) if heard.elapsed() < MAX_SILENCE => continue,
                status => status?,
            };
            for line in narration.lines(&status.steps, clock::unix_ms()) {
                streams.note(clean(&line));
            }
            if !status.busy {
                let Some(problem) = status.failure else {
                    return Ok(());
                };
                streams.print_error(&problem.into());
                let title = &status.title;
                let version = &status.version;
                if status.state.parse() == Ok(ApplicationState::Ready) {
                    streams.alert(&clean(&format!("{title} {version} is running.")));
                } else if !version.is_empty() {
                    streams.alert(&clean(&format!(
                        "{title} is not known to be ready: quorate application status"
                    )));
                }
                if let Some(kept) = &status.kept_data {
                    streams.alert(kept_data(kept).trim_end());
                }
                return Err(Failure::silent(Exit::Failure));
            }
            for step in status
                .steps
                .into_iter()
                .filter(|step| step.state.parse() == Ok(StepState::Running))
            {
                if shows_operations
                    && !step.operation.is_empty()
                    && watched.insert(step.operation.clone())
                {
                    let args = WatchArgs {
                        timeout: None,
                        progress,
                    };
                    let watcher = Watcher::new(&self.api, &step.operation, args);
                    // The status has the outcome, after a rollback if there is one.
                    let _ = watcher.show_progress().await;
                }
            }
            heard = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_bring_along_no_update_but_that_of_their_file() {
        for (installed, staged, file, passes) in [
            ("1", "2", "", false),
            ("1", "2", "1", false),
            ("1", "2", "2", true),
            ("1", "", "", true),
            ("", "1", "", true),
        ] {
            let status = ApplicationStatus {
                version: installed.into(),
                staged_version: staged.into(),
                ..Default::default()
            };
            assert_eq!(check_no_other_update(&status, file).is_ok(), passes);
        }
    }
}
