//! The administrator's files that the control plane's flags name, such as an encryption configuration or an audit policy. They travel with
//! the CAs: into a backup, and to each control plane that joins without them.

use super::layout::{KUBECONFIGS, STATIC_PODS, SUPER_ADMIN};
use super::{etcd_manifest, pki};
use crate::context::{Context, malformed};
use crate::host::files;
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use crate::state::restored_keys;
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::kubeadm::encryption;
use quorate_proto::v1::{Code, FlagFile, FlagFileKind, Problem};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, VecDeque};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

/// The files travel in one message.
const MAX_TOTAL_BYTES: u64 = 2 * 1024 * 1024;
const MAX_FILES: usize = 200;
/// These flags name what a component writes.
const OUTPUTS: [&str; 3] = ["audit-log-path", "log-file", "log-outputs"];
const OF_QUORATE: [&str; 3] = [
    "/etc/kubernetes/pki/quorate-",
    "/etc/quorate/",
    "/var/lib/quorate",
];

/// Also follows the paths inside the files, as from an admission configuration to a webhook's kubeconfig and on to its key.
pub fn collect(paths: &Paths) -> Result<Vec<FlagFile>, Problem> {
    let mut found = Vec::<FlagFile>::new();
    let mut room = MAX_TOTAL_BYTES;
    for name in STATIC_PODS {
        // A broken manifest of the scheduler must stop neither a backup nor a join.
        let Ok(pod) = static_pod(paths, name) else {
            continue;
        };
        let mut queue = named(&pod);
        while let Some((flag, inside)) = queue.pop_front().filter(|_| found.len() < MAX_FILES) {
            let Some(path) = etcd_manifest::host_path(&pod, &inside) else {
                continue;
            };
            if is_generated(paths, &path) || found.iter().any(|file| file.path == path) {
                continue;
            }
            let mut content = Vec::new();
            let meta = paths.at(&path).metadata().ok();
            let kind = match &meta {
                None if flag != encryption::FLAG => continue,
                Some(meta) if meta.is_dir() && !flag.is_empty() => continue,
                Some(meta) if meta.is_dir() => FlagFileKind::Directory,
                Some(meta) if meta.is_file() && OUTPUTS.contains(&flag.as_str()) => {
                    FlagFileKind::Empty
                }
                Some(meta) if meta.is_file() && meta.len() <= room => {
                    room -= meta.len();
                    content = files::read(&paths.at(&path))?;
                    FlagFileKind::Copied
                }
                Some(_) | None => FlagFileKind::Omitted,
            };
            // The only path in an encryption configuration is the socket of a KMS.
            if flag != encryption::FLAG {
                let folder = inside.parent().unwrap_or(&inside);
                let text = std::str::from_utf8(&content).unwrap_or_default();
                let lines = text.lines().filter(|line| line.contains([':', '=']));
                queue.extend(
                    lines
                        .flat_map(words)
                        .map(|word| (flag.clone(), resolved(folder, word))),
                );
            }
            found.push(FlagFile {
                path,
                flag,
                kind: kind.into(),
                mode: meta.map_or(0, |meta| meta.mode() & 0o777),
                content,
            });
        }
    }
    Ok(found)
}

pub fn static_pod(paths: &Paths, name: &str) -> Result<Pod, Problem> {
    let file = paths.manifests().join(name);
    let pod = etcd_manifest::read(&files::read_text(&file)?);
    pod.map_err(|_| {
        Problem::new(Code::Manifest, "the static pod's manifest is no valid Pod")
            .at(paths.on_host(&file))
            .next("correct the file")
    })
}

/// The paths in the container, each with its flag. The encryption configuration is the first, so that it has room. The volumes that must
/// exist before the pod starts are the last, and have no flag.
fn named(pod: &Pod) -> VecDeque<(String, PathBuf)> {
    let mut found = VecDeque::new();
    let mut flag = "";
    let Some(container) = pod.first_container() else {
        return found;
    };
    for argument in items(&container.command)
        .iter()
        .chain(items(&container.args))
        .skip(1)
    {
        let mut value = argument.as_str();
        if let Some(rest) = value.strip_prefix("--") {
            (flag, value) = rest.split_once('=').unwrap_or((rest, ""));
        }
        let entry = |path: &str| (flag.to_owned(), resolved(Path::new("/"), path));
        match flag == encryption::FLAG {
            true => found.push_front(entry(value)),
            false => found.extend(words(value).chain([value]).map(entry)),
        }
    }
    let required = items(&container.volume_mounts).iter().filter(|mount| {
        let volume = pod
            .volumes()
            .iter()
            .find(|volume| volume.name == mount.name);
        let source = volume.and_then(|volume| volume.host_path.as_ref());
        source.is_some_and(|source| !text(&source.type_).ends_with("OrCreate"))
    });
    found.extend(required.map(|mount| (String::new(), PathBuf::from(&mount.mount_path))));
    found
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| letter.is_whitespace() || "\"',:=[]{}".contains(letter))
        .filter(|word| !word.is_empty())
}

/// The path without `..`, which could otherwise lead out of a volume.
fn resolved(folder: &Path, path: &str) -> PathBuf {
    let mut whole = PathBuf::new();
    for part in folder.join(path).components() {
        if part == Component::ParentDir {
            whole.pop();
        } else {
            whole.push(part);
        }
    }
    whole
}

/// Whether kubeadm or quorate makes the file for each node.
fn is_generated(paths: &Paths, path: &str) -> bool {
    let file = paths.at(path);
    OF_QUORATE.iter().any(|start| path.starts_with(start))
        || pki::file_names().any(|name| paths.pki().join(name) == file)
        || KUBECONFIGS
            .iter()
            .chain([&SUPER_ADMIN])
            .any(|name| paths.kubernetes(name) == file)
}

/// Writes the files of the backup, if the cluster is restored from one.
pub fn restore(context: &Context) -> Result<(), Problem> {
    match context.restored_snapshot() {
        Some(_) => write(context, &restored_keys::load(&context.paths)?.flag_files),
        None => Ok(()),
    }
}

/// Writes the files that this node lacks.
pub fn write(context: &Context, all: &[FlagFile]) -> Result<(), Problem> {
    let paths = &context.paths;
    let mut written = written(paths)?;
    for file in all.iter().filter(|file| !is_generated(paths, &file.path)) {
        if resolved(Path::new("/"), &file.path).as_os_str() != file.path.as_str() {
            return Err(malformed(format!(
                "{:?} is not a plain absolute path",
                file.path
            )));
        }
        let target = paths.at(&file.path);
        let mode = file.mode & 0o777;
        if target.symlink_metadata().is_ok() {
            ensure_same_key(context, file, &target)?;
            continue;
        }
        match file.kind() {
            FlagFileKind::Copied | FlagFileKind::Empty => {
                written.insert(file.path.clone(), digest(&file.content));
                files::write_json(&record(paths), &written)?;
                // Other programs may have to pass through a directory such as /etc/kubernetes.
                files::make_folder(target.parent().unwrap_or(&target), 0o755)?;
                files::write_atomic(&target, &file.content, mode)?;
                context.say(format!("copied {} from another control plane; replace it if it must differ between nodes", file.path));
            }
            FlagFileKind::Directory => files::make_folder(&target, mode)?,
            FlagFileKind::Omitted => {}
        }
    }
    Ok(())
}

fn ensure_same_key(context: &Context, file: &FlagFile, present: &Path) -> Result<(), Problem> {
    if file.flag != encryption::FLAG {
        return Ok(());
    }
    let own = encryption::keys(&files::read(present)?).unwrap_or_default();
    let wanted = encryption::keys(&file.content).unwrap_or_default();
    for key in wanted.iter().skip(1).filter(|key| !own.contains(key)) {
        context.warn(format!(
            "{} lacks the cluster's key {:?}, which older Secrets may need",
            file.path, key.name
        ));
    }
    match wanted.first().filter(|key| !own.contains(key)) {
        None => Ok(()),
        Some(key) => Err(Problem::new(
            Code::RefusedJoin,
            "this node could not read the cluster's Secrets",
        )
        .at(&file.path)
        .because(format!(
            "its own file lacks the cluster's {} key {:?}",
            key.provider, key.name
        ))
        .next("move the file away, and run the command again; the node then gets the cluster's")),
    }
}

/// Removes what [`write`] has written, unless it has changed since.
pub fn remove(paths: &Paths) -> Result<(), Problem> {
    for (path, sha256) in written(paths)? {
        if files::read_optional(&paths.at(&path))?.is_some_and(|content| digest(&content) == sha256)
        {
            files::remove(&paths.at(&path))?;
        }
    }
    match record(paths).exists() {
        true => files::remove(&record(paths)),
        false => Ok(()),
    }
}

fn written(paths: &Paths) -> Result<BTreeMap<String, String>, Problem> {
    Ok(files::read_valid_json(&record(paths))?.unwrap_or_default())
}

fn digest(content: &[u8]) -> String {
    hex::encode(Sha256::digest(content))
}

fn record(paths: &Paths) -> PathBuf {
    paths.state().join("flag-files.json")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::{temp_context, write_private};

    const POD: &str = "{kind: Pod, spec: {containers: [{
        command: [kube-apiserver, --admission-control-config-file, /in/a/admission.yaml, --audit-log-path=/in/audit.log,
          --client-ca-file=/etc/kubernetes/pki/ca.crt, --other=/in/../unmounted, --encryption-provider-config=/enc.yaml],
        volumeMounts: [{name: a, mountPath: /in}, {name: b, mountPath: /enc.yaml}, {name: c, mountPath: /etc/kubernetes/pki}]}],
        volumes: [{name: a, hostPath: {path: /srv, type: Directory}}, {name: b, hostPath: {path: /etc/key, type: File}},
          {name: c, hostPath: {path: /etc/kubernetes/pki, type: DirectoryOrCreate}}]}}";
    const KEY: &str = "resources: [{providers: [{aescbc: {keys: [{name: a, secret: right}]}}]}]";

    #[test]
    fn named_files_reach_another_node_and_replace_nothing() {
        let ((_first, from), (_second, to)) = (temp_context(), temp_context());
        for (path, text) in [
            ("/etc/kubernetes/manifests/kube-apiserver.yaml", POD),
            ("/etc/kubernetes/pki/ca.crt", "generated"),
            ("/etc/key", KEY),
            ("/srv/a/admission.yaml", "path: ../hook.conf"),
            ("/srv/hook.conf", "loop: /in/a/admission.yaml"),
            ("/srv/audit.log", "events"),
            ("/unmounted", "private"),
        ] {
            write_private(&from.paths, path, text);
        }
        let found = collect(&from.paths).unwrap();
        assert_eq!(
            Vec::from_iter(found.iter().map(|file| file.path.as_str())),
            [
                "/etc/key",
                "/srv/a/admission.yaml",
                "/srv/audit.log",
                "/srv",
                "/srv/hook.conf"
            ]
        );
        assert!(found[2].content.is_empty());

        let read = |path: &str| files::read_text(&to.paths.at(path)).unwrap_or_default();
        write_private(&to.paths, "/srv/hook.conf", "own");
        for _ in 0..2 {
            write(&to, &found).unwrap();
            assert_eq!(["/etc/key", "/srv/hook.conf"].map(read), [KEY, "own"]);
        }
        remove(&to.paths).unwrap();
        assert_eq!(["/etc/key", "/srv/hook.conf"].map(read), ["", "own"]);
        write_private(&to.paths, "/etc/key", &KEY.replace("right", "wrong"));
        assert_eq!(write(&to, &found).unwrap_err().code, "refused-join");
    }
}
