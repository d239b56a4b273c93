//! Runs a writer on a new volume, and measures how long it takes to write again on another node after its own was cut off.

mod objects;

use super::statistics::WriteStats;
use crate::containerd;
use crate::context::{Context, Done, Outcome};

use crate::kubernetes::claims::objects::{PROVISIONED_BY, owner};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Event, Namespace, Node, PersistentVolume, Pod};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::LogParams;
use objects::{CLAIM, LABEL, NAMESPACE, POD, WRITER};
use quorate_proto::v1::{Code, Measured, Problem, VolumeDrill};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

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
const IS_DEFAULT: &str = "storageclass.kubernetes.io/is-default-class";

pub async fn run(context: &Context, order: &VolumeDrill) -> Done {
    let client = &client::admin(&context.paths)?;
    let class = storage_class(client, &order.storage_class).await?;
    if order.only_look {
        return own_namespace(client).await.map(|_| Outcome::done());
    }
    // An earlier drill may have been interrupted.
    clean_up(client).await?;
    let measured = measure(context, client, order, &class).await;
    if let Err(problem) = clean_up(client).await {
        context.say(problem.to_string());
    }
    measured.map(|measured| Outcome::with(|result| result.measured = Some(measured)))
}

/// The class that the drill uses. Its claim must get a new volume, because the drill deletes that afterwards.
async fn storage_class(client: &Client, wanted: &str) -> Result<String, Problem> {
    let classes: Vec<StorageClass> = all_of(client).await?;
    let name = |class: &StorageClass| class.name_any();
    let refuse = |what: String| {
        let names = Vec::from_iter(classes.iter().map(name)).join(", ");
        let next = match classes.is_empty() {
            true => "install a storage driver first; see quorate-stateful(7)".to_owned(),
            false => format!("pass --storage-class with a suitable one of: {names}"),
        };
        Err(Problem::new(Code::InvalidDrill, what).next(next))
    };
    let is_default = |class: &&StorageClass| class.annotation(IS_DEFAULT) == Some("true");
    let class = match wanted {
        "" => classes
            .iter()
            .filter(is_default)
            .max_by_key(|class| class.metadata.creation_timestamp.timestamp()),
        _ => classes.iter().find(|it| name(it) == wanted),
    };
    let Some(class) = class else {
        return refuse(match wanted {
            "" => "the cluster has no default storage class".to_owned(),
            _ => format!("the storage class {wanted:?} does not exist"),
        });
    };
    let volumes: Vec<PersistentVolume> = all_of(client).await?;
    let is_free = |it: &PersistentVolume| {
        text(&it.spec().storage_class_name) == class.name() && owner(it).name.is_empty()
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
    client: &Client,
    order: &VolumeDrill,
    class: &str,
) -> Result<Measured, Problem> {
    let node = Api::<Node>::all(client.clone())
        .get(&order.node)
        .await
        .map_err(client::problem)?;
    let image = sandbox_image(context, &node)?;
    let sets = Api::<StatefulSet>::namespaced(client.clone(), NAMESPACE);
    namespaces(client)
        .create_from(&objects::namespace())
        .await?;
    sets.create_from(&objects::writer(&node, &image, class))
        .await?;

    let begun = Instant::now();
    let mut stats = WriteStats::default();
    let first = loop {
        if let Some(pod) = pods(client).find(POD).await?
            && last_write(client).await.is_some()
        {
            break pod.uid_str().to_owned();
        }
        if begun.elapsed() > START_TIMEOUT {
            return Err(stuck(
                client,
                Code::DrillUnanswered,
                format!("the writer did not start on {}", order.node),
            )
            .await);
        }
        sleep(POLL).await;
    };
    if let Some(volume) = own_volumes(client).await?.iter().find(|it| it.is_local()) {
        let what = format!(
            "the volume {} is bound to {}, so it would be lost with that node",
            volume.name(),
            order.node
        );
        return Err(Problem::new(Code::DrillNothing, what)
            .next("use a storage class whose volumes other nodes can attach"));
    }
    sets.merge(WRITER, &objects::elsewhere(&node)).await?;

    let begun = Instant::now();
    let mut newest = 0;
    let mut reported = None::<Instant>;
    let mut replaced = None;
    let second = loop {
        // A failed call is repeated, because this drill does not measure the API server's availability.
        let pod = pods(client).find(POD).await.ok().flatten();
        match pod.as_ref().map(|it| (it.uid_str() == first, it)) {
            Some((true, _)) => {
                for write in newest + 1..=last_write(client).await.unwrap_or(newest) {
                    stats.acknowledged(write, begun.elapsed());
                    newest = write;
                }
            }
            Some((false, pod)) => {
                replaced.get_or_insert(begun.elapsed());
                if last_write(client).await.is_some() {
                    break pod.node_name().to_owned();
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
                Some(_) => stuck(client, Code::DrillNotBack, "the writer did not start on another node".into()).await,
                None => Problem::new(Code::DrillNotBack, format!("the writer did not leave {}", order.node))
                    .because("the node was not declared dead while it was cut off")
                    .next("repeat the drill, and see in `quorate status` meanwhile what the policy waits for"),
            });
        }
        sleep(POLL).await;
    };
    let outage = stats.since_last(begun.elapsed());
    let log = pods(client).logs(POD, &LogParams::default()).await;
    let log = log.map_err(|_| {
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

fn pods(client: &Client) -> Api<Pod> {
    Api::namespaced(client.clone(), NAMESPACE)
}

fn namespaces(client: &Client) -> Api<Namespace> {
    Api::all(client.clone())
}

/// The newest write that the writer has acknowledged. It has then acknowledged all earlier ones too.
async fn last_write(client: &Client) -> Option<u32> {
    objects::numbers(&last_line(client).await?, "wrote").last()
}

async fn last_line(client: &Client) -> Option<String> {
    let last = LogParams {
        tail_lines: Some(1),
        ..LogParams::default()
    };
    timeout(LOG_TIMEOUT, pods(client).logs(POD, &last))
        .await
        .ok()?
        .ok()
}

/// Explains a failure with Kubernetes' last warning, or else with the writer's last words.
async fn stuck(client: &Client, code: Code, what: String) -> Problem {
    let warnings = ListParams::default().fields("type=Warning");
    let events = Api::<Event>::namespaced(client.clone(), NAMESPACE);
    let events = events.list_all(&warnings).await.unwrap_or_default();
    let log = last_line(client).await;
    let warning = events
        .into_iter()
        .max_by_key(|it| it.last_timestamp.timestamp())
        .and_then(|it| it.message);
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

async fn own_volumes(client: &Client) -> Result<Vec<PersistentVolume>, Problem> {
    let mut volumes: Vec<PersistentVolume> = all_of(client).await?;
    volumes.retain(|it| owner(it).qualified_name() == format!("{NAMESPACE}/{CLAIM}"));
    Ok(volumes)
}

/// Whether the drill's namespace exists. One that someone else has made is an error.
async fn own_namespace(client: &Client) -> Result<bool, Problem> {
    match namespaces(client).find(NAMESPACE).await? {
        Some(it) if it.label(LABEL).is_none() => Err(Problem::new(
            Code::InvalidDrill,
            format!("the namespace {NAMESPACE} exists, and no drill has made it"),
        )
        .next("delete it if you do not need it")),
        found => Ok(found.is_some()),
    }
}

async fn clean_up(client: &Client) -> Result<(), Problem> {
    if !own_namespace(client).await? {
        return Ok(());
    }
    let provisioned = |it: &&PersistentVolume| it.annotation(PROVISIONED_BY).is_some();
    let volumes = Api::<PersistentVolume>::all(client.clone());
    for volume in own_volumes(client).await?.iter().filter(provisioned) {
        let patch = json!({"spec": {"persistentVolumeReclaimPolicy": "Delete"}});
        volumes.merge(volume.name(), &patch).await?;
    }
    namespaces(client)
        .delete_if_present(NAMESPACE, &DeleteParams::default())
        .await?;
    let begun = Instant::now();
    while own_namespace(client).await? {
        if begun.elapsed() > CLEANUP_TIMEOUT {
            let what = format!("the namespace {NAMESPACE} is still being deleted");
            return Err(Problem::new(Code::DrillChanged, what)
                .next(format!("kubectl describe namespace {NAMESPACE}")));
        }
        sleep(POLL * 5).await;
    }
    Ok(())
}
