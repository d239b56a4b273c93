//! `quorate installer`.

mod build;
mod checks;
mod cluster_file;
mod firewall;
mod image_ids;
mod inputs;
mod later_revision;
mod lost_release;
pub(super) mod machine;
mod previous;
mod probes;
mod public_cas;
mod recipe;
mod repack;
mod restore;
mod review;
mod run;
mod samples;
mod schemas;
mod size;

use super::Session;
use crate::args::{InstallerCommand, LicenceArgs};
use crate::attachments::MAX_FILE_BYTES;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::files;
use quorate_installer::{Licence, SigningKey};
use quorate_proto::v1::Problem;
use serde_json::Value;
use std::path::Path;
use zeroize::Zeroizing;

pub async fn run(session: &Session<'_>, command: InstallerCommand) -> Outcome<Exit> {
    let streams = session.streams;
    match command {
        InstallerCommand::Key { output } => {
            let pem = SigningKey::pem(&rand::random());
            write_new(&output, &pem)?;
            streams.note("Keep the file secret, and back it up: customers accept updates only with this key. Its public key is:");
            streams.print(&format!("{}\n", SigningKey::from_pem(&pem)?.public()))?;
        }
        InstallerCommand::Build(args) => build::run(streams, &args, &read_key(&args.key)?).await?,
        InstallerCommand::Licence(args) => {
            let text = licence(&args)?.sign(&read_key(&args.key)?);
            match &args.output {
                Some(path) => write_new(path, &text)?,
                None => streams.print(&text)?,
            }
        }
        InstallerCommand::Verify { file, vendor } => drop(run::verify(streams, &file, &vendor)?),
        InstallerCommand::Run(args) => return run::run(session, *args).await,
    }
    Ok(Exit::Ok)
}

fn write_new(path: &Path, text: &str) -> Result<(), Problem> {
    files::write_private(path, text.as_bytes(), false)
        .map_err(|problem| problem.next("choose another path"))
}

fn read_key(path: &Path) -> Result<SigningKey, Problem> {
    let pem = Zeroizing::new(files::read_mail(path, MAX_FILE_BYTES)?);
    SigningKey::from_pem(&pem).map_err(|problem| problem.at(path.display().to_string()))
}

fn licence(args: &LicenceArgs) -> Outcome<Licence> {
    let field = |text: &String| {
        let (name, text) = text.split_once('=').filter(|(name, _)| !name.is_empty())?;
        // A version such as 1.10 is no number.
        let is_exact = |value: &Value| {
            value
                .as_number()
                .is_none_or(|number| number.to_string() == text)
        };
        Some((
            name.to_owned(),
            text.parse().ok().filter(is_exact).unwrap_or(text.into()),
        ))
    };
    let fields: Option<_> = args.field.iter().map(field).collect();
    let epoch = jiff::civil::datetime(1970, 1, 1, 0, 0, 0, 0);
    Ok(Licence {
        application: args.application.clone(),
        customer: args.customer.clone(),
        expires_unix: args.expires.map_or(0, |day| {
            day.at(23, 59, 59, 0).duration_since(epoch).as_secs()
        }),
        fields: fields.ok_or_else(|| {
            Failure::usage(
                "a field needs a name and a value",
                "write it as: --field seats=5",
            )
        })?,
    })
}
