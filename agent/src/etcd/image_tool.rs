//! Copies the tool that reads and restores snapshots out of etcd's image, because kubeadm does not install one.

use super::restore::{self, Restorer};
use crate::containerd;
use crate::host::files;
use crate::host::tool::Tool;
use crate::host::version::parse_version;
use crate::kubernetes::fields::PodExt;
use crate::paths::Paths;
use crate::yaml::parse_yaml;
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::v1::{Code, Problem};
use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Mounting is quick, because the image is already unpacked.
const MOUNT_TIMEOUT: Duration = Duration::from_secs(60);
/// etcdutl restores snapshots since etcd 3.5. etcdctl could do so before 3.6.
const PROGRAMS: [&str; 2] = ["etcdutl", "etcdctl"];
const SERVER: &str = "etcd";
const FOLDER: &str = "usr/local/bin";

/// Each purpose has its own directory, because several may run at once.
#[derive(Clone, Copy)]
pub enum Purpose {
    Recovery,
    RecoveryCheck,
    AddingSnapshot,
    /// This also needs etcd itself.
    Verification,
}

impl Purpose {
    fn folder(self, paths: &Paths) -> PathBuf {
        paths.own_programs().join(match self {
            Purpose::Recovery => "etcd-tool",
            Purpose::RecoveryCheck => "etcd-tool-check",
            Purpose::AddingSnapshot => "etcd-tool-add",
            Purpose::Verification => "etcd-tool-verify",
        })
    }
}

/// The copy is deleted on drop.
pub struct EtcdTool {
    pub restorer: Restorer,
    folder: PathBuf,
}

impl EtcdTool {
    /// Falls back to an etcdutl that the administrator has installed.
    pub async fn find(paths: &Paths, image: &str, purpose: Purpose) -> Result<Self, Problem> {
        let folder = purpose.folder(paths);
        let restorer = match from_image(image, &folder, purpose).await {
            Ok(restorer) => restorer,
            Err(problem) => {
                let _ = files::remove_tree(&folder);
                let installed = Restorer::find(&["etcdutl".into()]).await;
                installed.map_err(|_| {
                    Problem::new(Code::ToolMissing, "this node has no tool that can restore an etcd snapshot")
                        .at(image)
                        .because(problem.what)
                        .next("install the etcdutl that matches etcd's version as /usr/local/bin/etcdutl on this node, then run the command again")
                })?
            }
        };
        Ok(EtcdTool { restorer, folder })
    }

    /// The image's etcd if it was copied, or else the host's.
    pub fn server(&self) -> PathBuf {
        Some(self.folder.join(SERVER))
            .filter(|it| it.exists())
            .unwrap_or(SERVER.into())
    }
}

impl Drop for EtcdTool {
    fn drop(&mut self) {
        let _ = files::remove_tree(&self.folder);
    }
}

/// The image's tool on a control plane, and the host's on any other node.
pub async fn of_member(paths: &Paths, purpose: Purpose) -> Result<EtcdTool, Problem> {
    match image(paths) {
        Some(image) => EtcdTool::find(paths, &image, purpose).await,
        None => Ok(EtcdTool {
            restorer: Restorer::find(&restore::programs()).await?,
            folder: purpose.folder(paths),
        }),
    }
}

/// The image of etcd's static pod, whose manifest is in tmp while a recovery has stopped it.
fn image(paths: &Paths) -> Option<String> {
    ["manifests", "tmp"].into_iter().find_map(|folder| {
        let text =
            files::read_text(&paths.kubernetes_folder().join(folder).join("etcd.yaml")).ok()?;
        parse_yaml::<Pod>(&text).ok()?.image().map(str::to_owned)
    })
}

async fn from_image(image: &str, folder: &Path, purpose: Purpose) -> Result<Restorer, Problem> {
    let target = folder.join("image");
    let mount = target.display().to_string();
    let unmount = || ctr(&["images", "unmount", "--rm", &mount]).ok();
    // An earlier run may have been killed while the image was mounted.
    if target.exists() {
        let _ = unmount().await;
    }
    files::remove_tree(folder)?;
    files::make_folder(folder, 0o700)?;
    files::make_folder(&target, 0o700)?;
    ctr(&["images", "mount", image, &mount]).ok().await?;
    let found = first_that_restores(&target.join(FOLDER), folder).await;
    if matches!(purpose, Purpose::Verification) {
        // Without the copy, the host's etcd is used.
        let _ = std::fs::copy(target.join(FOLDER).join(SERVER), folder.join(SERVER));
    }
    unmount().await?;
    found
}

async fn first_that_restores(from: &Path, to: &Path) -> Result<Restorer, Problem> {
    for name in candidates(files::entries(from)?) {
        let source = from.join(&name);
        let program = to.join(&name);
        // An absolute link is resolved on the host, where it may lead nowhere.
        if !source.exists() {
            continue;
        }
        std::fs::copy(&source, &program).map_err(files::cannot("copy etcd's tool", &source))?;
        if let Ok(restorer) = Restorer::find(&[program]).await {
            return Ok(restorer);
        }
    }
    let what = "etcd's image has neither etcdutl nor an etcdctl that can restore";
    Err(Problem::new(Code::ToolMissing, what))
}

/// The image's own tools, then those of other versions that it bundles, newest first. The image of Kubernetes 1.34.0 and 1.34.1 has no
/// etcdutl, but an etcdctl-3.5.x. Tools before 3.5 cannot raise the revision, which Kubernetes needs.
fn candidates(names: Vec<String>) -> Vec<String> {
    let rank = |name: &str| {
        let (program, version) = match name.split_once('-') {
            Some((program, version)) => (program, parse_version(version)?),
            None => (name, (u32::MAX, 0, 0)),
        };
        let position = PROGRAMS.iter().position(|it| *it == program)?;
        (version >= (3, 5, 0)).then_some((Reverse(version), position))
    };
    let mut ranked: Vec<_> = names
        .into_iter()
        .filter_map(|name| Some((rank(&name)?, name)))
        .collect();
    ranked.sort();
    ranked.into_iter().map(|(_, name)| name).collect()
}

fn ctr(arguments: &[&str]) -> Tool<'static> {
    containerd::ctr(arguments).timeout(MOUNT_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fault_injection;
    use crate::host::tool::Output;
    use crate::testing::temp_root::temp_paths;

    /// The program that is chosen when the image contains the files in `image` and only those in `able` can restore.
    async fn chosen(image: &'static [&str], able: &'static [&str]) -> Result<String, Problem> {
        let (_root, paths) = temp_paths();
        let play = move |words: &[&str], _: &str| {
            let mut output = Output::default();
            match words {
                ["ctr", .., "mount", _, target] => {
                    for name in image {
                        files::testing::touch(&Path::new(target).join(FOLDER).join(name));
                    }
                }
                [program, ..] if able.iter().any(|it| Path::new(program).ends_with(it)) => {
                    output.stdout = "--data-dir".into();
                }
                _ => {}
            }
            Some(output)
        };
        fault_injection::begin(|_| false, play, None);
        let found = EtcdTool::find(&paths, "etcd:3.6.4-0", Purpose::Recovery).await;
        let asked = fault_injection::end().effects;
        found.map(drop)?;
        assert!(files::entries(&paths.own_programs()).unwrap().is_empty());
        let mut asked = asked
            .iter()
            .filter_map(|it| it.strip_suffix(" snapshot restore --help"));
        let last = asked.next_back().unwrap();
        Ok(last.replace(
            &paths.own_programs().join("etcd-tool").display().to_string(),
            "image",
        ))
    }

    #[tokio::test]
    async fn the_newest_tool_that_can_restore_is_chosen() {
        const BUNDLE: &[&str] = &[
            "etcd",
            "etcdctl",
            "etcdctl-3.4.18",
            "etcdctl-3.5.9",
            "etcdctl-3.5.21",
            "etcdctl-3.6.4",
        ];
        let both = chosen(&["etcdctl", "etcdutl"], &["etcdctl", "etcdutl"]).await;
        assert_eq!(both.unwrap(), "image/etcdutl");
        let older = chosen(
            BUNDLE,
            &["etcdctl-3.4.18", "etcdctl-3.5.9", "etcdctl-3.5.21"],
        )
        .await;
        assert_eq!(older.unwrap(), "image/etcdctl-3.5.21");
        assert_eq!(chosen(BUNDLE, &["etcdutl"]).await.unwrap(), "etcdutl");
        let none = chosen(BUNDLE, &["etcdctl-3.4.18"]).await.unwrap_err();
        assert!(none.next.contains("/usr/local/bin/etcdutl"), "{none}");
    }

    #[tokio::test]
    async fn a_control_plane_reads_a_snapshot_without_a_tool_on_the_host() {
        let (_root, paths) = temp_paths();
        let manifest = paths.kubernetes("manifests/etcd.yaml");
        files::write_atomic(&manifest, b"spec: {containers: [{image: etcd}]}", 0o600).unwrap();
        let play = |words: &[&str], _: &str| {
            let stdout = match words {
                ["ctr", .., "mount", "etcd", target] => {
                    files::testing::touch(&Path::new(target).join(FOLDER).join("etcdutl"));
                    ""
                }
                ["etcdutl" | "etcdctl", ..] => return None,
                [.., "--help"] => "--data-dir",
                _ => r#"{"revision": 42}"#,
            };
            Some(Output::fake(0, stdout))
        };
        fault_injection::begin(|_| true, play, None);
        let tool = of_member(&paths, Purpose::AddingSnapshot).await.unwrap();
        let read = tool.restorer.revision(Path::new("snapshot.db")).await;
        fault_injection::end();
        assert_eq!(read, Ok(42));
    }
}
