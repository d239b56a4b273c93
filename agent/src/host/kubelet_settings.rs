//! Reads the kubelet's configuration.

use super::files;
use crate::paths::Paths;
use crate::yaml::parse_yaml;
use serde::Deserialize;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct KubeletSettings {
    pub cluster_domain: String,
    pub eviction_hard: Option<BTreeMap<String, String>>,
    pub eviction_soft: Option<BTreeMap<String, String>>,
    pub merge_default_eviction_settings: bool,
    #[serde(rename = "imageGCHighThresholdPercent")]
    pub image_gc_high_threshold_percent: Option<u64>,
    pub pod_logs_dir: String,
    pub resolv_conf: Option<String>,
    #[serde(rename = "clusterDNS")]
    pub cluster_dns: Option<Vec<String>>,
    #[serde(rename = "cgroupsPerQOS")]
    pub cgroups_per_qos: Option<bool>,
    #[serde(rename = "serverTLSBootstrap")]
    pub server_tls_bootstrap: bool,
}

/// A file that is missing or invalid sets nothing. The kubelet does not start with such a file.
pub fn read(paths: &Paths) -> KubeletSettings {
    parse_yaml(&files::text_or_empty(&paths.kubelet("config.yaml"))).unwrap_or_default()
}

/// Like [`read`], with the thresholds for disks that kubeadm passes as flags. A flag replaces its whole field.
pub fn with_disk_flags(paths: &Paths) -> KubeletSettings {
    let flags = files::text_or_empty(&paths.kubelet("kubeadm-flags.env"));
    let flag = |prefix: &str| {
        flags
            .rsplit([' ', '"'])
            .find_map(|it| it.strip_prefix(prefix))
    };
    let thresholds = |list: &str| {
        let pairs = list.split(',').filter_map(|it| it.split_once('<'));
        BTreeMap::from_iter(pairs.map(|(signal, amount)| (signal.to_owned(), amount.to_owned())))
    };
    let file = read(paths);
    let collection = flag("--image-gc-high-threshold=").and_then(|it| it.parse().ok());
    KubeletSettings {
        eviction_hard: flag("--eviction-hard=")
            .map(thresholds)
            .or(file.eviction_hard),
        eviction_soft: flag("--eviction-soft=")
            .map(thresholds)
            .or(file.eviction_soft),
        image_gc_high_threshold_percent: collection.or(file.image_gc_high_threshold_percent),
        ..file
    }
}
