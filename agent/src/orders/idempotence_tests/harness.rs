//! Runs an order in a temporary root directory with a fake API server, and captures the state that it leaves.

use super::fake_machine::{self, Machine, below};
use crate::context::Done;
use crate::haproxy::Instance;
use crate::host::fault_injection::{self, EffectLog};
use crate::host::files;
use crate::host::key_pair::first_certificate;
use crate::kubernetes::testing::FakeApi;
use crate::orders;
use crate::orders::testing::{cluster_of, material_of, member, write_at};
use crate::paths::Paths;
use crate::state::markers;
use crate::testing::context::{FakeArtifacts, context_under};
use quorate_pki::pair_matches;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    ArtifactRef, ClusterConfig, Code, Distribution, JoinMaterial, Markers, NodeConfig, Order,
    Problem,
};
use serde_json::Value;
use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use std::time::SystemTime;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixListener;
use tokio_util::task::AbortOnDropHandle;

const CLUSTER: &str = "01JD0000000000000000000000";
/// Every write is synced, which is free on tmpfs.
const IN_MEMORY: &str = "/dev/shm";
/// Runtime files and a cache, which comparisons ignore.
const IGNORED: [&str; 2] = ["run/", "var/lib/quorate-agent/programs.json"];

/// An order and its initial state.
pub struct Case {
    pub distribution: Distribution,
    pub node: NodeConfig,
    pub etcd_servers: Vec<String>,
    pub material: Option<JoinMaterial>,
    pub action: Action,
    pub setup: fn(&TestEnv<'_>),
}

/// Builds a case that runs on a member.
pub fn case(distribution: Distribution, action: Action, setup: fn(&TestEnv<'_>)) -> Case {
    Case {
        distribution,
        node: member(),
        etcd_servers: Vec::new(),
        material: None,
        action,
        setup,
    }
}

impl Case {
    pub fn with_files(mut self, files: &[(&str, &str)]) -> Case {
        self.material = Some(material_of(files));
        self
    }
}

pub fn cluster(distribution: Distribution) -> ClusterConfig {
    let version = match distribution {
        Distribution::Kubeadm => "v1.33.13",
        Distribution::Etcd | Distribution::Unspecified => "",
    };
    ClusterConfig {
        id: CLUSTER.into(),
        ..cluster_of(distribution, version)
    }
}

/// An order's status and the names of its secrets. The values of the secrets differ between runs.
pub type RunResult = Result<(i32, Vec<String>), Problem>;

/// The content of each file, unit and object, by path or name.
pub type State = BTreeMap<String, String>;

pub struct TestEnv<'a> {
    root: tempfile::TempDir,
    pub paths: Paths,
    pub api: &'a FakeApi,
    machine: Arc<Mutex<Machine>>,
    _haproxy: [AbortOnDropHandle<()>; 2],
}

impl<'a> TestEnv<'a> {
    /// Also deletes the API objects of the previous fixture.
    pub fn new(api: &'a FakeApi, setup: fn(&TestEnv<'_>)) -> Self {
        for path in api.all().keys() {
            api.remove(path);
        }
        let root = match Path::new(IN_MEMORY).is_dir() {
            true => tempfile::tempdir_in(IN_MEMORY),
            false => tempfile::tempdir(),
        };
        let root = root.expect("a folder");
        let paths = Paths::under(root.path());
        let machine = Arc::new(Mutex::new(Machine::at(root.path())));
        let haproxy = [Instance::Balancer, Instance::LocalProxy].map(|instance| {
            let socket = paths.at(instance.socket());
            fs::create_dir_all(socket.parent().expect("a folder")).expect("made");
            let listener = UnixListener::bind(&socket).expect("a socket");
            AbortOnDropHandle::new(tokio::spawn(answer(listener, instance, machine.clone())))
        });
        let env = TestEnv {
            root,
            paths,
            api,
            machine,
            _haproxy: haproxy,
        };
        setup(&env);
        env.machine().read();
        env
    }

    pub fn machine(&self) -> MutexGuard<'_, Machine> {
        self.machine.lock().expect("lock")
    }

    pub fn write(&self, location: &str, text: &str) {
        write_at(&self.paths, location, text);
    }

    /// Records that this node belongs to the cluster.
    pub fn belongs(&self, more: fn(&mut Markers)) {
        let belongs = |markers: &mut Markers| {
            markers.cluster_id = CLUSTER.to_owned();
            more(markers);
        };
        markers::update(&self.paths, belongs).expect("markers");
    }

    /// Enables and starts a unit.
    pub fn runs(&self, unit: &str) {
        let mut machine = self.machine();
        machine.unit(unit).enabled = true;
        machine.start(unit);
    }

    /// Installs a control plane's kubeconfigs for the fake API server.
    pub fn control_plane(&self) {
        for name in ["admin.conf", "controller-manager.conf"] {
            let file = self.api.paths.kubernetes_folder().join(name);
            let text = files::read_text(&file).expect("written");
            self.write(&format!("/etc/kubernetes/{name}"), &text);
        }
    }

    /// `killed_at` is the index of the effect before which the order is killed.
    pub async fn run(&self, case: &Case, killed_at: Option<usize>) -> (EffectLog, RunResult) {
        let artifacts = self.artifacts(&case.action);
        let artifacts: Vec<(&str, &str)> = artifacts
            .iter()
            .map(|(digest, path)| (digest.as_str(), path.as_str()))
            .collect();
        let (mut context, _) = context_under(self.paths.clone(), FakeArtifacts::of(&artifacts));
        context.material = case.material.clone().map(Arc::new);
        context.order = Arc::new(Order {
            id: "01JD0000000000000000000001".into(),
            cluster: Some(ClusterConfig {
                etcd_servers: case.etcd_servers.clone(),
                ..cluster(case.distribution)
            }),
            node: Some(case.node.clone()),
            action: Some(case.action.clone()),
            ..Order::default()
        });
        let machine = self.machine.clone();
        let play = move |words: &[&str], input: &str| {
            let mut machine = machine.lock().expect("lock");
            machine.play(words, input)
        };
        fault_injection::begin(fake_machine::only_reads, play, killed_at);
        let machine = self.machine.clone();
        fault_injection::fake_servers(Box::new(move |port, request| {
            machine.lock().expect("lock").serve(port, request)
        }));
        let done = catch_kill(Box::pin(orders::execute(&context))).await;
        let seen = fault_injection::end();
        let result: RunResult = match done {
            Ok(done) => done.map(|outcome| {
                let sealed = outcome.sealed.unwrap_or_default();
                (outcome.result.status, sealed.files.into_keys().collect())
            }),
            Err(_) if seen.killed => Err(Problem::new(Code::Killed, "killed")),
            Err(panic) => resume_unwind(panic),
        };
        (seen, result)
    }

    /// Writes the order's artifacts and returns their digests and paths. A binary contains its name, and an image archive its tags.
    fn artifacts(&self, action: &Action) -> Vec<(String, String)> {
        let Action::Install(install) = action else {
            return Vec::new();
        };
        let location = |artifact: &ArtifactRef| {
            let location = format!("/srv/{}", artifact.name);
            let text = match artifact.images.is_empty() {
                true => artifact.name.clone(),
                false => artifact.images.join("\n"),
            };
            self.write(&location, &text);
            let path = self.paths.at(&location).display().to_string();
            (artifact.digest.clone(), path)
        };
        install.artifacts.iter().map(location).collect()
    }

    /// Captures everything that an order may have changed.
    pub fn state(&self) -> State {
        let mut state = self.machine().state();
        let root = self.root.path();
        for path in below(root) {
            let name = path.strip_prefix(root).expect("below it");
            let name = name.display().to_string();
            if !IGNORED.iter().any(|it| name.starts_with(it)) {
                state.insert(name, content(&path, root));
            }
        }
        for (path, mut object) in self.api.all() {
            // Rewriting an object with the same content is not a difference.
            let metadata = object.pointer_mut("/metadata");
            if let Some(metadata) = metadata.and_then(Value::as_object_mut) {
                metadata.remove("resourceVersion");
            }
            state.insert(path, object.to_string());
        }
        state
    }
}

/// Lists the differences between two states.
pub fn differences(expected: &State, found: &State) -> Vec<String> {
    let places: BTreeSet<&String> = expected.keys().chain(found.keys()).collect();
    let different = places
        .into_iter()
        .filter(|it| expected.get(*it) != found.get(*it));
    different
        .map(|it| {
            let expected = expected.get(it);
            let found = found.get(it);
            format!("{it}: got {found:?}, expected {expected:?}")
        })
        .collect()
}

/// Describes a file by mode and text. For keys and certificates, it includes only what is stable between runs.
fn content(path: &Path, root: &Path) -> String {
    let mode = fs::metadata(path).expect("there").permissions().mode() & 0o777;
    let text = fs::read(path).expect("read");
    let text = String::from_utf8_lossy(&text).into_owned();
    let certificate = first_certificate(&text);
    let said = match certificate {
        Some(info) => {
            let key = fs::read_to_string(path.with_extension("key"));
            let fits = pair_matches(&text, &key.unwrap_or_default());
            // The renewal case asks for certificates that are dated in the future.
            let renewed = info.issued > SystemTime::now();
            let subject = info.subject;
            let names = info.names;
            format!("{subject} {names:?}, fits its key: {fits}, renewed: {renewed}")
        }
        None if text.contains("PRIVATE KEY") => "a key".to_owned(),
        None => text.replace(&root.display().to_string(), ""),
    };
    format!("{mode:o} {said}")
}

/// Catches the panic that simulates a kill, and stops polling the order.
async fn catch_kill(
    mut work: Pin<Box<impl Future<Output = Done>>>,
) -> Result<Done, Box<dyn Any + Send>> {
    let polled = std::future::poll_fn(|context| {
        match catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context))) {
            Ok(polled) => polled.map(Ok),
            Err(panic) => Poll::Ready(Err(panic)),
        }
    });
    polled.await
}

async fn answer(listener: UnixListener, instance: Instance, machine: Arc<Mutex<Machine>>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let mut command = [0; 256];
        let read = stream.read(&mut command).await.unwrap_or_default();
        let command = String::from_utf8_lossy(&command[..read]).into_owned();
        let answer = machine
            .lock()
            .expect("lock")
            .haproxy(instance.unit(), &command);
        let _ = stream.write_all(answer.as_bytes()).await;
    }
}
