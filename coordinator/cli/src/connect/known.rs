//! Remembers the addresses of several coordinators in the user's cache, because a context names only one, which may be lost.

use crate::files::cache_folder;
use quorate_proto::token::parse_endpoint;
use quorate_proto::v1::ListCoordinatorsResponse;
use quorate_setup::context_file::ContextFile;
use quorate_system::files;
use sha2::{Digest, Sha256};
use std::path::PathBuf;

/// The context's address, and then the remembered ones.
pub fn addresses(context: &ContextFile) -> Vec<String> {
    let text = read(context);
    let others = text
        .lines()
        .filter(|it| *it != context.server && parse_endpoint(it).is_ok());
    [context.server.as_str()]
        .into_iter()
        .chain(others)
        .map(str::to_owned)
        .collect()
}

pub fn remember(context: &ContextFile, listed: &ListCoordinatorsResponse) {
    let is_only = |address: &String| {
        listed.coordinators.len() == 1 && (*address == context.server || read(context).is_empty())
    };
    let text = String::from_iter(
        listed
            .coordinators
            .iter()
            .filter(|it| !is_only(&it.address))
            .map(|it| format!("{}\n", it.address)),
    );
    write(context, &text);
}

/// Takes an address on each line. A command works without the cache, so errors are ignored.
pub fn write(context: &ContextFile, text: &str) {
    if let Some(file) = file(context).filter(|_| text != read(context)) {
        let _ = files::make_folder(&file.with_file_name(""), 0o700)
            .and_then(|()| files::write_atomic(&file, text.as_bytes(), 0o600));
    }
}

fn read(context: &ContextFile) -> String {
    file(context)
        .and_then(|it| files::read_text(&it).ok())
        .unwrap_or_default()
}

fn file(context: &ContextFile) -> Option<PathBuf> {
    let name = hex::encode(&Sha256::digest(&context.ca_pem)[..8]);
    Some(cache_folder()?.join(format!("coordinators-{name}")))
}
