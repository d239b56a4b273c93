//! The subcommands that act on this machine's own files and services.

use crate::args::{CONFIG_DIR, CONFIG_FILE, STATE_DIR};
use crate::commands::local::{UNIT, suggest_root, systemctl};
use crate::confirm;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::streams::Streams;
use quorate_access::auth;
use quorate_proto::coordinators::ETCD_UNIT;
use quorate_proto::v1::{Code, Problem};
use quorate_setup::backup::{self, Installation, RestoreOptions, survivor};
use quorate_setup::config::Config;
use quorate_setup::init::{as_owner, standby};
use quorate_system::files::{self, write_atomic};
use std::path::Path;
use zeroize::Zeroizing;

/// Holds the survivor's state while its files are replaced.
const INTERIM_BACKUP: &str = "/etc/quorate/survivor.backup";

pub async fn set_up() -> Outcome<Exit> {
    // The parser's message could quote a key.
    let given = serde_json::from_reader(std::io::stdin()).map_err(|_| {
        Problem::new(
            Code::CoordinatorSetUp,
            "the input is not from a coordinator of this version",
        )
    })?;
    standby::set_up(given, Path::new(STATE_DIR), Path::new(CONFIG_DIR)).await?;
    systemctl(&["enable", "--now"], UNIT)?;
    Ok(Exit::Ok)
}

pub async fn leave() -> Outcome<Exit> {
    let state_dir =
        Config::load(Path::new(CONFIG_FILE)).map_or(STATE_DIR.into(), |it| it.state_dir);
    standby::leave(&state_dir, Path::new(CONFIG_DIR), || {
        systemctl(&["stop"], UNIT)
    })
    .await?;
    Ok(Exit::Ok)
}

pub async fn recover(streams: &Streams, yes: bool) -> Outcome<Exit> {
    let config = Config::load(Path::new(CONFIG_FILE))?;
    let state_dir = &config.state_dir;
    let local = as_owner(state_dir, survivor::check(state_dir))
        .await
        .map_err(|problem| Failure::classified(suggest_root(problem)))?;
    let warning = "This machine becomes the only coordinator. Running operations are abandoned, and the very last changes may be lost.\n\
                   Run this on one survivor only. The other coordinators are removed when their machines return.";
    confirm::typed(streams, warning, &local.node, yes)?;
    for unit in [UNIT, ETCD_UNIT] {
        systemctl(&["stop"], unit)?;
    }
    let read = async {
        let copy = survivor::read(state_dir, &local).await?;
        // The survivor may have missed a rotation of the CA.
        auth::install_rotated_ca(&auth::Files::new(state_dir), &copy)?;
        Ok((Installation::of(&config)?, copy))
    };
    let (installation, copy) = as_owner(state_dir, read).await.inspect_err(|_| {
        // The others may still return.
        let _ = [ETCD_UNIT, UNIT].map(|unit| systemctl(&["start", "--no-block"], unit));
    })?;
    let mut file = Zeroizing::new(Vec::new());
    backup::write(installation, &copy, &mut *file)?;
    write_atomic(Path::new(INTERIM_BACKUP), &file, 0o600)?;
    let options = RestoreOptions {
        backup: backup::read(&file[..])?,
        state_dir,
        config_dir: Path::new(CONFIG_DIR),
        advertise: &[],
        force: true,
    };
    let report = backup::restore(options).await.map_err(|it| {
        it.next(format!(
            "correct that, then: quorate coordinator restore --force {INTERIM_BACKUP}"
        ))
    })?;
    systemctl(&["start"], UNIT)?;
    files::remove(Path::new(INTERIM_BACKUP))?;
    streams.note(format!(
        "{} is the only coordinator. Abandoned operations: {}. Revoked join tokens: {}.\n\
         Next steps:\n\
         \x20 See what the clusters have lost:      quorate status\n\
         \x20 If a cluster has lost its quorum:     quorate cluster recover NAME --without NODE,NODE\n\
         \x20 Have three coordinators again:        quorate coordinator add NODE NODE",
        quorate_text::clean(&local.node),
        report.invalidated.operations,
        report.invalidated.tokens
    ));
    Ok(Exit::Ok)
}
