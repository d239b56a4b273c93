//! Reads the kubelet's thresholds of eviction from a cluster's documents.

use super::documents;

/// The share of the disk that has to stay free, or the kubelet evicts pods. A threshold in bytes counts as the default.
pub fn disk_percent(config: &[String]) -> u64 {
    let all = documents::parse(config).unwrap_or_default();
    let percent = |signal: &str| {
        let text = all
            .iter()
            .rev()
            .find_map(|(_, document)| document["evictionHard"][signal].as_str())?;
        text.strip_suffix('%')?.parse::<f64>().ok()
    };
    percent("nodefs.available")
        .unwrap_or(10.0)
        .max(percent("imagefs.available").unwrap_or(15.0))
        .min(100.0) as u64
}
