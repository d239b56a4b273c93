//! Reads a chart's packed files without Helm.

use super::revisions::MAX_UNPACKED_BYTES;
use crate::context::malformed;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use flate2::read::GzDecoder;
use quorate_proto::v1::{ApplyManifests, Chart, Problem};
use serde::Deserialize;
use std::io::Read;

#[derive(Deserialize)]
struct ChartFile {
    name: String,
}

pub fn decode(chart: &Chart) -> Result<Vec<u8>, Problem> {
    let decoded = BASE64_STANDARD.decode(&chart.archive);
    decoded.map_err(|_| malformed("the chart is not in base64"))
}

/// The chart's own name, or that of its release if the order has another release of the chart.
pub fn title(action: &ApplyManifests, release: &str, chart: &Chart) -> String {
    let others = action
        .manifests
        .iter()
        .filter(|addon| addon.name != release);
    let mut others = others.flat_map(|addon| &addon.chart).filter_map(own_name);
    own_name(chart)
        .filter(|name| name == release || others.all(|other| other != *name))
        .unwrap_or_else(|| release.to_owned())
}

/// `None` if the archive cannot be read, which Helm then reports.
fn own_name(chart: &Chart) -> Option<String> {
    let packed = decode(chart).ok()?;
    let unpacked = GzDecoder::new(&packed[..]).take(MAX_UNPACKED_BYTES as u64);
    let mut archive = tar::Archive::new(unpacked);
    let mut entries = archive.entries().ok()?.map_while(Result::ok);
    let metadata = entries.find(|entry| {
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let in_chart = path.trim_start_matches("./").split_once('/');
        in_chart.is_some_and(|(_, file)| file == "Chart.yaml")
    })?;
    let metadata: ChartFile =
        quorate_proto::yaml::from_str(&std::io::read_to_string(metadata).ok()?).ok()?;
    Some(metadata.name)
}
