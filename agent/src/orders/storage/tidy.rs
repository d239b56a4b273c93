//! Does the [chores](crate::ceph::chores) in Ceph and Rook. The steps are those of "Remove an OSD" in Rook's manual, but nothing is forced.

use crate::ceph::chores::{Chore, chores};
use crate::ceph::state::State;
use crate::ceph::toolbox::{Rook, Toolbox, change};
use crate::context::{Context, Done, Outcome};
use crate::host::clock::now_ms;
use crate::kubernetes::objects::nodes;
use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use k8s_openapi::api::apps::v1::Deployment;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use quorate_proto::v1::{Problem, TidyCeph};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

const CALL_TIMEOUT: Duration = Duration::from_secs(30);

type CephCluster = Slim<DynamicObject, CephClusterSpec>;

#[derive(Clone, Debug, Default, Deserialize)]
struct CephClusterSpec {
    storage: Option<Storage>,
}

#[derive(Clone, Debug, Deserialize)]
struct Storage {
    nodes: Option<Vec<Verbatim<StorageNode>>>,
}

#[derive(Clone, Debug, Deserialize)]
struct StorageNode {
    name: Option<String>,
}

pub async fn run(context: &Context, order: &TidyCeph) -> Done {
    let paths = &context.paths;
    let namespace = order.rook_namespace.as_str();
    let toolbox = Rook {
        paths,
        namespace,
        within: CALL_TIMEOUT,
    };
    let client = &client::admin(paths)?;
    let mut state = State::read(&toolbox).await?;
    let mut due = chores(&state, &nodes::uids(client).await?, now_ms());
    due.retain(|chore| !order.only_noout || matches!(chore, Chore::ClearNoout(_)));
    let mut objects = RookObjects { client, namespace };
    for chore in due {
        context.say(carry_out(&toolbox, &mut objects, &mut state, chore).await?);
    }
    Ok(Outcome::done())
}

/// What Rook keeps in Kubernetes.
trait Objects: Send {
    fn delete_deployment(&mut self, name: &str)
    -> impl Future<Output = Result<(), Problem>> + Send;
    /// Returns the entries that it has removed.
    fn unlist_node(
        &mut self,
        node: &str,
    ) -> impl Future<Output = Result<Vec<Value>, Problem>> + Send;
}

/// Returns what was done. The ledger changes last, so an interrupted chore is due again.
async fn carry_out(
    toolbox: &impl Toolbox,
    objects: &mut impl Objects,
    state: &mut State,
    chore: Chore,
) -> Result<String, Problem> {
    Ok(match chore {
        Chore::ClearNoout(osds) => {
            let existing = Vec::from_iter(osds.iter().filter(|it| state.osds.contains_key(it)));
            change(toolbox, &["osd", "unset-group", "noout"], &existing).await?;
            state.ledger.noout.retain(|id, _| !osds.contains(id));
            state.ledger.save(toolbox).await?;
            format!("cleared noout on the OSDs {osds:?}")
        }
        Chore::MarkIn(osds) => {
            change(toolbox, &["osd", "in"], &osds).await?;
            format!("marked the OSDs {osds:?} in again")
        }
        Chore::PurgeOsd(id) => {
            change(toolbox, &["osd", "safe-to-destroy"], &[id]).await?;
            objects
                .delete_deployment(&format!("rook-ceph-osd-{id}"))
                .await?;
            change(toolbox, &["osd", "purge"], &[id]).await?;
            state.osds.remove(&id);
            format!("purged the OSD {id}")
        }
        // Rook then finds it missing, and starts another.
        Chore::RemoveMonitor(name) => {
            change(toolbox, &["mon", "ok-to-rm"], &[&name]).await?;
            objects
                .delete_deployment(&format!("rook-ceph-mon-{name}"))
                .await?;
            change(toolbox, &["mon", "rm"], &[&name]).await?;
            format!("removed the monitor {name}")
        }
        Chore::RemoveHost(node) => {
            if state.osds_of(&node).is_empty() {
                change(toolbox, &["osd", "crush", "rm"], &[node.replace('.', "-")]).await?;
            }
            format!(
                "removed {node} from Ceph, and from Rook's storage.nodes: {}",
                json!(objects.unlist_node(&node).await?)
            )
        }
        Chore::Close(node) => {
            state.ledger.leaving.remove(&node);
            state.ledger.save(toolbox).await?;
            format!("nothing is left to do for {node}")
        }
    })
}

struct RookObjects<'a> {
    client: &'a Client,
    namespace: &'a str,
}

impl Objects for RookObjects<'_> {
    async fn delete_deployment(&mut self, name: &str) -> Result<(), Problem> {
        let deployments = Api::<Deployment>::namespaced(self.client.clone(), self.namespace);
        deployments
            .delete_if_present(name, &DeleteParams::default())
            .await
            .map(drop)
    }

    async fn unlist_node(&mut self, node: &str) -> Result<Vec<Value>, Problem> {
        let kind =
            ApiResource::from_gvk(&GroupVersionKind::gvk("ceph.rook.io", "v1", "CephCluster"));
        let clusters =
            Api::<CephCluster>::namespaced_with(self.client.clone(), self.namespace, &kind);
        let split = |cluster: &CephCluster| -> (Vec<_>, Vec<_>) {
            let listed = cluster
                .spec
                .storage
                .iter()
                .flat_map(|it| items(&it.nodes))
                .cloned();
            listed.partition(|it| it.name.as_deref() == Some(node))
        };
        let unlist = |cluster: &CephCluster| {
            let (gone, kept) = split(cluster);
            let patch = json!({"spec": {"storage": {"nodes": kept}}});
            Ok((!gone.is_empty()).then(|| cluster.unless_changed(patch)))
        };
        let mut removed = Vec::new();
        for cluster in clusters.list_if_served(&everything()).await? {
            removed.extend(split(&cluster).0.iter().map(|it| it.json().clone()));
            clusters.update(cluster.name(), unlist).await?;
        }
        Ok(removed)
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::ceph::chores::NodeUids;
    use crate::ceph::testing::{Recorder, departure_of_w4, stop};

    impl Objects for &Recorder {
        async fn delete_deployment(&mut self, name: &str) -> Result<(), Problem> {
            self.run(&["delete", name]).await.map(drop)
        }

        async fn unlist_node(&mut self, node: &str) -> Result<Vec<Value>, Problem> {
            self.run(&["unlist", node]).await.map(|_| Vec::new())
        }
    }

    #[tokio::main(flavor = "current_thread")]
    pub async fn tidying_stops_at_a_refusal_and_keeps_the_rest_in_the_ledger() {
        let all = [
            "mon ok-to-rm d",
            "delete rook-ceph-mon-d",
            "mon rm d",
            "osd safe-to-destroy 3",
            "delete rook-ceph-osd-3",
            "osd purge 3",
            "osd crush rm w4",
            "unlist w4",
            "config-key rm",
        ];
        for (refuses, count) in [
            ("ok-to-rm", 1),
            ("safe-to-destroy", 4),
            ("purge", 6),
            ("", 9),
        ] {
            let toolbox = Recorder {
                refuses,
                ..Recorder::default()
            };
            let mut state = departure_of_w4();
            stop(&mut state, "w4");
            for chore in chores(&state, &NodeUids::new(), 0) {
                if carry_out(&toolbox, &mut &toolbox, &mut state, chore)
                    .await
                    .is_err()
                {
                    break;
                }
            }
            assert_eq!(toolbox.calls(), all[..count]);
            assert_eq!(
                chores(&state, &NodeUids::new(), 0).is_empty(),
                refuses.is_empty()
            );
        }
    }
}
