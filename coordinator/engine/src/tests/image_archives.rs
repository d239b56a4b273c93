//! An archive of images changes under a formed cluster.

use super::*;
use quorate_proto::v1::ArtifactRef;
use quorate_state::ArtifactChoice;
use quorate_state::desired::ArtifactNeeds;
use std::sync::Mutex;

#[tokio::test(start_paused = true)]
async fn a_changed_archive_is_planned_and_reaches_running_nodes() {
    let plain = || kubeadm_file(1, "security: false\n");
    struct Archive(Mutex<&'static str>);
    impl ArtifactChoice for Archive {
        fn choose(&self, _: &ArtifactNeeds) -> Vec<ArtifactRef> {
            vec![ArtifactRef {
                digest: (*self.0.lock().unwrap()).to_owned(),
                sequence: 1,
                ..ArtifactRef::default()
            }]
        }
    }
    let world = World::new(&["n1", "n2"]);
    let (sender, events) = tokio::sync::mpsc::channel(1_024);
    world.state().events = Some(sender);
    let archive = Arc::new(Archive(Mutex::new("old")));
    let store = Arc::new(Store::in_memory());
    let shared = shared_with(&world, &store, archive.clone());
    let engine = Engine::start_with(shared, events).unwrap();
    for (content, imports, installs) in [("old", 0, 2), ("new", 2, 4)] {
        *archive.0.lock().unwrap() = content;
        let plan = plan_file(&engine, plain()).await;
        let steps = plan.stages.iter().flat_map(|stage| &stage.steps);
        let planned = steps.filter(|step| step.detail.starts_with("importing"));
        assert_eq!(planned.count(), imports, "{plan:?}");
        converge(&engine, plain()).await;
        assert_eq!(count_orders(&world, "install"), installs);
        let (_, nothing_to_do) = apply(&engine, plain()).await.unwrap();
        assert!(nothing_to_do);
    }
}
