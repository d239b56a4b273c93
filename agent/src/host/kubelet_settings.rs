//! Reads the kubelet's configuration.

use super::files;
use crate::json::{StringMap, from_yaml, lenient_structs};
use crate::paths::Paths;

lenient_structs! {
    struct KubeletSettings {
        cluster_domain: String,
        eviction_hard: Option<StringMap>,
        eviction_soft: StringMap,
        merge_default_eviction_settings: bool,
        #[serde(rename = "imageGCHighThresholdPercent")]
        image_gc_high_threshold_percent: Option<u64>,
        pod_logs_dir: String,
        resolv_conf: Option<String>,
        #[serde(rename = "clusterDNS")]
        cluster_dns: Vec<String>,
        #[serde(rename = "cgroupsPerQOS")]
        cgroups_per_qos: Option<bool>,
        #[serde(rename = "serverTLSBootstrap")]
        server_tls_bootstrap: bool,
    }
}

/// A file that is missing or invalid sets nothing.
pub fn read(paths: &Paths) -> KubeletSettings {
    from_yaml(&files::text_or_empty(&paths.kubelet("config.yaml")))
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
        StringMap(
            pairs
                .map(|(signal, amount)| (signal.to_owned(), amount.to_owned()))
                .collect(),
        )
    };
    let file = read(paths);
    let collection = flag("--image-gc-high-threshold=").and_then(|it| it.parse().ok());
    KubeletSettings {
        eviction_hard: flag("--eviction-hard=")
            .map(thresholds)
            .or(file.eviction_hard),
        eviction_soft: flag("--eviction-soft=").map_or(file.eviction_soft, thresholds),
        image_gc_high_threshold_percent: collection.or(file.image_gc_high_threshold_percent),
        ..file
    }
}
