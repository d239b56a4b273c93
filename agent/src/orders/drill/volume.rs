//! Runs a writer on a new volume, and measures how long it takes to write again on another node after its own was cut off.

mod objects;

use super::statistics::WriteStats;
use crate::containerd;
use crate::context::{Context, Done, Outcome};
use crate::json::lenient_structs;
use crate::kubernetes::api::Api;
use crate::kubernetes::objects::nodes::node_path;
use crate::kubernetes::types::{Event, Metadata, Node, Object, PersistentVolume, Pod};
use objects::{CLAIM, LABEL, NAMESPACE, POD, WRITER};
use quorate_proto::v1::{Code, Measured, Problem, VolumeDrill};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The resolution of the measurement.
const POLL: Duration = Duration::from_millis(200);
/// A kubelet that is cut off never answers.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);
const START_TIMEOUT: Duration = Duration::from_secs(120);
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(60);
/// The first progress line tells the coordinator that writes succeed. It is repeated because any line may be lost.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// Acknowledged writes required before the node may be cut off.
const MIN_WRITES: usize = 10;
const VOLUMES: &str = "/api/v1/persistentvolumes";
const IS_DEFAULT: &str = "storageclass.kubernetes.io/is-default-class";

lenient_structs! {
    struct StorageClass { metadata: Metadata, provisioner: String }
}

pub async fn run(context: &Context, order: &VolumeDrill) -> Done {
    let mut api = Api::new(&context.paths)?;
    let class = storage_class(&mut api, &order.storage_class).await?;
    if order.only_look {
        return own_namespace(&mut api).await.map(|_| Outcome::done());
    }
    // An earlier drill may have been interrupted.
    clean_up(&mut api).await?;
    let measured = measure(context, &mut api, order, &class).await;
    if let Err(problem) = clean_up(&mut api).await {
        context.say(problem.to_string());
    }
    measured.map(|measured| Outcome::with(|result| result.measured = Some(measured)))
}

/// The class that the drill uses. Its claim must get a new volume, because the drill deletes that afterwards.
async fn storage_class(api: &mut Api, wanted: &str) -> Result<String, Problem> {
    let classes: Vec<StorageClass> = api.list("/apis/storage.k8s.io/v1/storageclasses").await?;
    let name = |class: &StorageClass| class.metadata.name.clone();
    let refuse = |what: String| {
        let names = Vec::from_iter(classes.iter().map(name)).join(", ");
        let next = match classes.is_empty() {
            true => "install a storage driver first; see quorate-stateful(7)".to_owned(),
            false => format!("pass --storage-class with a suitable one of: {names}"),
        };
        Err(Problem::new(Code::InvalidDrill, what).next(next))
    };
    let is_default = |class: &&StorageClass| class.metadata.annotations.text(IS_DEFAULT) == "true";
    let class = match wanted {
        "" => classes
            .iter()
            .filter(is_default)
            .max_by_key(|class| class.metadata.creation_timestamp),
        _ => classes.iter().find(|it| name(it) == wanted),
    };
    let Some(class) = class else {
        return refuse(match wanted {
            "" => "the cluster has no default storage class".to_owned(),
            _ => format!("the storage class {wanted:?} does not exist"),
        });
    };
    let volumes: Vec<PersistentVolume> = api.list(VOLUMES).await?;
    let is_free = |it: &PersistentVolume| {
        it.spec.storage_class_name == name(class) && it.spec.claim_ref.name.is_empty()
    };
    if class.provisioner == "kubernetes.io/no-provisioner" || volumes.iter().any(is_free) {
        return refuse(format!(
            "the storage class {} would give the drill an existing volume, which may have data",
            name(class)
        ));
    }
    Ok(name(class))
}

async fn measure(
    context: &Context,
    api: &mut Api,
    order: &VolumeDrill,
    class: &str,
) -> Result<Measured, Problem> {
    let node: Node = api.get_or_empty(&node_path(&order.node)).await?;
    let image = sandbox_image(context, &node)?;
    let sets = format!("/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets");
    api.create("/api/v1/namespaces", &objects::namespace())
        .await?;
    api.create(&sets, &objects::writer(&node, &image, class))
        .await?;

    let begun = Instant::now();
    let mut stats = WriteStats::default();
    let first = loop {
        let pod: Pod = api.get_or_empty(&pod_path()).await?;
        if last_write(api).await.is_some() {
            break pod.metadata.uid;
        }
        if begun.elapsed() > START_TIMEOUT {
            return Err(stuck(
                api,
                Code::DrillUnanswered,
                format!("the writer did not start on {}", order.node),
            )
            .await);
        }
        sleep(POLL).await;
    };
    if let Some(volume) = own_volumes(api).await?.iter().find(|it| it.is_local()) {
        let what = format!(
            "the volume {} is bound to {}, so it would be lost with that node",
            volume.metadata.name, order.node
        );
        return Err(Problem::new(Code::DrillNothing, what)
            .next("use a storage class whose volumes other nodes can attach"));
    }
    api.merge(&format!("{sets}/{WRITER}"), &objects::elsewhere(&node))
        .await?;

    let begun = Instant::now();
    let mut newest = 0;
    let mut reported = None::<Instant>;
    let mut replaced = None;
    let second = loop {
        // A failed call is repeated, because this drill does not measure the API server's availability.
        let pod = api.get::<Pod>(&pod_path()).await.ok().flatten();
        match pod.as_ref().map(|it| (it.metadata.uid == first, it)) {
            Some((true, _)) => {
                for write in newest + 1..=last_write(api).await.unwrap_or(newest) {
                    stats.acknowledged(write, begun.elapsed());
                    newest = write;
                }
            }
            Some((false, pod)) => {
                replaced.get_or_insert(begun.elapsed());
                if last_write(api).await.is_some() {
                    break pod.spec.node_name.clone();
                }
            }
            None => {}
        }
        if stats.writes() >= MIN_WRITES
            && reported.is_none_or(|it| it.elapsed() >= PROGRESS_INTERVAL)
            && replaced.is_none()
        {
            context.say(format!(
                "{} writes acknowledged on {}",
                stats.writes(),
                order.node
            ));
            reported = Some(Instant::now());
        }
        let limit = START_TIMEOUT + Duration::from_secs(order.seconds.into());
        if context.time_left() < CLEANUP_TIMEOUT + LOG_TIMEOUT * 10
            || (replaced.is_none() && begun.elapsed() > limit)
        {
            return Err(match replaced {
                Some(_) => stuck(api, Code::DrillNotBack, "the writer did not start on another node".into()).await,
                None => Problem::new(Code::DrillNotBack, format!("the writer did not leave {}", order.node))
                    .because("the node was not declared dead while it was cut off")
                    .next("repeat the drill, and see in `quorate status` meanwhile what the policy waits for"),
            });
        }
        sleep(POLL).await;
    };
    let outage = stats.since_last(begun.elapsed());
    let log = api
        .text(&format!("{}/log", pod_path()), LOG_TIMEOUT * 5)
        .await;
    let log = log.ok_or_else(|| {
        Problem::new(
            Code::DrillUnanswered,
            "cannot read what the writer has found on its volume",
        )
    })?;
    let found = BTreeSet::from_iter(objects::numbers(&log, "found"));
    Ok(Measured {
        longest_gap_ms: super::statistics::ms(outage),
        detail: second,
        volumes: 1,
        ..stats.measured(&found, outage)
    })
}

/// Every node has this image, also at an air-gapped site.
fn sandbox_image(context: &Context, node: &Node) -> Result<String, Problem> {
    let usual = containerd::host_config::current(&context.paths).sandbox_image();
    let image = node.sandbox_image(usual.as_deref()).map(str::to_owned);
    image.ok_or_else(|| {
        Problem::new(Code::DrillNothing, "cannot find the node's sandbox image")
            .next("set sandbox_image in containerd's configuration")
    })
}

fn pod_path() -> String {
    format!("/api/v1/namespaces/{NAMESPACE}/pods/{POD}")
}

/// The newest write that the writer has acknowledged. It has then acknowledged all earlier ones too.
async fn last_write(api: &Api) -> Option<u32> {
    objects::numbers(&last_line(api).await?, "wrote").last()
}

async fn last_line(api: &Api) -> Option<String> {
    let path = format!("{}/log?tailLines=1", pod_path());
    api.text(&path, LOG_TIMEOUT).await
}

/// Explains a failure with Kubernetes' last warning, or else with the writer's last words.
async fn stuck(api: &mut Api, code: Code, what: String) -> Problem {
    let events = format!("/api/v1/namespaces/{NAMESPACE}/events?fieldSelector=type%3DWarning");
    let events: Vec<Event> = api.list(&events).await.unwrap_or_default();
    let log = last_line(api).await;
    let warning = events
        .into_iter()
        .max_by_key(|it| it.last_timestamp)
        .map(|it| it.message);
    let cause = Vec::from_iter(warning.into_iter().chain(log)).join("; ");
    let what = if cause.is_empty() {
        what
    } else {
        format!("{what}: {}", cause.trim())
    };
    Problem::new(code, what).next(
        "check the storage driver and the kubelet's serving certificate, then repeat the drill",
    )
}

async fn own_volumes(api: &mut Api) -> Result<Vec<PersistentVolume>, Problem> {
    let mut volumes: Vec<PersistentVolume> = api.list(VOLUMES).await?;
    volumes.retain(|it| it.spec.claim_ref.qualified_name() == format!("{NAMESPACE}/{CLAIM}"));
    Ok(volumes)
}

/// Whether the drill's namespace exists. One that someone else has made is an error.
async fn own_namespace(api: &mut Api) -> Result<bool, Problem> {
    match api
        .get::<Object>(&format!("/api/v1/namespaces/{NAMESPACE}"))
        .await?
    {
        Some(it) if it.metadata.labels.get(LABEL).is_none() => Err(Problem::new(
            Code::InvalidDrill,
            format!("the namespace {NAMESPACE} exists, and no drill has made it"),
        )
        .next("delete it if you do not need it")),
        found => Ok(found.is_some()),
    }
}

async fn clean_up(api: &mut Api) -> Result<(), Problem> {
    if !own_namespace(api).await? {
        return Ok(());
    }
    let provisioned = |it: &&PersistentVolume| {
        it.metadata
            .annotations
            .get("pv.kubernetes.io/provisioned-by")
            .is_some()
    };
    for volume in own_volumes(api).await?.iter().filter(provisioned) {
        let patch = json!({"spec": {"persistentVolumeReclaimPolicy": "Delete"}});
        api.merge(&format!("{VOLUMES}/{}", volume.metadata.name), &patch)
            .await?;
    }
    api.delete(&format!("/api/v1/namespaces/{NAMESPACE}"))
        .await?;
    let begun = Instant::now();
    while own_namespace(api).await? {
        if begun.elapsed() > CLEANUP_TIMEOUT {
            let what = format!("the namespace {NAMESPACE} is still being deleted");
            return Err(Problem::new(Code::DrillChanged, what)
                .next(format!("kubectl describe namespace {NAMESPACE}")));
        }
        sleep(POLL * 5).await;
    }
    Ok(())
}
