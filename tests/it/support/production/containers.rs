//! The containers that run on a machine, found without asking containerd, the kubelet or an API server.

use anyhow::Result;
use quorate_tests::lab::Host;
use std::collections::BTreeMap;

/// The kubelet names these links `POD_NAMESPACE_CONTAINER-ID.log`. A zombie has no `exe`.
const LIST: &str = r#"for link in /var/log/containers/*.log; do
    name=${link##*/}; name=${name%.log}; pid=
    read -r pid <"/run/containerd/io.containerd.runtime.v2.task/k8s.io/${name##*-}/init.pid"
    [ ! -e "/proc/$pid/exe" ] || echo "$name"
done"#;

/// Each container's `NODE/NAMESPACE/POD/CONTAINER`, by its ID.
pub fn running(host: &Host) -> Result<BTreeMap<String, String>> {
    if !host.running() {
        return Ok(BTreeMap::new());
    }
    let parse = |line: &str| {
        let (name, id) = line.rsplit_once('-')?;
        let (pod, rest) = name.split_once('_')?;
        let (namespace, container) = rest.split_once('_')?;
        Some((
            id.to_owned(),
            format!("{host}/{namespace}/{pod}/{container}"),
        ))
    };
    Ok(host
        .ok(["sh", "-c", LIST])?
        .lines()
        .filter_map(parse)
        .collect())
}
