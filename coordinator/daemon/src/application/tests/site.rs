//! A customer's site, and the files of its vendor.

use super::*;
use std::sync::atomic::{AtomicUsize, Ordering};

pub const SECRET: &str = "{{ .hunter2 }}\u{85}: \"x\"";
pub const SCHEMA: &[u8] = br#"{"required": ["pin"], "properties": {"pin": {"type": "string", "writeOnly": true}, "size": {"type": "integer"}, "ports": {"items": {"type": "integer"}}}}"#;
/// The model's clock starts at 1,000 seconds.
pub const EXPIRY: i64 = 1_300;

#[derive(Default)]
pub struct Requests(pub Mutex<Vec<String>>);

#[tonic::async_trait]
impl Leader for Requests {
    fn machine(&self) -> Option<String> {
        Some("n1".into())
    }

    async fn upgrade_quorate(
        &self,
        _: &str,
        request: UpgradeQuorateRequest,
    ) -> Result<String, Problem> {
        self.add_standbys("", vec![request.version]).await
    }

    async fn add_standbys(&self, _: &str, add: Vec<String>) -> Result<String, Problem> {
        self.0.lock().await.extend(add);
        Ok(String::new())
    }

    async fn await_copies(&self) -> Result<(), Problem> {
        Ok(())
    }
}

/// Stands in for the backups.
#[derive(Default)]
pub struct Location {
    state: std::sync::Mutex<LocationState>,
    begun: AtomicUsize,
}

#[derive(Clone, Copy, Default)]
pub enum LocationState {
    #[default]
    Works,
    Refuses,
    Hangs,
}

impl Location {
    pub fn set(&self, state: LocationState) {
        *self.state.lock().unwrap() = state;
    }

    pub fn backups_begun(&self) -> usize {
        self.begun.load(Ordering::Relaxed)
    }
}

#[tonic::async_trait]
impl OffSite for Location {
    async fn back_up(&self, _: &str, _: &str) -> Result<(), Problem> {
        self.begun.fetch_add(1, Ordering::Relaxed);
        let state = *self.state.lock().unwrap();
        match state {
            LocationState::Works => Ok(()),
            LocationState::Refuses => Err(Problem::new(Code::BackupLocation, "the bucket is full")),
            LocationState::Hangs => std::future::pending().await,
        }
    }
}

/// The model's pods crash if their values have the word "broken".
pub fn file(vendor: u8, version: &str, kubernetes: &str) -> Vec<u8> {
    edited(vendor, version, kubernetes, |_| ())
}

pub fn edited(
    vendor: u8,
    version: &str,
    kubernetes: &str,
    edit: impl FnOnce(&mut Chart),
) -> Vec<u8> {
    let artifact = |name: &str, kind: ArtifactKind| ArtifactRef {
        name: name.into(),
        kind: kind.into(),
        ..Default::default()
    };
    let mut chart = ApplicationChart {
        name: "web".into(),
        chart: Some(charts::testing::chart(
            &[("values.schema.json", SCHEMA)],
            &format!("tag: '{version}'"),
        )),
        licence_path: "global.licence".into(),
        ha_values: "replicas: 3".into(),
        ..Default::default()
    };
    edit(chart.chart.as_mut().unwrap());
    let release = ApplicationRelease {
        name: "c".into(),
        version: version.into(),
        link: "http://{host}:30080/".into(),
        needs_licence: true,
        cluster_file: format!(
            "{{name: c, distribution: kubeadm, version: {kubernetes}, nodes: [], kubernetes: {{addons: ['installer:/cni.yaml']}}}}"
        ),
        attachments: [(
            "installer:/cni.yaml".into(),
            "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}".into(),
        )]
        .into(),
        charts: vec![chart],
        requirements: Some(Requirements {
            cpus: 2,
            ..Default::default()
        }),
        artifacts: vec![
            artifact("helm", ArtifactKind::Binary),
            ArtifactRef {
                images: vec!["example.com/web:latest".into()],
                ..artifact(version, ArtifactKind::Image)
            },
            ArtifactRef {
                package: "quorate-coordinator".into(),
                version: "99".into(),
                ..artifact("quorate.deb", ArtifactKind::Deb)
            },
        ],
        ..Default::default()
    };
    testing::file(vendor, release, &[b"helm", version.as_bytes(), b"deb"])
}

pub fn on_any_machine(virtual_ip: &str) -> DeployApplicationRequest {
    DeployApplicationRequest {
        virtual_ip: virtual_ip.into(),
        ignore_requirements: true,
        ..Default::default()
    }
}

pub struct Site {
    pub world: Arc<World>,
    pub app: Arc<Application>,
    pub requests: Arc<Requests>,
    pub location: Arc<Location>,
    pub folder: tempfile::TempDir,
}

impl Site {
    pub fn start(world: Arc<World>, store: Arc<Store>, folder: tempfile::TempDir) -> Self {
        let (sender, events) = tokio::sync::mpsc::channel::<AgentEvent>(1_024);
        world.state().events = Some(sender);
        let artifacts =
            Arc::new(Artifacts::open(folder.path().join("artifacts"), store.clone()).unwrap());
        let choice = Arc::new(ArtifactChooser::new(artifacts.clone(), store.clone()));
        let engine = Engine::start_with(shared_with(&world, &store, choice), events).unwrap();
        let requests = Arc::new(Requests::default());
        let location = Arc::new(Location::default());
        let app = Application::new(
            engine,
            artifacts,
            requests.clone(),
            location.clone(),
            folder.path(),
        );
        app.engine.shared.spawn(app.clone().run());
        Site {
            world,
            app,
            requests,
            location,
            folder,
        }
    }

    /// n3 is too small.
    pub async fn staged() -> Self {
        let store = Arc::new(Store::in_memory());
        let site = Site::start(World::new(&THREE), store, tempfile::tempdir().unwrap());
        for (name, cpus) in THREE.into_iter().zip([2, 2, 1]) {
            edit_node(&site.world, name, |node| {
                node.host = HostFacts {
                    cpus,
                    disk_free_bytes: 1 << 40,
                    addresses: vec![name.replace('n', "10.0.0.")],
                    ..Default::default()
                };
                node.addons = vec![Finding {
                    name: "web".into(),
                    severity: Severity::Ok.into(),
                    ..Default::default()
                }];
                node.crashes_at = Some("apply-manifests");
            });
        }
        sleep_secs(1).await;
        site.stage(file(1, "1.0.0", "v1.33.4")).await.unwrap();
        site
    }

    pub async fn installed(expires: i64) -> Self {
        let site = Site::staged().await;
        site.license(json!({"pin": SECRET}), expires).await;
        assert_eq!(site.deploy(Default::default()).await.failure, None);
        site
    }

    pub async fn stage(&self, file: Vec<u8>) -> Result<(), Problem> {
        let chunks = tokio_stream::once(Ok(bytes::Bytes::from(file)));
        self.app.stage(WHO, Box::pin(chunks)).await
    }

    pub async fn configure(
        &self,
        values: Value,
        licence: String,
    ) -> Result<Vec<SettingProblem>, Problem> {
        let settings = [("web".to_owned(), values.to_string())].into();
        let request = ConfigureApplicationRequest {
            settings,
            licence,
            ..Default::default()
        };
        Ok(self.app.configure(WHO, request).await?.problems)
    }

    /// With a licence of the vendor.
    pub async fn license(&self, values: Value, expires: i64) -> Vec<SettingProblem> {
        let licence = testing::licence(1, "c", expires);
        self.configure(values, licence).await.unwrap()
    }

    pub async fn set(&self, values: Value) {
        self.configure(values, String::new()).await.unwrap();
    }

    pub async fn refusals(&self, request: DeployApplicationRequest) -> String {
        let plan = self.app.deploy(WHO, request).await.unwrap();
        assert!(!format!("{plan:?}").contains("hunter2"));
        plan.refusals.iter().map(Problem::to_string).collect()
    }

    pub async fn deploy(&self, request: DeployApplicationRequest) -> ApplicationStatus {
        assert_eq!(self.refusals(request).await, "");
        self.ended().await
    }

    pub async fn ended(&self) -> ApplicationStatus {
        for _ in 0..300 {
            sleep_secs(3).await;
            if let Some(status) = self.app.show(WHO).ok().filter(|status| !status.busy) {
                return status;
            }
        }
        panic!("{:#?}", self.app.show(WHO));
    }

    pub fn values(&self) -> Value {
        charts::values(&self.chart()).pop().unwrap().1
    }

    pub fn chart(&self) -> Chart {
        let addon = cluster_record(&self.app.engine).spec.manifests.pop();
        addon.unwrap().chart.unwrap()
    }

    pub async fn export(&self) -> String {
        let request = ExportClusterRequest {
            cluster: "c".into(),
        };
        let exported = self.app.engine.export_cluster(WHO, request).await;
        exported.unwrap().file
    }

    pub fn newest_artifact(&self) -> String {
        let mut artifacts = self.app.artifacts.oldest_first().unwrap();
        artifacts.pop().unwrap().name
    }
}
