//! `quorate support-bundle`.

use super::{Session, download};
use crate::args::SupportBundleArgs;
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::files::PrivateFile;
use flate2::read::GzDecoder;
use quorate_proto::v1::SupportBundleRequest;
use quorate_system::clock;
use quorate_system::files::problem;
use quorate_text::units::bytes;
use quorate_text::{clean_lines, clean_path};
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

/// Longer than the coordinator waits for the checks and the nodes.
const TIMEOUT: Duration = Duration::from_secs(360);

pub async fn run(session: &Session<'_>, args: SupportBundleArgs) -> Outcome<Exit> {
    let path = args.file.unwrap_or_else(|| {
        format!("support-bundle-{}.tar.gz", clock::compact(clock::unix_ms())).into()
    });
    let mut file = PrivateFile::create(&path, args.force)?;
    let api = &session.open().await?;
    session.streams.note("Gathering from the nodes...");
    let request = SupportBundleRequest {
        cluster: args.cluster.name().unwrap_or_default(),
        nodes: args.nodes,
    };
    let chunks = api.within(TIMEOUT, Client::support_bundle, request).await?;
    let mut size = 0;
    download(chunks, &mut file, |data| size += data.len() as u64).await?;
    file.commit()?;
    let summary = summary(&path).map_err(|error| problem("read", &path, &error))?;
    session.streams.print(&clean_lines(summary.lines()))?;
    session.streams.note(format!(
        "\nWrote {} ({}). Secrets are redacted, but names and addresses are not, so review it before you share it.",
        clean_path(&path),
        bytes(size)
    ));
    Ok(Exit::Ok)
}

fn summary(path: &Path) -> io::Result<String> {
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(path)?));
    io::read_to_string(
        archive
            .entries()?
            .next()
            .ok_or(io::ErrorKind::UnexpectedEof)??,
    )
}
