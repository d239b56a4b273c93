//! `quorate coordinator rotate-ca`. Every step can be repeated, so running the command again continues an interrupted one.

use crate::auth::{MAX_USER_VALIDITY, agents_locked_out};
use crate::cli::args::RotateCaArgs;
use crate::cli::commands::user::make_key;
use crate::cli::commands::{Session, explain_version};
use crate::cli::connect::{Client, SHORT, call, connect};
use crate::cli::exit::Exit;
use crate::cli::failure::{Failure, Outcome};
use crate::cli::files::PrivateFile;
use crate::cli::render::ca_rotation::{lists, summary};
use crate::cli::{confirm, context};
use crate::clock;
use crate::context_file::ContextFile;
use crate::text::{clean_path, units};
use quorate_proto::v1::*;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(500);
/// An agent that reconnects looks as if it were away for less than this, because its backoff is at most ten seconds.
const RECONNECT: Duration = Duration::from_secs(12);

struct Rotation<'a> {
    session: &'a Session<'a>,
    args: &'a RotateCaArgs,
    path: PathBuf,
    context: ContextFile,
    client: Client,
}

pub async fn run(session: &Session<'_>, args: &RotateCaArgs) -> Outcome<Exit> {
    let (context, client) = session.open().await?;
    let path = context::find(session.paths)?;
    let mut rotation = Rotation {
        session,
        args,
        path: path.canonicalize().unwrap_or(path),
        context,
        client,
    };
    let (before, intent) = (rotation.look().await?, args.intent.intent());
    if args.dry_run {
        session.streams.print(&summary(&before, intent))?;
        return Ok(Exit::of_health(before.pending.is_empty()));
    }
    // Fail now if the context cannot be replaced later.
    drop(rotation.context_file()?);
    let after = match (intent, before.stage()) {
        (RotationIntent::Unspecified, stage) => rotation.begin(stage).await?,
        (RotationIntent::Complete | RotationIntent::RollBack, CaRotationStage::Unspecified) => {
            rotation.renew_context(&before).await?;
            before
        }
        (RotationIntent::Complete, _) => rotation.complete(&before).await?,
        (RotationIntent::RollBack, _) => rotation.roll_back().await?,
    };
    session.streams.print(&summary(&after, intent))?;
    Ok(Exit::of_health(after.pending.is_empty()))
}

impl Rotation<'_> {
    async fn begin(&mut self, stage: CaRotationStage) -> Outcome<RotateCaResponse> {
        if stage != CaRotationStage::Paused {
            let question =
                "Move the agents and this context to a new CA? The old one stays trusted.";
            confirm::yes(self.session.streams, question, self.args.yes)?;
        }
        self.advance().await?;
        self.wait_for_agents().await
    }

    async fn complete(&mut self, before: &RotateCaResponse) -> Outcome<RotateCaResponse> {
        if before.stage() == CaRotationStage::Paused {
            self.renew_context(before).await?;
            let ready = self.wait_for_agents().await?;
            let streams = self.session.streams;
            streams.alert(lists(&ready).trim_end());
            if !ready.pending.is_empty() && !self.args.force {
                let nodes = Vec::from_iter(ready.pending.iter().map(|it| it.node.as_str()));
                return Err(Failure::new(Exit::Refused, agents_locked_out(&nodes)));
            }
            let warning =
                "Whatever still depends on the old CA is locked out. This cannot be undone.";
            confirm::typed(streams, warning, "complete", self.args.yes)?;
        }
        let after = self.advance().await?;
        let done = "The old CA is refused from now on. Take a new backup: quorate backup FILE";
        self.session.streams.note(done);
        Ok(after)
    }

    async fn roll_back(&mut self) -> Outcome<RotateCaResponse> {
        let question = match self.args.force {
            true => {
                "Discard the new CA? Agents that cannot move back now have to be enrolled again."
            }
            false => "Move the agents back, and discard the new CA?",
        };
        confirm::yes(self.session.streams, question, self.args.yes)?;
        let now = self.look().await?;
        match now.stage() {
            CaRotationStage::Paused => drop(self.advance().await?),
            CaRotationStage::RollingBack | CaRotationStage::Unspecified => {
                self.renew_context(&now).await?
            }
        }
        let ready = self.wait_for_agents().await?;
        if !ready.pending.is_empty() && !self.args.force {
            return Ok(ready);
        }
        let (after, streams) = (self.advance().await?, self.session.streams);
        streams.alert(lists(&ready).trim_end());
        streams.note("The new CA is discarded.");
        Ok(after)
    }

    async fn look(&mut self) -> Outcome<RotateCaResponse> {
        self.request(true).await
    }

    async fn advance(&mut self) -> Outcome<RotateCaResponse> {
        let state = self.request(false).await?;
        self.renew_context(&state).await?;
        Ok(state)
    }

    async fn request(&mut self, dry_run: bool) -> Outcome<RotateCaResponse> {
        let request = RotateCaRequest {
            intent: self.args.intent.intent().into(),
            force: self.args.force,
            dry_run,
        };
        let state = call(&self.context, SHORT, self.client.rotate_ca(request)).await;
        state.map_err(|it| explain_version(it, "coordinator rotate-ca"))
    }

    /// Waits until only those agents are left that are away or too old.
    async fn wait_for_agents(&mut self) -> Outcome<RotateCaResponse> {
        let begun = Instant::now();
        let mut last_moving = begun;
        loop {
            let state = self.look().await?;
            let is_moving = |it: &PendingAgent| it.reason() == PendingReason::Unspecified;
            if state.pending.iter().any(is_moving) {
                last_moving = Instant::now();
            }
            if state.pending.is_empty()
                || last_moving.elapsed() > RECONNECT
                || begun.elapsed() > self.args.timeout
            {
                return Ok(state);
            }
            sleep(POLL).await;
        }
    }

    fn context_file(&self) -> Result<PrivateFile, Problem> {
        PrivateFile::create(&self.path, true).map_err(|it| {
            it.next("the rotation replaces your context; pass a copy in a directory that you can write with --context")
        })
    }

    /// Replaces a context that has other CAs than a new one would have. Its expiry stays.
    async fn renew_context(&mut self, state: &RotateCaResponse) -> Outcome<()> {
        if self.context.ca_pem == state.ca_bundle_pem {
            return Ok(());
        }
        let (mut file, key) = (self.context_file()?, make_key()?);
        let own = quorate_pki::inspect_pem(&self.context.cert_pem).unwrap_or_default();
        let left = own
            .first()
            .and_then(|it| it.not_after.duration_since(clock::now()).ok());
        let request = CreateUserRequest {
            name: self.context.user(),
            role: quorate_pki::Role::Admin.to_string(),
            csr_pem: key.csr_pem,
            validity_seconds: units::seconds(left.unwrap_or_default().min(MAX_USER_VALIDITY))
                .max(1),
        };
        let granted = call(&self.context, SHORT, self.client.create_user(request)).await?;
        self.context.ca_pem = granted.ca_bundle_pem;
        self.context.cert_pem = granted.certificate_pem;
        self.context.key_pem = key.key_pem;
        file.write(self.context.to_file_text().as_bytes())?;
        file.commit()?;
        self.session
            .streams
            .note(format!("Renewed the context {}.", clean_path(&self.path)));
        self.client = connect(&self.context).await?;
        Ok(())
    }
}
