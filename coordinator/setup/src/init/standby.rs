//! Writes and removes the files of a standby coordinator. The machine's agent runs both, and may repeat them after a crash.

use super::{
    as_owner, chown_to_daemon, config_files, config_for, config_text, make_config_folder,
    make_state_folder,
};
use crate::config::Config;
use crate::context_file::ContextFile;
use crate::coordinators::local::{self, StandbySetUp};
use quorate_access::auth::Files;
use quorate_artifacts::Artifacts;
use quorate_proto::v1::{Code, Problem};
use quorate_store::Store;
use quorate_system::files::{self, problem, write_atomic};
use std::path::Path;
use std::sync::Arc;

/// The name in the context that root gets. Any other context is the user's.
const CONTEXT: &str = "standby";

pub async fn set_up(
    given: StandbySetUp,
    state_dir: &Path,
    config_dir: &Path,
) -> Result<(), Problem> {
    let config = Config {
        metrics: given.metrics,
        ..config_for(state_dir, std::slice::from_ref(&given.advertise))?
    };
    let [config_path, context_path] = config_files(config_dir);
    make_state_folder(state_dir)?;
    make_config_folder(config_dir)?;
    let state = async {
        let ca = Files::new(state_dir);
        let foreign = [config_path.clone(), ca.ca_key(), state_dir.join("store")]
            .into_iter()
            .find(|it| it.exists());
        if let Some(path) = foreign.filter(|_| !state_dir.join(local::FILE).exists()) {
            return Err(Problem::new(
                Code::ExistsCoordinator,
                "this machine has the state of another coordinator",
            )
            .at(path.display().to_string())
            .next(
                "if it is no longer needed, on this machine: apt-get purge quorate-coordinator",
            ));
        }
        // This file comes first, because it marks the others as a standby's.
        given.local.save(state_dir)?;
        ca.write_ca(&given.ca_cert_pem, &given.ca_key_pem)
    };
    as_owner(state_dir, state).await?;
    chown_to_daemon(state_dir)?;
    if !context_path.exists() || is_ours(&context_path) {
        let context = ContextFile {
            name: CONTEXT.to_owned(),
            server: given.advertise,
            ca_pem: given.ca_cert_pem,
            cert_pem: given.cert_pem,
            key_pem: given.key_pem.into(),
        };
        write_atomic(&context_path, context.to_file_text().as_bytes(), 0o600)?;
    }
    write_atomic(&config_path, config_text(&config)?.as_bytes(), 0o644)
}

/// Calls `stop` first. It does nothing to a single coordinator.
pub async fn leave(
    state_dir: &Path,
    config_dir: &Path,
    stop: impl FnOnce() -> Result<(), Problem>,
) -> Result<(), Problem> {
    if !state_dir.join(local::FILE).exists() {
        return Ok(());
    }
    stop()?;
    let [config, context] = config_files(config_dir);
    if config.exists() {
        // The user may have edited it.
        let aside =
            config.with_extension(format!("yaml.removed-{}", quorate_system::clock::unix_ms()));
        std::fs::rename(&config, aside).map_err(|error| problem("move", &config, &error))?;
    }
    if is_ours(&context) {
        files::remove(&context)?;
    }
    let state = async {
        let artifacts = Artifacts::open(state_dir.join("artifacts"), Arc::new(Store::in_memory()))?;
        artifacts
            .files()?
            .iter()
            .try_for_each(|it| artifacts.remove_file(it))?;
        for file in ["ca/ca.key", "ca/ca.crt", "tls/server.key", "tls/server.crt"] {
            files::remove(&state_dir.join(file))?;
        }
        for folder in ["ca", "tls", "artifacts"] {
            // One that holds anything else stays.
            let _ = std::fs::remove_dir(state_dir.join(folder));
        }
        files::remove(&state_dir.join(local::FILE))
    };
    as_owner(state_dir, state).await
}

fn is_ours(context: &Path) -> bool {
    let text = zeroize::Zeroizing::new(files::read_text(context).unwrap_or_default());
    quorate_proto::yaml::from_str::<ContextFile>(&text).is_ok_and(|it| it.name == CONTEXT)
}
