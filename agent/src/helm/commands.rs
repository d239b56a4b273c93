//! Runs Helm's commands for one chart with the real program.

use super::cluster::{Command, Helm, Hooks, Rollback, Wanted};
use super::overrides::Override;
use super::program::{self, Program};
use super::revisions::{Content, Labels};
use super::{archive, crds, rendered, supervise};
use crate::deployed::objects;
use crate::host::tool::Output;
use crate::kubernetes::health::addons::{await_takeover, ensure_not_taken_over};
use jiff::Timestamp;
use kube::Client;
use quorate_proto::helm::lacks_remote_schema;
use quorate_proto::v1::{Code, Problem};
use serde_json::{Value, json};
use tonic::async_trait;

const REVISIONS_KEPT: &str = "--history-max=5";
const SKIP_SCHEMA: &str = "--skip-schema-validation";
/// A dry run creates none.
const NO_REVISION: u64 = 0;

pub struct Commands<'a> {
    pub client: &'a Client,
    pub wanted: &'a Wanted<'a>,
    pub program: Program,
}

#[async_trait]
impl Helm for Commands<'_> {
    async fn apply_definitions(&self, installed: Option<Timestamp>) -> Result<(), Problem> {
        let Some(chart) = crds::chart_of_definitions(&archive::decode(self.wanted.chart)?)? else {
            return Ok(());
        };
        let definitions =
            crds::render(self.wanted.context, self.client, &self.program, &chart).await?;
        let owner = crds::Owner {
            release: self.wanted.revisions.release,
            installed,
        };
        crds::apply(self.wanted.context, self.client, owner, &definitions).await
    }

    async fn dry_run(&self, command: Command) -> Result<Content, Problem> {
        let flags = ["--dry-run=server", "--output=json"].map(str::to_owned);
        let output = self.run(command, flags.into(), NO_REVISION).await?;
        let unreadable = |_| Problem::new(Code::ManifestsRefused, "helm has printed no release");
        let printed = serde_json::from_str(&output.stdout).map_err(unreadable)?;
        let Wanted {
            context, revisions, ..
        } = self.wanted;
        rendered::content(&context.paths, printed, revisions.namespace).await
    }

    async fn deploy(
        &self,
        command: Command,
        number: u64,
        labels: Labels,
        overrides: &[Override],
    ) -> Result<(), Problem> {
        let labels = Vec::from_iter(labels.iter().map(|(key, value)| format!("{key}={value}")));
        let mut flags = vec![format!("--labels={}", labels.join(","))];
        if !overrides.is_empty() {
            let input = json!([self.wanted.revisions.namespace, overrides]).to_string();
            let file = self.program.write("overrides.json", input.as_bytes())?;
            flags.extend(self.program.post_renderer(&file)?);
        }
        self.run(command, flags, number).await.map(drop)
    }

    /// Unlike an upgrade, Helm's rollback starts beside a pending revision, so only the control plane that applies the add-ons may run one.
    async fn roll_back(&self, to: u64, number: u64, hooks: Hooks) -> Result<Rollback, Problem> {
        let node = &self.wanted.context.node()?.name;
        ensure_not_taken_over(self.client, node).await?;
        let helm = self
            .program
            .tool(&["rollback", self.wanted.revisions.release, &to.to_string()])
            .arg(supervise::timeout_flag(self.wanted.context))
            .args((hooks == Hooks::Skip).then_some("--no-hooks"));
        let ended = tokio::select! {
            ended = supervise::run(self.client, self.wanted, helm, number) => ended?,
            problem = await_takeover(self.client, node) => return Err(problem),
        };
        Ok(match ended.failed_hook {
            _ if ended.output.success() => Rollback::Done,
            Some(problem) => Rollback::FailedAtHook(problem),
            None => Rollback::Failed,
        })
    }
}

impl Commands<'_> {
    /// Runs a command that must succeed, and that creates the revision `number`.
    async fn run(
        &self,
        command: Command,
        mut flags: Vec<String>,
        number: u64,
    ) -> Result<Output, Problem> {
        let Wanted {
            context,
            title,
            revisions,
            ..
        } = self.wanted;
        let program = &self.program;
        let words: &[&str] = match command {
            Command::Install => &["install"],
            Command::Upgrade => &["upgrade", "--install", "--reset-values", REVISIONS_KEPT],
            Command::UpgradeWithoutHooks => {
                &["upgrade", "--no-hooks", "--reset-values", REVISIONS_KEPT]
            }
        };
        loop {
            let helm = program
                .tool(words)
                .arg("--create-namespace")
                .arg(supervise::timeout_flag(context))
                .args(program.version.upgrade_flags().iter().copied())
                .args(program.values.iter().chain(&flags).cloned())
                .args(["--", revisions.release, &program.archive]);
            let ended = supervise::run(self.client, self.wanted, helm, number).await?;
            if ended.output.success() {
                return Ok(ended.output);
            }
            if !lacks_remote_schema(&ended.output.stderr)
                || flags.iter().any(|flag| flag == SKIP_SCHEMA)
            {
                let what = format!("helm cannot install the chart {title}");
                let own = || program::failure(context, what, &ended.output);
                return Err(ended.failed_hook.unwrap_or_else(own));
            }
            context.say(format!("the schema of the chart {title} refers to a URL that cannot be loaded, so Helm 3.16 or later skips it"));
            flags.push(SKIP_SCHEMA.to_owned());
        }
    }
}

pub struct NextContent {
    pub content: Content,
    /// It is rendered without hooks, and `lookup` has found nothing.
    pub is_approximate: bool,
}

/// What an upgrade would leave the release with. `None` if Helm cannot render the chart.
pub async fn next_content(
    client: &Client,
    wanted: &Wanted<'_>,
    installed: &[Value],
) -> Result<Option<NextContent>, Problem> {
    let program = Program::fetch_for_preview(wanted).await?;
    let commands = Commands {
        client,
        wanted,
        program,
    };
    if let Ok(content) = commands.dry_run(Command::Upgrade).await {
        return Ok(Some(NextContent {
            content,
            is_approximate: false,
        }));
    }
    let program = &commands.program;
    // A dry run refuses a kind whose CRD the upgrade has yet to apply, and a release with a pending revision.
    // As an upgrade, a chart fails if it looks its passwords up in the cluster.
    for as_upgrade in [Some("--is-upgrade"), None] {
        let template = program
            .template(client, &[wanted.revisions.release, &program.archive])
            .await?
            .arg("--no-hooks")
            .args(as_upgrade)
            .args(installed.iter().flat_map(program::api_version_flags));
        let output = template.run().await?;
        if output.success() {
            let manifest = rendered::readable(&wanted.context.paths, &output.stdout).await?;
            let content = Content {
                objects: objects::read_in(&manifest, wanted.revisions.namespace)?,
                ..Content::default()
            };
            return Ok(Some(NextContent {
                content,
                is_approximate: true,
            }));
        }
    }
    Ok(None)
}
