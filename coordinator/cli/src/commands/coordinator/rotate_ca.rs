//! `quorate coordinator rotate-ca`. Every step can be repeated, so running the command again continues an interrupted one.

use crate::args::{CONFIG_DIR, RotateCaArgs};
use crate::commands::user::make_key;
use crate::commands::{Session, list_coordinators};
use crate::connect::{Api, Client, known};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::files::PrivateFile;
use crate::render::ca_rotation::{lists, summary};
use crate::{confirm, context};
use quorate_access::auth::{MAX_USER_VALIDITY, agents_locked_out};
use quorate_proto::v1::*;
use quorate_setup::coordinators::RECONNECT;
use quorate_system::clock;
use quorate_text::{clean_path, units};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(500);

struct Rotation<'a> {
    session: &'a Session<'a>,
    args: &'a RotateCaArgs,
    api: Api<'a>,
}

pub async fn run(session: &Session<'_>, args: &RotateCaArgs) -> Outcome<Exit> {
    let api = session.open().await?;
    let mut rotation = Rotation { session, args, api };
    let before = rotation.look().await?;
    let intent = args.intent.intent();
    if args.dry_run {
        session.streams.print(&summary(&before, intent))?;
        return Ok(Exit::of_health(before.pending.is_empty()));
    }
    // Fail now if the context cannot be replaced later.
    drop(context_file(&context_path(session)?)?);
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
            confirm::yes(self.api.streams, question, self.args.yes)?;
        }
        self.advance().await?;
        self.wait_for_agents().await
    }

    async fn complete(&mut self, before: &RotateCaResponse) -> Outcome<RotateCaResponse> {
        if before.stage() == CaRotationStage::Paused {
            self.renew_context(before).await?;
            let ready = self.wait_for_agents().await?;
            let streams = self.api.streams;
            streams.alert(lists(&ready).trim_end());
            if !ready.pending.is_empty() && !self.args.force {
                let nodes = Vec::from_iter(ready.pending.iter().map(|it| it.node.as_str()));
                return Err(Failure::refused(agents_locked_out(&nodes)));
            }
            let warning =
                "Whatever still depends on the old CA is locked out. This cannot be undone.";
            confirm::typed(streams, warning, "complete", self.args.yes)?;
        }
        self.advance().await?;
        let after = self.wait_for_agents().await?;
        let done =
            "The old CA is refused from now on. Take a new backup: quorate coordinator backup FILE";
        self.api.streams.note(done);
        let listed = list_coordinators(&self.api).await.unwrap_or_default();
        for warning in listed.warnings {
            self.api.streams.warn(&warning);
        }
        Ok(after)
    }

    async fn roll_back(&mut self) -> Outcome<RotateCaResponse> {
        let question = match self.args.force {
            true => {
                "Discard the new CA? Agents that cannot move back now have to be enrolled again."
            }
            false => "Move the agents back, and discard the new CA?",
        };
        confirm::yes(self.api.streams, question, self.args.yes)?;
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
        self.advance().await?;
        let after = self.wait_for_agents().await?;
        let streams = self.api.streams;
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
        self.api.call(Client::rotate_ca, request).await
    }

    /// Waits until only those agents are left that are away.
    async fn wait_for_agents(&mut self) -> Outcome<RotateCaResponse> {
        let begun = Instant::now();
        let mut last_moving = begun;
        loop {
            let state = match self.look().await {
                // A standby may be taking over.
                Err(failure)
                    if failure.exit == Exit::Unreachable && begun.elapsed() < self.args.timeout =>
                {
                    sleep(POLL).await;
                    last_moving = Instant::now();
                    continue;
                }
                state => state?,
            };
            let is_moving = |it: &PendingAgent| it.reason() == PendingReason::Unspecified;
            if state.pending.iter().any(is_moving) {
                last_moving = Instant::now();
            }
            let has_ended = state.pending.is_empty() || last_moving.elapsed() > RECONNECT;
            if (has_ended && !state.settling) || begun.elapsed() > self.args.timeout {
                return Ok(state);
            }
            sleep(POLL).await;
        }
    }

    async fn renew_context(&mut self, state: &RotateCaResponse) -> Outcome<()> {
        renew(self.session, &mut self.api, state).await
    }
}

/// The agent of a coordinator's machine runs it at each stage, with the coordinators' addresses as its input.
pub async fn renew_roots_context(session: &Session<'_>) -> Outcome<Exit> {
    let path = Path::new(CONFIG_DIR).join("context.yaml");
    if path.exists() {
        let paths = context::ContextPaths::of_process(Some(path));
        let addresses = std::io::read_to_string(std::io::stdin()).unwrap_or_default();
        known::write(&context::load(&paths)?, &addresses);
        let session = Session {
            paths: &paths,
            ..*session
        };
        let mut api = session.open().await?;
        let look = RotateCaRequest {
            dry_run: true,
            ..RotateCaRequest::default()
        };
        let state = api.call(Client::rotate_ca, look).await?;
        renew(&session, &mut api, &state).await?;
    }
    Ok(Exit::Ok)
}

fn context_path(session: &Session<'_>) -> Outcome<PathBuf> {
    let path = context::find(session.paths)?;
    Ok(path.canonicalize().unwrap_or(path))
}

fn context_file(path: &Path) -> Result<PrivateFile, Problem> {
    PrivateFile::create(path, true).map_err(|it| {
            it.next("the rotation replaces your context; pass a copy in a directory that you can write with --context")
        })
}

/// Replaces a context that has other CAs than a new one would have. Its expiry stays.
async fn renew(session: &Session<'_>, api: &mut Api<'_>, state: &RotateCaResponse) -> Outcome<()> {
    let mut context = api.context.clone();
    if context.ca_pem == state.ca_bundle_pem {
        return Ok(());
    }
    let path = context_path(session)?;
    let mut file = context_file(&path)?;
    let key = make_key()?;
    let own = quorate_pki::inspect_pem(&context.cert_pem).unwrap_or_default();
    let left = own
        .first()
        .and_then(|it| it.not_after.duration_since(clock::now()).ok());
    let request = CreateUserRequest {
        name: context.user(),
        role: quorate_pki::Role::Admin.to_string(),
        csr_pem: key.csr_pem,
        validity_seconds: units::seconds(left.unwrap_or_default().min(MAX_USER_VALIDITY)).max(1),
    };
    let listed = list_coordinators(api).await?;
    let granted = api.call(Client::create_user, request).await?;
    context.ca_pem = granted.ca_bundle_pem;
    context.cert_pem = granted.certificate_pem;
    context.key_pem = key.key_pem;
    file.write(context.to_file_text().as_bytes())?;
    file.commit()?;
    session
        .streams
        .note(format!("Renewed the context {}.", clean_path(&path)));
    // The addresses are remembered by CA, and the context's own may be that of a lost coordinator.
    known::remember(&context, &listed);
    *api = Api::open(api.streams, context).await?;
    Ok(())
}
