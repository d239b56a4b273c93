//! A pod that others replace: evicted, so that its disruption budget holds, and waited for until its successor is ready with its volumes.

use crate::context::{Context, Done, Outcome};
use crate::json::array;
use crate::kube::api::Api;
use crate::kube::objects;
use crate::kubeadm::ownership;
use quorate_proto::v1::{Measured, Problem, ReplacePod};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// What is measured is as exact as this.
const POLL: Duration = Duration::from_millis(200);
/// Of the order's time, so that the reason comes and not only its end.
const REST: Duration = Duration::from_secs(10);

pub async fn run(context: &Context, order: &ReplacePod) -> Done {
    ownership::require(context)?;
    let mut api = Api::new(&context.paths)?;
    let pods = format!("/api/v1/namespaces/{}/pods", order.namespace);
    let path = format!("{pods}/{}", order.name);
    let pod = api.get(&path).await?.ok_or_else(|| {
        Problem::new("missing-pod", "there is no such pod")
            .at(&path)
            .next(format!("kubectl get pods --namespace {}", order.namespace))
    })?;
    let before = api.get(&pods).await?.unwrap_or_default();
    let kin = Kin::of(&pod)?;
    kin.may_go(&pod, &before, order.accept_downtime)?;
    if order.only_look {
        return Ok(Outcome::done());
    }
    let volumes = volumes(&mut api, order, &pod).await?;
    evict(&mut api, &path, order, &pod).await?;
    context.say(format!("evicted {}/{}", order.namespace, order.name));
    let (begun, wanted) = (Instant::now(), kin.ready(&before).len());
    let mut none_since: Option<Instant> = None;
    let mut none = Duration::ZERO;
    let successor = loop {
        // One list that fails is looked at again: that the API answers is not what is measured here.
        if let Ok(Some(now)) = api.get(&pods).await {
            let ready = kin.ready(&now);
            match (ready.is_empty(), none_since) {
                (true, None) => none_since = Some(Instant::now()),
                (false, Some(since)) => (none, none_since) = (none.max(since.elapsed()), None),
                (true, Some(_)) | (false, None) => {}
            }
            let new = ready.iter().find(|it| !kin.ready(&before).contains(it));
            if let Some(new) = new.filter(|_| ready.len() >= wanted) {
                break new.1.clone();
            }
        }
        if context.time_left() < REST {
            return Err(Problem::new("drill-not-back", "no successor became ready")
                .at(&path)
                .next(format!("kubectl get pods --namespace {}", order.namespace)));
        }
        tokio::time::sleep(POLL).await;
    };
    let away = begun.elapsed();
    let after = api.get(&format!("{pods}/{successor}")).await?;
    let after = self::volumes(&mut api, order, &after.unwrap_or_default()).await?;
    let mut outcome = Outcome::done();
    outcome.result.measured = Some(Measured {
        longest_gap_ms: ms(none),
        away_ms: ms(away),
        volumes: count(volumes.len()),
        lost: count(volumes.iter().filter(|it| !has(&after, it)).count()),
        detail: successor,
        ..Measured::default()
    });
    Ok(outcome)
}

fn count(it: usize) -> u32 {
    u32::try_from(it).unwrap_or(u32::MAX)
}

fn ms(it: Duration) -> u64 {
    u64::try_from(it.as_millis()).unwrap_or(u64::MAX)
}

fn has(volumes: &BTreeMap<String, String>, one: &(&String, &String)) -> bool {
    volumes.get(one.0) == Some(one.1)
}

/// Pods of one controller, which makes a new one for each that goes.
struct Kin {
    controller: String,
    name: String,
}

impl Kin {
    fn of(pod: &Value) -> Result<Self, Problem> {
        let mut owners = array(&pod["metadata"]["ownerReferences"]).iter();
        // A mirror of a static pod belongs to its Node.
        let controller = owners.find(|it| it["controller"] == true && it["kind"] != "Node");
        let text = |field: &str| Some(controller?[field].as_str()?.to_owned());
        let found = text("uid").zip(text("name"));
        let (controller, name) = found.ok_or_else(|| {
            Problem::new("refused-alone", "nobody would replace this pod")
                .because("it has no controller: no Deployment, StatefulSet or the like made it")
                .next("choose a pod that one of these has made")
        })?;
        Ok(Kin { controller, name })
    }

    /// Uid and name of each that serves and is not about to go.
    fn ready(&self, list: &Value) -> Vec<(String, String)> {
        let pods = array(&list["items"]).iter();
        let ready = |pod: &&Value| {
            let mut owners = array(&pod["metadata"]["ownerReferences"]).iter();
            owners.any(|it| it["uid"] == self.controller.as_str())
                && objects::is_ready(pod)
                && pod["metadata"]["deletionTimestamp"].is_null()
        };
        let text = |pod: &Value, field: &str| {
            let text = pod["metadata"][field].as_str();
            text.unwrap_or_default().to_owned()
        };
        pods.filter(ready)
            .map(|pod| (text(pod, "uid"), text(pod, "name")))
            .collect()
    }

    fn may_go(&self, pod: &Value, list: &Value, accept_downtime: bool) -> Result<(), Problem> {
        let ready = self.ready(list);
        let own = pod["metadata"]["uid"].as_str().unwrap_or_default();
        if !ready.iter().any(|(uid, _)| uid == own) {
            return Err(Problem::new("refused-unwell", "the pod is not ready")
                .because("a drill is for a workload that is well"));
        }
        if ready.len() == 1 && !accept_downtime {
            return Err(Problem::new(
                "refused-downtime",
                format!("no other pod of {} is ready", self.name),
            )
            .because("nobody would serve until its successor does")
            .next(
                "more replicas make that safe; to see the downtime all the same: --accept-downtime",
            ));
        }
        Ok(())
    }
}

/// Each claim of the pod, and the volume that is bound to it.
async fn volumes(
    api: &mut Api,
    order: &ReplacePod,
    pod: &Value,
) -> Result<BTreeMap<String, String>, Problem> {
    let mut volumes = BTreeMap::new();
    let mounted = pod["spec"]["volumes"].as_array().cloned();
    for volume in mounted.unwrap_or_default() {
        let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str() else {
            continue;
        };
        let namespace = &order.namespace;
        let path = format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims/{claim}");
        let claimed = api.get(&path).await?.unwrap_or_default();
        let bound = claimed["spec"]["volumeName"].as_str().unwrap_or_default();
        volumes.insert(claim.to_owned(), bound.to_owned());
    }
    Ok(volumes)
}

async fn evict(api: &mut Api, path: &str, order: &ReplacePod, pod: &Value) -> Result<(), Problem> {
    let eviction = json!({
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"name": order.name, "namespace": order.namespace},
        "deleteOptions": {"preconditions": {"uid": pod["metadata"]["uid"]}},
    });
    match api.create(&format!("{path}/eviction"), &eviction).await? {
        Some(_) => Ok(()),
        None => Err(Problem::new("drill-changed", "the pod was replaced meanwhile").at(path)),
    }
}
