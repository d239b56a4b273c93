//! What support needs from the engine: the nodes' files, a vendor's commands, and the secrets that must not be in a bundle.

use super::Engine;
use crate::execute::query;
use prost::Message;
use quorate_proto::mask::is_ordinary;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Code, Collect, CommandOutput, JoinMaterial, Problem, RunCommand};
use quorate_spec::backups::Location;
use std::collections::{BTreeMap, BTreeSet};

const COLLECT_SECONDS: u32 = 25;
/// The agent needs this long to find a command's container, and to stop the command after its timeout.
const COMMAND_MARGIN_SECONDS: u32 = 25;
const CHECK_FIRST: &str = "check what it has done before you run it again";
/// Replacing a shorter password would garble the text, and reveal the password by what is missing.
const MIN_PASSWORD_BYTES: usize = 5;
const MIN_KEY_BYTES: usize = 16;

impl Engine {
    /// A node's files for a support bundle.
    pub async fn collect(&self, node: &str) -> Result<BTreeMap<String, String>, Problem> {
        let order = self
            .shared
            .order(COLLECT_SECONDS, Action::Collect(Collect {}));
        Ok(query::send(&self.shared, node, order).await?.collected)
    }

    /// Runs `command` in a container on `node`. The order is delivered once, so a command whose answer is lost is not repeated.
    pub async fn run_command(
        &self,
        node: &str,
        order: RunCommand,
        command: Vec<String>,
    ) -> Result<CommandOutput, Problem> {
        let seconds = order.timeout_seconds.saturating_add(COMMAND_MARGIN_SECONDS);
        let order = self.shared.order(seconds, Action::RunCommand(order));
        let material = JoinMaterial {
            command,
            ..JoinMaterial::default()
        };
        let sealed = material.encode_to_vec();
        let done = self.shared.query_with_secrets(node, order, sealed).await;
        let done = done.map_err(may_have_run)?;
        query::succeeded(done.result.unwrap_or_default()).map_err(may_have_run)?;
        let material = JoinMaterial::decode(done.sealed.as_slice()).unwrap_or_default();
        material.output.ok_or_else(|| {
            Problem::new(
                Code::CommandFailed,
                "the command has run, but its output is lost",
            )
            .because(format!("the connection to {node} was interrupted"))
            .next(CHECK_FIRST)
        })
    }

    /// The passwords of all cluster files, and whatever looks like a key in their `files` and their charts' values.
    pub fn known_secrets(&self) -> Result<BTreeSet<String>, Problem> {
        let mut secrets = BTreeSet::new();
        for record in self.shared.clusters()? {
            let spec = &record.spec;
            let proxy = &spec.access.proxy;
            let registries = &spec.access.registries;
            let urls = proxy.iter().flat_map(|it| [&it.http, &it.https]);
            let urls = urls.chain(registries.values().flat_map(|it| &it.mirrors));
            let urls = urls.chain(spec.apt.iter().map(|it| &it.line));
            let passwords = registries.values().map(|it| it.password.as_str());
            let passwords = passwords.chain(urls.filter_map(|it| url_password(it)));
            let passwords = passwords.filter(|it| it.len() >= MIN_PASSWORD_BYTES);
            secrets.extend(passwords.map(str::to_owned));
            if let Some(Location::Bucket(bucket)) = spec.backups.as_ref().map(|it| &it.location) {
                secrets.extend(
                    Some(bucket.secret_access_key.0.clone())
                        .filter(|it| it.len() >= MIN_PASSWORD_BYTES),
                );
            }
            let own = spec
                .https
                .iter()
                .flat_map(|it| &it.certificate)
                .map(|it| &it.key_pem);
            let issued = record
                .issued
                .iter()
                .flat_map(|it| [&it.certificate.key_pem, &it.ca_key_pem]);
            secrets.extend(own.chain(issued).flat_map(|it| keys(it)).map(str::to_owned));
            let charts = spec.manifests.iter().flat_map(|it| &it.chart);
            let values = charts.flat_map(|it| &it.values);
            let texts = spec.files.iter().map(|it| &it.content.0).chain(values);
            secrets.extend(
                texts
                    .flat_map(|it| keys(it))
                    .filter(|it| !is_ordinary(it))
                    .map(str::to_owned),
            );
        }
        Ok(secrets)
    }
}

fn may_have_run(problem: Problem) -> Problem {
    let unknown = [
        Code::AgentNoAnswer,
        Code::OrderInterrupted,
        Code::OrderTimeout,
    ];
    match unknown.iter().any(|code| problem.code == *code) {
        true => Problem::new(
            Code::CommandFailed,
            "the command may have run, in full or in part",
        )
        .because(problem.reason())
        .next(CHECK_FIRST),
        false => problem,
    }
}

fn url_password(url: &str) -> Option<&str> {
    let (login, _) = quorate_proto::withheld::split_login(url)?;
    Some(login.split_once(':').map_or(login, |it| it.1))
}

/// Long words with letters and digits. Those with a dot are names or versions.
fn keys(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| it.is_whitespace() || "\"',:".contains(it))
        .filter(|word| {
            word.len() >= MIN_KEY_BYTES
                && !word.contains('.')
                && word.contains(|it: char| it.is_ascii_digit())
                && word.contains(|it: char| it.is_ascii_alphabetic())
        })
}
