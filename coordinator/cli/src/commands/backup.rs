//! `quorate coordinator backup` and `quorate coordinator restore`.

use super::local::{start, suggest_root};
use super::restore_points::{self, Wanted};
use super::{Session, download};
use crate::args::{BackupArgs, RestoreArgs};
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::files::PrivateFile;
use crate::progress;
use crate::render::count;
use crate::streams::Streams;
use quorate_proto::v1::{BackupRequest, Problem};
use quorate_setup::backup::source::Source;
use quorate_setup::backup::{self, Backup, RestoreOptions, RestoreReport};
use quorate_setup::config::Config;
use quorate_setup::init::{as_owner, make_state_folder};
use quorate_text::{clean, clean_path, one_line, units};
use std::io::BufWriter;
use std::path::Path;
use std::sync::Arc;

const MISSING_CHANGES: &str = "\
Changes made after the backup are missing:
  enroll newer nodes and create newer users again, and repeat any revocations
  clusters resume from what their nodes report; apply newer cluster files again";

pub async fn backup(session: &Session<'_>, args: &BackupArgs) -> Outcome<Exit> {
    let mut file = PrivateFile::create(&args.file, args.force)?;
    match args.offline {
        true => from_files(&args.config, &mut file).await?,
        false => {
            let api = &session.open().await?;
            let chunks = api.call(Client::backup, BackupRequest {}).await?;
            download(chunks, &mut file, |_| {}).await?;
        }
    }
    session.streams.note(verify_and_commit(file)?);
    Ok(Exit::Ok)
}

/// Verifies the whole backup before it gets its final name. Returns its summary.
pub fn verify_and_commit(file: PrivateFile) -> Outcome<String> {
    file.sync()?;
    let verified = backup::check(file.temporary.path())?;
    let note = backup_summary(&verified, file.path());
    file.commit()?;
    Ok(note)
}

async fn from_files(config: &Path, to: &mut PrivateFile) -> Outcome<()> {
    let config = Config::load(config)?;
    let (location, copy) = as_owner(&config.state_dir, backup::of_files(&config)).await?;
    let out = BufWriter::new(to.temporary.as_file_mut());
    backup::write(location, &copy, out)?;
    Ok(())
}

fn backup_summary(verified: &Backup, path: &Path) -> String {
    format!(
        "Wrote and verified {} (revision {}, {}).\n\
         Warning: it contains the unencrypted PRIVATE KEY of the CA. Anyone who can read it can act as any node or admin.\n\
         Store it on another machine. Artifacts are not included. To restore it, run: quorate coordinator restore FILE",
        clean_path(path),
        verified.records.revision().0,
        count(verified.records.len(), "record", "records"),
    )
}

pub async fn restore(streams: &Streams, args: &RestoreArgs) -> Outcome<Exit> {
    let wanted = Wanted {
        id: args.backup.clone(),
        ..Wanted::default()
    };
    let chosen = restore_points::choose(streams, &args.source, wanted).await?;
    let source = chosen.map(|(source, _)| source);
    let backup = match source.clone() {
        Some(source) => {
            backup::blocking(move || backup::read(source.contents()?.coordinator.as_slice()))
                .await?
        }
        None => backup::check(args.file.as_deref().unwrap_or(Path::new("")))?,
    };
    let options = RestoreOptions {
        backup,
        state_dir: &args.setup.state_dir,
        config_dir: &args.setup.config_dir,
        advertise: &args.advertise,
        force: args.force,
    };
    options.validate()?;
    if let Some(source) = &source {
        fetch_artifacts(streams, source, options.state_dir)
            .await
            .map_err(suggest_root)?;
    }
    let report = backup::restore(options).await.map_err(suggest_root)?;
    streams.note(restore_summary(&report));
    if source.is_some() {
        streams.note("  If a cluster's machines are lost too:        enroll new ones, then run: quorate cluster restore NAME");
    }
    start(streams, &args.setup)?;
    Ok(Exit::Ok)
}

/// An artifact that cannot be read does not stop the restore, whose summary counts it as missing.
async fn fetch_artifacts(
    streams: &Streams,
    source: &Arc<Source>,
    state_dir: &Path,
) -> Result<(), Problem> {
    make_state_folder(state_dir)?;
    let all = &source.point.artifacts;
    let bar = progress::percent(
        streams,
        &format!("downloading {}", count(all.len(), "artifact", "artifacts")),
    );
    for (done, sha256) in all.keys().cloned().enumerate() {
        let source = Arc::clone(source);
        let state_dir = state_dir.to_owned();
        if let Err(problem) =
            backup::blocking(move || source.fetch_artifact(&sha256, &state_dir)).await
        {
            bar.suspend(|| streams.alert(&format!("warning: {}", one_line(&problem.to_string()))));
        }
        bar.set_position((100 * (done + 1) / all.len()) as u64);
    }
    Ok(())
}

fn restore_summary(report: &RestoreReport) -> String {
    let init = &report.init;
    let stale = &report.invalidated;
    let addresses = report.addresses.join(", ");
    let mut lines = vec![
        "Coordinator restored.".to_owned(),
        format!(
            "  Backup:         {}, from {}",
            units::rfc3339(report.made_unix_ms),
            clean(&report.host)
        ),
        format!("  Addresses:      {}", clean(&addresses)),
        format!("  Configuration:  {}", init.config.display()),
        format!("  Context:        {}", init.context.display()),
        format!("  CA pin:         {}", init.pin),
        format!("  Clusters:       {}", list(&stale.clusters)),
    ];
    if let Some(owner) = &init.owner {
        lines.push(format!(
            "  State:          {} (owned by {owner})",
            init.state_dir.display()
        ));
    }
    for path in &report.moved {
        lines.push(format!("  Moved aside:    {}", path.display()));
    }
    lines.push(MISSING_CHANGES.to_owned());
    if stale.tokens > 0 {
        lines.push(format!(
            "  {} no longer valid",
            count(stale.tokens, "open join token is", "open join tokens are")
        ));
    }
    if stale.operations > 0 {
        lines.push(format!(
            "  {} abandoned; run the commands again if needed",
            count(stale.operations, "operation was", "operations were")
        ));
    }
    if !stale.stopped.is_empty() {
        lines.push(format!(
            "  these clusters were stopped and will start unless you run `quorate cluster stop NAME` again: {}",
            list(&stale.stopped)
        ));
    }
    if !stale.missing.is_empty() {
        lines.push(format!(
            "  {} missing; upload with: quorate artifacts add",
            count(stale.missing.len(), "artifact is", "artifacts are")
        ));
    }
    lines.push(format!(
        "Next steps:\n\
         \x20 Stop the old coordinator, if it still runs:  systemctl disable --now quorate-coordinator\n\
         \x20 On nodes that know none of these addresses:  quorate-agent coordinator {}\n\
         \x20 Check that the nodes connect:                quorate node list",
        clean(&report.addresses.join(" "))
    ));
    lines.join("\n")
}

fn list(names: &[String]) -> String {
    match names {
        [] => "none".to_owned(),
        names => clean(&names.join(", ")).into_owned(),
    }
}
