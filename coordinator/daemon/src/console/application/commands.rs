//! Runs one of the vendor's commands, and shows its output.

use crate::console::page::{Page, PageError, Shown};
use crate::console::session::{Session, answer};
use crate::console::view::*;
use askama::Template;
use axum::extract::{Form, Path};
use quorate_proto::v1::{
    ApplicationCommand, ApplicationStatus, ArgumentKind, Code, CommandArgument, Problem,
    RunApplicationCommandRequest, RunApplicationCommandResponse,
};
use quorate_text::clean_output;
use std::collections::BTreeMap;

/// It keeps the names of the arguments apart from the form's own fields.
const FIELD: &str = "argument.";

#[derive(Template)]
#[template(path = "application/command.html")]
struct Command {
    app: ApplicationStatus,
    command: ApplicationCommand,
    /// What was typed, by argument.
    typed: BTreeMap<String, String>,
    ran: Option<RunApplicationCommandResponse>,
    problem: Option<Problem>,
    session: Session,
}

impl Command {
    async fn open(session: Session, name: &str) -> Result<Self, PageError> {
        if !session.may("RunApplicationCommand") {
            let problem = Problem::new(Code::DeniedRole, "your role does not allow this");
            return Err(problem.next("ask an admin").into());
        }
        let app = session.application().await?;
        let command = app.commands.iter().find(|it| it.name == name).cloned();
        let missing = || Problem::new(Code::MissingCommand, "the application has no such command");
        Ok(Command {
            command: command.ok_or_else(missing)?,
            app,
            typed: BTreeMap::new(),
            ran: None,
            problem: None,
            session,
        })
    }

    /// A secret is never sent back.
    fn value<'a>(&'a self, argument: &'a CommandArgument) -> &'a str {
        let typed = self.typed.get(&argument.name);
        let value = typed.or(argument.default_value.as_ref());
        let shown = value.filter(|_| !argument.is_secret());
        shown.map_or("", String::as_str)
    }

    /// The entries of a list, each with whether it is chosen. An argument without a default also has an empty one.
    fn entries<'a>(&'a self, argument: &'a CommandArgument) -> Vec<(&'a str, bool)> {
        let empty = argument.default_value.is_none().then_some("");
        let all = empty.into_iter().chain(argument.options());
        all.map(|it| (it, it == self.value(argument))).collect()
    }

    fn input_type(&self, argument: &CommandArgument) -> &'static str {
        match argument.kind() {
            ArgumentKind::Secret => "password",
            ArgumentKind::Integer => "number",
            ArgumentKind::Text | ArgumentKind::Boolean | ArgumentKind::Choice => "text",
        }
    }

    fn printable(&self, text: &str) -> String {
        clean_output(text)
    }
}

pub async fn show(session: Session, Path(name): Path<String>) -> Shown {
    let page = Command::open(session, &name).await?;
    Page::new(page.command.label(), &page)
}

pub async fn run(
    session: Session,
    Path(name): Path<String>,
    Form(fields): Form<Vec<(String, String)>>,
) -> Shown {
    let mut page = Command::open(session, &name).await?;
    for (field, value) in fields {
        if let Some(name) = field.strip_prefix(FIELD) {
            page.typed.insert(name.to_owned(), value);
        }
    }
    let request = RunApplicationCommandRequest {
        name,
        arguments: page.typed.clone(),
    };
    let ran = answer(page.session.api().run_application_command(request)).await;
    match ran {
        Ok(ran) => page.ran = Some(ran),
        Err(PageError(problem)) => page.problem = Some(problem),
    }
    Page::new(page.command.label(), &page)
}
