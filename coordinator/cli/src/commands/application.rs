//! `quorate application`, which does what the application's pages in the console do.

mod answers;
pub mod comeback;
mod commands;
mod data;
mod follow;
mod narration;

use super::Session;
use crate::args::{ApplicationCommand, DeployArgs, ProgressMode};
use crate::confirm;
use crate::connect::{Api, Client};
use crate::exit::{self, Exit};
use crate::failure::{Failure, Outcome};
use crate::output::show;
use crate::render::Show;
use crate::render::application::ways_in;
use crate::render::history::History;
pub use answers::Answers;
use quorate_proto::v1::*;
use quorate_text::{clean, clean_lines};
use std::time::Duration;

pub const POLL: Duration = Duration::from_millis(500);

pub async fn run(session: &Session<'_>, command: ApplicationCommand) -> Outcome<Exit> {
    let mut application = Application::open(session).await?;
    if application.before.name.is_empty() {
        let problem = Problem::new(Code::NotFoundCluster, "the coordinator has no application");
        return Err(problem
            .next("run the vendor's installer on its machine")
            .into());
    }
    match command {
        ApplicationCommand::Workloads(output) => show(
            session.streams,
            output.output,
            &application.workloads().await?,
        ),
        ApplicationCommand::Logs(args) => super::logs::of_application(&application.api, args).await,
        ApplicationCommand::Status(output) => {
            let is_failing = |chart: &Finding| chart.severity() > Severity::Ok;
            if application.before.workloads.iter().any(is_failing) {
                // The status is of use without them.
                let list = application.workloads().await.unwrap_or_default();
                application.before.crashes = list.crashes;
            }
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
        ApplicationCommand::Run(args) => {
            commands::run(session.streams, &application.api, &application.before, args).await
        }
        ApplicationCommand::History(output) => {
            let history = History {
                history: application.before.history,
                chart_names: application.before.chart_names,
            };
            show(session.streams, output.output, &history)
        }
        ApplicationCommand::Passwords(output) => {
            let request = ShowApplicationPasswordsRequest {};
            let shown = application
                .api
                .call(Client::show_application_passwords, request);
            show(session.streams, output.output, &shown.await?)
        }
        ApplicationCommand::Stop => {
            let request = StopApplicationChangeRequest {};
            let stopped = application
                .api
                .call(Client::stop_application_change, request);
            stopped.await?;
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
            interrupted.await?;
            session
                .streams
                .note("Any migration that was running is being ended, and counts as failed.");
            Ok(Exit::Ok)
        }
        ApplicationCommand::RevertData { copy, plan } => {
            data::revert(&application, copy, &plan).await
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

/// Refuses answers while an update to another version than `version` waits, because a change deploys the whole draft.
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

pub struct Application<'a> {
    pub api: Api<'a>,
    /// As the command found it.
    pub before: ApplicationStatus,
}

impl<'a> Application<'a> {
    pub async fn open(session: &Session<'a>) -> Outcome<Self> {
        let api = session.open().await?;
        let before = api.call(Client::show_application, ShowApplicationRequest {});
        let before = before.await?;
        Ok(Application { api, before })
    }

    pub async fn status(&self) -> Outcome<ApplicationStatus> {
        self.api
            .call(Client::show_application, ShowApplicationRequest {})
            .await
    }

    async fn workloads(&self) -> Outcome<WorkloadList> {
        let request = ListWorkloadsRequest {};
        self.api.call(Client::list_workloads, request).await
    }

    pub async fn edit(&self, request: ConfigureApplicationRequest) -> Outcome<()> {
        let answer = self.api.call(Client::configure_application, request);
        for SettingProblem { path, message, .. } in answer.await?.problems {
            self.api.streams.warn(&format!("{path} {message}"));
        }
        Ok(())
    }

    async fn discard(&self) -> Outcome<()> {
        self.edit(ConfigureApplicationRequest {
            discard: true,
            ..Default::default()
        })
        .await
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
            // A file that was only tried or declined is discarded, or the next change would bring it along.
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
        let has_passwords = now.forms.iter().any(|form| !form.generated.is_empty());
        if has_passwords && now.version != self.before.version {
            let line = "To look up the generated passwords: quorate application passwords";
            self.api.streams.note(line);
        }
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
        if !answers.is_empty() {
            let status = self.status().await?;
            request.answers = Some(answers.request(&status)?);
        }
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
