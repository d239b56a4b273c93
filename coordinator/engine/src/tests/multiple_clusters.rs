//! Clusters on one coordinator do not affect each other.

use super::*;
use crate::agents::{AgentState, Agents};
use crate::testing::Node;
use quorate_proto::v1::CoordinatorMessage;

/// The machines of two clusters, each with its own etcd.
struct Both([Arc<World>; 2]);

impl Both {
    fn of(&self, name: &str) -> &World {
        let [first, second] = &self.0;
        match first.get(name) {
            Some(_) => first,
            None => second,
        }
    }
}

#[tonic::async_trait]
impl Agents for Both {
    fn all(&self) -> Vec<AgentState> {
        self.0.iter().flat_map(|world| world.all()).collect()
    }

    fn get(&self, name: &str) -> Option<AgentState> {
        self.of(name).get(name)
    }

    fn send(&self, name: &str, message: CoordinatorMessage) -> Result<(), Problem> {
        self.of(name).send(name, message)
    }

    async fn revoke(&self, who: &str, name: &str, node_id: &str) -> Result<(), Problem> {
        self.of(name).revoke(who, name, node_id).await
    }
}

/// The file of cluster d, whose members are m1, m2 and m3.
fn another() -> String {
    let text = file(3, false).replace("name: c", "name: d");
    text.replace("name: n", "name: m")
        .replace("10.0.0.", "10.0.1.")
}

#[tokio::test(start_paused = true)]
async fn two_clusters_are_independent() {
    let worlds = [["n1", "n2", "n3"], ["m1", "m2", "m3"]].map(|names| World::new(&names));
    let (sender, events) = mpsc::channel::<AgentEvent>(1_024);
    for world in &worlds {
        world.state().events = Some(sender.clone());
    }
    let clock_of = Arc::clone(&worlds[0]);
    let clock = Arc::new(move || clock_of.now_ms());
    let shared = shared_over(Arc::new(Both(worlds.clone())), clock);
    let engine = Engine::start_with(shared, events).expect("an engine");

    let first = begin_apply(&engine, file(3, false)).await;
    let (second, _) = apply(&engine, another()).await.expect("not refused");
    assert!(!has_finished(&engine, &first), "both at once");
    for (operation, world) in [first, second].iter().zip(&worlds) {
        done(&engine, operation).await;
        assert_eq!(world.state().worst_in_flight, 1);
    }
    assert_eq!(voters(&worlds[0]), THREE);
    assert_eq!(voters(&worlds[1]), ["m1", "m2", "m3"]);

    let theirs = file(3, false).replace("name: c", "name: e");
    assert_code(apply(&engine, theirs).await, "refused-taken");

    // One cluster is lost completely, and the other can still be changed.
    let die = |node: &mut Node| node.alive = false;
    worlds[0].state().nodes.values_mut().for_each(die);
    remove(&engine, removal("m3")).await;
    assert_eq!(voters(&worlds[1]), ["m1", "m2"]);
    assert_eq!(voters(&worlds[0]), THREE);
}
