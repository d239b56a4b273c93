//! Changes files in the archive of a chart and in those of its subcharts.

use crate::bundle;
use data_encoding::BASE64;
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use quorate_proto::v1::Chart;
use quorate_text::input;
use std::io::{self, Read};

type Change<'a> = &'a mut dyn FnMut(&str) -> String;

/// `is_chosen` gets each file's path, and `change` the text of each chosen file.
pub fn chart(chart: &mut Chart, is_chosen: fn(&str) -> bool, change: Change<'_>) -> io::Result<()> {
    let old = BASE64
        .decode(chart.archive.as_bytes())
        .map_err(io::Error::other)?;
    chart.archive = BASE64.encode(&archive(&old, is_chosen, change)?);
    Ok(())
}

fn archive(old: &[u8], is_chosen: fn(&str) -> bool, change: Change<'_>) -> io::Result<Vec<u8>> {
    let mut packed = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for entry in tar::Archive::new(GzDecoder::new(old)).entries()? {
        let mut entry = entry?;
        let mut content = Vec::new();
        entry.read_to_end(&mut content)?;
        let path = entry.path()?.display().to_string();
        if is_chosen(&path) {
            content = change(&input::decode_lossy(&content)).into_bytes();
        } else if path.ends_with(".tgz") && path.rsplit('/').nth(1) == Some("charts") {
            content = archive(&content, is_chosen, change)?;
        }
        if entry.header().entry_type().is_file() {
            bundle::append(&mut packed, &path, content.len() as u64, &content[..])?;
        }
    }
    packed.into_inner()?.finish()
}
