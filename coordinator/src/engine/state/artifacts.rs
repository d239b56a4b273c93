//! Chooses the artifacts for a node. The choice is cached, because all nodes with the same roles and architecture get
//! the same ones.

use super::desired::Needs;
use crate::artifacts::{self, Artifacts};
use crate::engine::mutex::lock;
use crate::store::{Kind, Store};
use quorate_proto::v1::{ArtifactKind, ArtifactRef};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};

/// Choices that are held: one for each set of roles, architecture and version. Plans may ask for any version, and cost a search then.
const MAX_HELD: usize = 100;

pub struct Choices {
    artifacts: Arc<Artifacts>,
    store: Arc<Store>,
    held: Mutex<Held>,
}

/// For as long as no artifact is added.
#[derive(Default)]
struct Held {
    changes: Option<u64>,
    chosen: HashMap<Needs, Vec<ArtifactRef>>,
}

impl Choices {
    pub fn new(artifacts: Arc<Artifacts>, store: Arc<Store>) -> Self {
        Choices {
            artifacts,
            store,
            held: Mutex::default(),
        }
    }
}

impl ArtifactChoice for Choices {
    fn choose(&self, needs: &Needs) -> Vec<ArtifactRef> {
        let mut held = lock(&self.held);
        let changes = self.store.changes(Kind::Artifact);
        if held.changes != Some(changes) || held.chosen.len() >= MAX_HELD {
            held.chosen.clear();
            held.changes = Some(changes);
        }
        if let Some(chosen) = held.chosen.get(needs) {
            return chosen.clone();
        }
        match self.artifacts.oldest_first() {
            Ok(all) => {
                let chosen = choose(all, needs);
                held.chosen.insert(needs.clone(), chosen.clone());
                chosen
            }
            Err(error) => {
                self.store.notice(format!(
                    "nodes get no artifacts, as the list of them cannot be read: {error}. If a newer quorate wrote it, \
                     install that version here again"
                ));
                Vec::new()
            }
        }
    }
}

/// `all` is ordered by age, and so are the programs and archives of the result: on a node, the last one of a name or tag wins.
fn choose(mut all: Vec<ArtifactRef>, needs: &Needs) -> Vec<ArtifactRef> {
    let mut chosen = artifacts::closure(&needs.packages, &all, &needs.architecture).debs;
    all.retain(|it| is_needed(it, needs) && artifacts::suits(it, &needs.architecture));
    let (told, mut untold): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|it| !it.architecture.is_empty());
    // Taken in by an earlier release, and maybe for other machines: only where nothing else holds the same.
    untold.retain(|it| !is_held(it, &told));
    let mut rest: Vec<_> = told.into_iter().chain(untold).collect();
    rest.sort_by_key(|it| it.sequence);
    let current = rest
        .iter()
        .enumerate()
        .filter(|(at, it)| !is_superseded(it, &rest[at + 1..]));
    chosen.extend(current.map(|(_, it)| it.clone()));
    chosen
}

/// Whether newer archives for the same machines have every tag of this one.
fn is_superseded(archive: &ArtifactRef, newer: &[ArtifactRef]) -> bool {
    let alike = || {
        newer
            .iter()
            .filter(|it| it.architecture == archive.architecture)
    };
    let is_replaced = |tag| alike().any(|it| it.images.contains(tag));
    !archive.images.is_empty() && archive.images.iter().all(is_replaced)
}

fn is_needed(artifact: &ArtifactRef, needs: &Needs) -> bool {
    match artifact.kind() {
        ArtifactKind::Binary => needs.programs.iter().any(|it| is_program(artifact, it)),
        ArtifactKind::Image => needs.images,
        ArtifactKind::Deb | ArtifactKind::Manifest | ArtifactKind::Unspecified => false,
    }
}

/// Whether the others hold the same program, or all images of the archive.
fn is_held(artifact: &ArtifactRef, others: &[ArtifactRef]) -> bool {
    let holds = |image: &String| others.iter().any(|it| it.images.contains(image));
    match artifact.images.as_slice() {
        [] => others.iter().any(|it| it.name == artifact.name),
        images => images.iter().all(holds),
    }
}

/// `wanted` is "kubelet" or "kubelet=1.33.13"; one that did not tell its version is as good as any.
fn is_program(artifact: &ArtifactRef, wanted: &str) -> bool {
    let (name, version) = wanted.split_once('=').unwrap_or((wanted, ""));
    artifact.name == name
        && (version.is_empty() || artifact.version.is_empty() || artifact.version == version)
}

/// Artifacts for a node: packages with what they depend on, programs, images.
pub trait ArtifactChoice: Send + Sync + 'static {
    fn choose(&self, needs: &Needs) -> Vec<ArtifactRef>;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Key, Transaction};

    #[tokio::test]
    async fn a_list_that_cannot_be_read_shows_and_is_not_remembered() {
        let folder = tempfile::tempdir().unwrap();
        let store = Arc::new(Store::in_memory());
        let artifacts = Artifacts::open(folder.path().join("artifacts"), Arc::clone(&store));
        let choices = Choices::new(Arc::new(artifacts.unwrap()), Arc::clone(&store));
        let unreadable = Transaction::new().put(Key::artifact("sha256:a"), &5);
        store.commit(unreadable).await.unwrap();
        assert!(choices.choose(&Needs::default()).is_empty());
        let notices = store.notices();
        assert!(
            notices.len() == 1 && notices[0].contains("cannot decode artifact/"),
            "{notices:?}"
        );
        assert!(choices.held.lock().unwrap().chosen.is_empty());
    }

    /// Its digest tells name and machine.
    fn artifact(kind: ArtifactKind, name: &str, machine: &str) -> ArtifactRef {
        let (package, images) = match kind {
            ArtifactKind::Deb => (name.to_owned(), vec![]),
            ArtifactKind::Image => (String::new(), vec![format!("registry.k8s.io/{name}:1")]),
            ArtifactKind::Binary | ArtifactKind::Manifest | ArtifactKind::Unspecified => {
                (String::new(), vec![])
            }
        };
        ArtifactRef {
            digest: format!("{name} {machine}").trim_end().to_owned(),
            name: name.to_owned(),
            kind: kind as i32,
            architecture: machine.to_owned(),
            package,
            images,
            ..ArtifactRef::default()
        }
    }

    #[test]
    fn each_node_gets_what_its_machine_runs() {
        use ArtifactKind::{Binary, Deb, Image};
        let all = [
            artifact(Deb, "socat", "amd64"),
            artifact(Deb, "socat", "arm64"),
            artifact(Deb, "ethtool", "all"),
            artifact(Binary, "kubelet", "amd64"),
            artifact(Binary, "kubelet", "arm64"),
            artifact(Image, "pause", "amd64"),
            artifact(Image, "etcd", "amd64, arm64"),
        ];
        // As an earlier release has stored them.
        let older = [
            artifact(Binary, "kubelet", ""),
            artifact(Binary, "kubeadm", ""),
            artifact(Image, "pause", ""),
        ];
        let mixed = [&older[..], &all].concat();
        for (stored, machine, expected) in [
            (
                &all[..],
                "amd64",
                &[
                    "ethtool all",
                    "socat amd64",
                    "kubelet amd64",
                    "pause amd64",
                    "etcd amd64, arm64",
                ][..],
            ),
            (
                &all,
                "arm64",
                &[
                    "ethtool all",
                    "socat arm64",
                    "kubelet arm64",
                    "etcd amd64, arm64",
                ],
            ),
            (&all, "riscv64", &["ethtool all"]),
            (&older, "amd64", &["kubelet", "kubeadm", "pause"]),
            (&older, "arm64", &["kubelet", "kubeadm", "pause"]),
            (
                &mixed,
                "arm64",
                &[
                    "ethtool all",
                    "socat arm64",
                    "kubelet arm64",
                    "etcd amd64, arm64",
                    "kubeadm",
                    "pause",
                ],
            ),
        ] {
            let names =
                |all: &[&str]| -> Vec<String> { all.iter().map(|it| (*it).to_owned()).collect() };
            let needs = Needs {
                architecture: machine.to_owned(),
                packages: names(&["socat", "ethtool", "kubelet"]),
                programs: names(&["kubelet", "kubeadm"]),
                images: true,
            };
            let chosen = choose(stored.to_vec(), &needs);
            let digests: Vec<&str> = chosen.iter().map(|it| it.digest.as_str()).collect();
            assert_eq!(digests, expected, "{machine}");
        }
    }

    #[test]
    fn programs_of_the_asked_version() {
        for (version, wanted, fits) in [
            ("1.33.13", "kubelet", true),
            ("1.33.13", "kubelet=1.33.13", true),
            ("", "kubelet=1.33.13", true),
            ("1.34.0", "kubelet=1.33.13", false),
            ("1.33.13", "kubeadm=1.33.13", false),
        ] {
            let artifact = ArtifactRef {
                name: "kubelet".into(),
                version: version.into(),
                ..ArtifactRef::default()
            };
            assert_eq!(is_program(&artifact, wanted), fits, "{version} {wanted}");
        }
    }

    #[test]
    fn the_newest_archive_of_a_tag_comes_last_and_replaces_older_ones() {
        let archive = |sequence, machine: &str, tags: &[&str]| ArtifactRef {
            sequence,
            images: tags.iter().map(|tag| (*tag).to_owned()).collect(),
            ..artifact(ArtifactKind::Image, "same.tar", machine)
        };
        let all = vec![
            archive(1, "amd64", &["a", "b"]),
            archive(2, "amd64", &["a"]),
            archive(3, "amd64", &["a"]),
            archive(4, "arm64", &["a", "b"]),
        ];
        for (machine, expected) in [("amd64", &[1, 3][..]), ("", &[1, 3, 4])] {
            let needs = Needs {
                architecture: machine.to_owned(),
                images: true,
                ..Needs::default()
            };
            let chosen = choose(all.clone(), &needs).into_iter();
            assert_eq!(Vec::from_iter(chosen.map(|it| it.sequence)), expected);
        }
    }
}
