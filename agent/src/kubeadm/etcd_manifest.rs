//! Reads etcd's static pod manifest, and edits it to force a single-member cluster or to add a volume. Everything else in it is kept,
//! including manual edits.

use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::v1::{Code, MemberAddress, Problem};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

pub const MANIFEST: &str = "etcd.yaml";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartMode {
    /// Every start forces a new single-member cluster from the data.
    Forced,
    /// The member starts normally from its existing data.
    Normal,
}

const FORCE: &str = "--force-new-cluster=true";
/// The flags that determine the initial membership.
const MEMBERSHIP_FLAGS: [&str; 3] = [
    "--initial-cluster=",
    "--initial-cluster-state=",
    "--force-new-cluster",
];

/// The name and peer URL of the manifest's member.
pub fn local_member(manifest: &str) -> Result<MemberAddress, Problem> {
    let pod = read(manifest)?;
    let own = value(&pod, "--name=").zip(value(&pod, "--initial-advertise-peer-urls="));
    let (name, peer_url) =
        own.ok_or_else(|| malformed("--name or --initial-advertise-peer-urls is not set"))?;
    Ok(MemberAddress { name, peer_url })
}

/// The member's data directory.
pub fn data_dir(manifest: &str) -> Result<String, Problem> {
    let data = value(&read(manifest)?, "--data-dir=");
    data.ok_or_else(|| malformed("--data-dir is not set"))
}

/// The host path of `--wal-dir`. `None` if the flag is not set, or if the directory is not on a hostPath volume and so is ephemeral.
pub fn wal_dir(manifest: &str) -> Option<String> {
    let pod = read(manifest).ok()?;
    host_path(&pod, Path::new(&value(&pod, "--wal-dir=")?))
}

/// Where a path of the pod's first container is on the host, if a volume has it.
pub fn host_path(pod: &Pod, inside: &Path) -> Option<String> {
    let mounts = items(&pod.first_container()?.volume_mounts).iter();
    let holding = mounts.filter_map(|mount| {
        let rest = inside.strip_prefix(&mount.mount_path);
        Some((mount, rest.ok()?))
    });
    let (mount, rest) = holding.min_by_key(|(_, rest)| rest.components().count())?;
    let volume = pod.volumes().iter().find(|it| it.name == mount.name)?;
    let folder = Path::new(&volume.host_path.as_ref()?.path).join(text(&mount.sub_path));
    Some(
        PathBuf::from_iter(folder.join(rest).components())
            .display()
            .to_string(),
    )
}

/// Rewrites the manifest for a single-member cluster.
pub fn with_start_mode(manifest: &str, start: StartMode) -> Result<String, Problem> {
    let own = local_member(manifest)?;
    let mut pod = parse(&with_members(manifest, &[own])?)?;
    if start == StartMode::Forced {
        arguments_mut(&mut pod)?.push(json!(FORCE));
    }
    to_yaml(&pod)
}

/// Rewrites the manifest for an existing cluster of these members.
pub fn with_members(manifest: &str, members: &[MemberAddress]) -> Result<String, Problem> {
    let mut pod = parse(manifest)?;
    let command = arguments_mut(&mut pod)?;
    command.retain(|it| {
        let text = it.as_str().unwrap_or_default();
        !MEMBERSHIP_FLAGS
            .iter()
            .any(|prefix| text.starts_with(prefix))
    });
    let members = MemberAddress::initial_cluster(members);
    command.push(json!(format!("--initial-cluster={members}")));
    command.push(json!("--initial-cluster-state=existing"));
    to_yaml(&pod)
}

/// Adds a volume and mounts it in the first container. Returns `None` if a volume with that name exists.
pub fn with_volume(
    manifest: &str,
    volume: &Value,
    mount: &Value,
) -> Result<Option<String>, Problem> {
    let mut pod = parse(manifest)?;
    let volumes = crate::yaml::list(&pod["spec"]["volumes"]);
    let volumes = volumes.map_err(|reason| malformed(&format!("spec.volumes {reason}")))?;
    if volumes.iter().any(|it| it["name"] == volume["name"]) {
        return Ok(None);
    }
    let container = pod.pointer_mut("/spec/containers/0");
    let container = container.filter(|it| it.is_object());
    let container = container.ok_or_else(|| malformed("it has no container"))?;
    add(&mut container["volumeMounts"], mount);
    add(&mut pod["spec"]["volumes"], volume);
    to_yaml(&pod).map(Some)
}

fn add(list: &mut Value, item: &Value) {
    match list.as_array_mut() {
        Some(list) => list.push(item.clone()),
        None => *list = json!([item]),
    }
}

pub fn to_yaml(pod: &Value) -> Result<String, Problem> {
    crate::yaml::to_yaml(pod).map_err(|reason| malformed(&reason))
}

pub fn is_forced(manifest: &str) -> bool {
    manifest.contains("--force-new-cluster")
}

/// The etcd image, which also contains etcd's tools.
pub fn image(manifest: &str) -> Result<String, Problem> {
    let image = read(manifest)?.image().map(str::to_owned);
    image.ok_or_else(|| malformed("its first container has no image"))
}

/// Reads the manifest of any static pod.
pub fn read(manifest: &str) -> Result<Pod, Problem> {
    serde_json::from_value(parse(manifest)?).map_err(|_| malformed("a field has the wrong type"))
}

/// Like [`read`], for a manifest that is edited.
pub fn parse(manifest: &str) -> Result<Value, Problem> {
    let pod: Value = quorate_proto::yaml::from_str(manifest)
        .map_err(|error| malformed(&crate::yaml::yaml_error(&error)))?;
    match pod["kind"] == "Pod" {
        true => Ok(pod),
        false => Err(malformed("it is not a Pod")),
    }
}

/// The value of a static pod's flag. `option` ends with `=`.
pub fn value(pod: &Pod, option: &str) -> Option<String> {
    pod.flag(option).next().map(str::to_owned)
}

pub fn arguments_mut(pod: &mut Value) -> Result<&mut Vec<Value>, Problem> {
    let command = pod
        .pointer_mut("/spec/containers/0/command")
        .and_then(Value::as_array_mut);
    command.ok_or_else(|| malformed("its first container has no command"))
}

fn malformed(reason: &str) -> Problem {
    Problem::new(
        Code::Manifest,
        format!("cannot read etcd's static pod manifest: {reason}"),
    )
    .at(MANIFEST)
    .because("the manifest was edited by hand, or defines a different pod")
    .next("man quorate-recovery")
}

#[cfg(test)]
pub const SAMPLE: &str = "apiVersion: v1
kind: Pod
metadata:
  name: etcd
  namespace: kube-system
spec:
  containers:
  - command:
    - etcd
    - --data-dir=/var/lib/etcd
    - --initial-advertise-peer-urls=https://10.77.0.12:2380
    - --initial-cluster=n1=https://10.77.0.11:2380,n2=https://10.77.0.12:2380
    - --initial-cluster-state=existing
    - --listen-metrics-urls=http://127.0.0.1:2381
    - --name=n2
    image: registry.k8s.io/etcd:3.5.24-0
    resources:
      requests:
        cpu: 100m
";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_membership_flags_change() {
        let own = local_member(SAMPLE).unwrap();
        assert_eq!(
            (own.name.as_str(), own.peer_url.as_str()),
            ("n2", "https://10.77.0.12:2380")
        );
        let forced = with_start_mode(SAMPLE, StartMode::Forced).unwrap();
        let settled = with_start_mode(&forced, StartMode::Normal).unwrap();
        assert_eq!(with_start_mode(&forced, StartMode::Forced).unwrap(), forced);
        assert!(is_forced(&forced) && !is_forced(&settled));
        assert_eq!(local_member(&settled).unwrap(), own);
        assert_eq!(image(&settled).unwrap(), "registry.k8s.io/etcd:3.5.24-0");
        assert_eq!(data_dir(&settled).unwrap(), "/var/lib/etcd");
        let mut was = parse(SAMPLE).unwrap();
        let now = parse(&settled).unwrap();
        let arguments = arguments_mut(&mut was).unwrap();
        // The order of the arguments does not matter.
        arguments.retain(|it| !it.as_str().unwrap().starts_with("--initial-cluster"));
        arguments.push(json!("--initial-cluster=n2=https://10.77.0.12:2380"));
        arguments.push(json!("--initial-cluster-state=existing"));
        assert_eq!(was, now);
    }

    #[test]
    fn a_manifest_that_is_not_etcds_is_rejected() {
        for text in [
            "a: [",
            "kind: List",
            "kind: Pod",
            "kind: Pod\nspec: {containers: [{command: [etcd]}]}",
        ] {
            assert_eq!(
                with_start_mode(text, StartMode::Forced).unwrap_err().code,
                "manifest",
                "{text}"
            );
        }
    }
}
