//! Keeps an etcd member from starting after it has lost its data. With kubeadm's manifest, the bootstrap node would form a new, empty
//! cluster with the old IDs and CAs, and any other member would return without the writes that it has acknowledged.
//!
//! The etcd pod therefore mounts one more volume: a directory inside the data directory that is created only once. The kubelet does not
//! start the pod without it, whether the disk was replaced or is not mounted yet. `kubeadm upgrade` removes the volume. `quorate check`
//! reports that, and `quorate repair` restores it, which restarts etcd.
//!
//! The kubelet looks for the directory only when the pod starts, and not when its container restarts. So the bootstrap node also
//! gets [`EXISTING`] once it has data. The other members have that flag from their join.

use super::config::Config;
use super::{etcd_hash_check, etcd_manifest};
use crate::context::Context;
use crate::host::files;
use crate::paths::Paths;
use quorate_proto::releases::{self, Minor, parse_version};
use quorate_proto::v1::Problem;
use serde_json::{Value, json};
use std::path::Path;

/// With this flag, a member without data never forms a cluster.
const EXISTING: &str = "--initial-cluster-state=existing";
/// The subdirectory that holds all of etcd's data. etcd accepts an empty one.
const MEMBER: &str = "member";
const VOLUME: &str = "etcd-member";
/// A path in the container that etcd does not use.
const MOUNT_PATH: &str = "/var/lib/quorate/etcd-member";
/// kubeadm requires the file name to consist of the target and the patch type.
const PATCH: &str = "etcd+strategic.json";
const HASH_CHECK_PATCH: &str = "etcd+json.json";

/// Creates the directory, and returns a configuration with which kubeadm writes a manifest that requires it, and that has the hash check.
pub fn prepare(context: &Context, config: &Config) -> Result<Config, Problem> {
    // A non-root etcd could not write to the directory.
    if config.is_rootless() {
        return Ok(config.clone());
    }
    let data = context.paths.at(config.etcd_data());
    files::make_folder(&data, 0o700)?;
    files::make_folder(&data.join(MEMBER), 0o700)?;
    let patches = context.paths.runtime().join("kubeadm/patches");
    let text = patch(config.etcd_data()).to_string();
    files::write_atomic(&patches.join(PATCH), text.as_bytes(), 0o600)?;
    // Only the table of releases says which etcd kubeadm is about to choose. Its default patch releases all have the check.
    let minor =
        parse_version(config.version()).and_then(|it| releases::default_etcd(Minor::of(it)));
    let flag = minor.and_then(|it| etcd_hash_check::flag((it.0, it.1, 5)));
    match flag.filter(|_| !config.has_etcd_tag() && !etcd_hash_check::is_set(&config.for_init())) {
        Some(flag) => {
            let patch =
                json!([{"op": "add", "path": "/spec/containers/0/command/-", "value": flag}]);
            files::write_atomic(
                &patches.join(HASH_CHECK_PATCH),
                patch.to_string().as_bytes(),
                0o600,
            )?;
        }
        None => files::remove(&patches.join(HASH_CHECK_PATCH))?,
    }
    Ok(config.with_patches(&patches.display().to_string()))
}

/// Whether this manifest has the guard volume.
pub fn has_data_guard(manifest: &str) -> bool {
    matches!(kept(manifest), Ok(None))
}

/// Adds the guard volume to the manifest. Returns whether it was missing.
pub fn restore(paths: &Paths) -> Result<bool, Problem> {
    let file = paths.etcd_manifest();
    let Some(text) = kept(&files::read_text(&file)?)? else {
        return Ok(false);
    };
    files::write_like(&file, &file, without_bootstrap(&text)?.as_bytes())?;
    Ok(true)
}

/// Adds [`EXISTING`] to the manifest, which restarts a member that lacked it.
pub fn forbid_bootstrap(paths: &Paths) -> Result<(), Problem> {
    let file = paths.etcd_manifest();
    let text = without_bootstrap(&files::read_text(&file)?)?;
    files::write_if_changed(&file, text.as_bytes(), 0o600).map(drop)
}

/// Whether the manifest lacks [`EXISTING`].
pub fn can_bootstrap(manifest: &str) -> Result<bool, Problem> {
    let mut pod = etcd_manifest::parse(manifest)?;
    Ok(!etcd_manifest::arguments_mut(&mut pod)?.contains(&json!(EXISTING)))
}

/// The manifest with [`EXISTING`]. One that has it stays as it is.
pub fn without_bootstrap(manifest: &str) -> Result<String, Problem> {
    if !can_bootstrap(manifest)? {
        return Ok(manifest.to_owned());
    }
    let mut pod = etcd_manifest::parse(manifest)?;
    let arguments = etcd_manifest::arguments_mut(&mut pod)?;
    arguments.retain(|it| it != "--initial-cluster-state=new");
    arguments.push(json!(EXISTING));
    etcd_manifest::to_yaml(&pod)
}

/// The manifest with the guard volume added, or `None` if it already has the volume.
pub fn kept(manifest: &str) -> Result<Option<String>, Problem> {
    let data = etcd_manifest::data_dir(manifest)?;
    etcd_manifest::with_volume(manifest, &guard_volume(&data), &guard_mount())
}

fn patch(data: &str) -> Value {
    json!({"spec": {
        "containers": [{"name": "etcd", "volumeMounts": [guard_mount()]}],
        "volumes": [guard_volume(data)],
    }})
}

fn guard_volume(data: &str) -> Value {
    let folder = Path::new(data).join(MEMBER).display().to_string();
    json!({"name": VOLUME, "hostPath": {"path": folder, "type": "Directory"}})
}

fn guard_mount() -> Value {
    json!({"name": VOLUME, "mountPath": MOUNT_PATH, "readOnly": true})
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::kubeadm_config;
    use crate::testing::temp_root::{temp_context, temp_paths};

    #[test]
    fn a_volume_removed_by_an_upgrade_is_restored_once() {
        let (_root, paths) = temp_paths();
        let file = paths.etcd_manifest();
        assert!(restore(&paths).is_err(), "no control plane");
        files::write_atomic(&file, etcd_manifest::SAMPLE.as_bytes(), 0o600).unwrap();
        assert!(!has_data_guard(etcd_manifest::SAMPLE));
        assert!(restore(&paths).unwrap());
        let text = files::read_text(&file).unwrap();
        assert!(has_data_guard(&text));
        assert!(!restore(&paths).unwrap(), "once");
        let read = |text: &str| -> Value { quorate_proto::yaml::from_str(text).unwrap() };
        let mut expected = read(etcd_manifest::SAMPLE);
        let patch = patch("/var/lib/etcd");
        expected["spec"]["volumes"] = patch["spec"]["volumes"].clone();
        expected["spec"]["containers"][0]["volumeMounts"] =
            patch["spec"]["containers"][0]["volumeMounts"].clone();
        assert_eq!(read(&text), expected);
    }

    #[test]
    fn a_manifest_that_could_form_a_cluster_gets_the_flag_once() {
        let sample = etcd_manifest::SAMPLE;
        assert_eq!(without_bootstrap(sample).unwrap(), sample);
        for other in ["--initial-cluster-state=new", "--snapshot-count=1"] {
            let text = without_bootstrap(&sample.replace(EXISTING, other)).unwrap();
            assert_eq!(text.matches("--initial-cluster-state").count(), 1);
            assert!(text.contains(EXISTING), "{text}");
        }
    }

    /// Returns the patch or patch directory that kubeadm is given, and whether the member directory was created.
    fn kept(document: &str) -> (Value, bool) {
        let (root, context) = temp_context();
        let config = prepare(&context, &kubeadm_config(document)).unwrap();
        let documents: Vec<Value> = quorate_proto::yaml::from_multiple(&config.for_init()).unwrap();
        let folder = documents[0]["patches"]["directory"].clone();
        let patch = folder
            .as_str()
            .and_then(|folder| std::fs::read(Path::new(folder).join(PATCH)).ok());
        let given = match patch {
            Some(bytes) => serde_json::from_slice(&bytes).unwrap(),
            None => folder,
        };
        (given, root.path().join("srv/etcd/member").is_dir())
    }

    #[test]
    fn the_pod_requires_the_created_directory() {
        let (patch, there) = kept("ClusterConfiguration\netcd: {local: {dataDir: /srv/etcd}}");
        let spec = &patch["spec"];
        let volume = &spec["volumes"][0];
        let folder = json!({"path": "/srv/etcd/member", "type": "Directory"});
        assert_eq!((&volume["hostPath"], there), (&folder, true));
        let container = &spec["containers"][0];
        assert_eq!(container["name"], "etcd");
        assert_eq!(container["volumeMounts"][0]["name"], volume["name"]);
    }

    #[test]
    fn no_guard_is_added_with_user_patches_or_a_rootless_control_plane() {
        let rootless = "ClusterConfiguration\netcd: {local: {dataDir: /srv/etcd}}\n\
                        featureGates: {RootlessControlPlane: true}";
        assert_eq!(kept(rootless), (Value::Null, false));
        let patches = "InitConfiguration\npatches: {directory: /srv/patches}";
        assert_eq!(kept(patches), (json!("/srv/patches"), false));
    }
}
