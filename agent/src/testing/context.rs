//! Builds an order's context for tests, with artifacts from a table, recorded progress, and a temporary root directory.

use crate::context::{Artifacts, Context, Progress};
use crate::kubernetes::testing::FakeApi;
use crate::paths::Paths;
use crate::testing::fixtures::cluster_with_id;
use quorate_proto::v1::{Activity, ArtifactRef, Order, Problem};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Maps artifact digests to paths.
pub struct FakeArtifacts(BTreeMap<String, PathBuf>);

impl FakeArtifacts {
    pub fn of(files: &[(&str, &str)]) -> Self {
        let entry = |(digest, path): &(&str, &str)| ((*digest).to_owned(), PathBuf::from(path));
        FakeArtifacts(files.iter().map(entry).collect())
    }
}

#[tonic::async_trait]
impl Artifacts for FakeArtifacts {
    async fn fetch(&self, artifact: &ArtifactRef) -> Result<PathBuf, Problem> {
        let found = self.0.get(&artifact.digest).cloned();
        found.ok_or_else(|| Problem::unlisted("absent", "not in the folder"))
    }
}

#[derive(Clone, Default)]
pub struct RecordedProgress(Arc<Mutex<Vec<String>>>, Arc<Mutex<Vec<Activity>>>);

impl RecordedProgress {
    pub fn lines(&self) -> Vec<String> {
        self.0.lock().expect("not poisoned").clone()
    }

    pub fn activities(&self) -> Vec<Activity> {
        self.1.lock().expect("not poisoned").clone()
    }
}

impl Progress for RecordedProgress {
    fn activity(&self, activity: Activity) {
        self.1.lock().expect("not poisoned").push(activity);
    }

    fn line(&self, text: &str) {
        self.0.lock().expect("not poisoned").push(text.to_owned());
    }
}

pub fn context(folder: FakeArtifacts) -> (Context, RecordedProgress) {
    context_under(Paths::under("/nonexistent"), folder)
}

pub fn context_under(paths: Paths, folder: FakeArtifacts) -> (Context, RecordedProgress) {
    let said = RecordedProgress::default();
    let context = Context {
        paths,
        order: Arc::new(Order::default()),
        material: None,
        progress: Arc::new(said.clone()),
        artifacts: Arc::new(folder),
        deadline: Instant::now() + Duration::from_secs(60),
    };
    (context, said)
}

/// The context of an order for cluster `c` on the control plane whose API server is `api`.
pub fn on_control_plane(api: &FakeApi) -> Context {
    let (mut context, _) = context_under(api.paths.clone(), FakeArtifacts::of(&[]));
    Arc::make_mut(&mut context.order).cluster = Some(cluster_with_id("c"));
    context
}
