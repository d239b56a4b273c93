//! An upgrade of quorate changes nothing in a cluster whose file is unchanged. If a digest changed, that step would be repeated on every node.

use crate::outputs::undecorate;
use crate::release::{Release, V0_1, V0_2, V0_3, V0_4, V0_5, contains, json, name};
use anyhow::{Context, Result, anyhow, ensure};
use quorate_access::sessions::Share;
use quorate_artifacts::Artifacts;
use quorate_engine::Engine;
use quorate_engine::agents::{AgentEvent, AgentState, Agents};
use quorate_engine::shared::{Clock, Shared};
use quorate_proto::limits::PROTOCOL;
use quorate_proto::sync::lock;
use quorate_proto::v1::coordinator_message::Message;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    ConfigureLoadBalancer, CoordinatorMessage, NodeReport, PlanRequest, PlanResponse, Problem,
};
use quorate_state::artifacts::ArtifactChooser;
use quorate_state::{desired, migrations, updates};
use quorate_store::{SimulatedDisk, Store};
use serde_json::{Value, from_value, json, to_value};
use std::fs;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

/// How long the engine runs, in virtual time. It outlasts the waits that follow a coordinator's start.
const OBSERVED: Duration = Duration::from_secs(600);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Upgraded agents that still find what the release's agents have reported. They note what they are told to do.
struct Recorded {
    agents: Vec<AgentState>,
    clock: Clock,
    ordered: Mutex<Vec<String>>,
}

impl Recorded {
    fn ordered(&self) -> MutexGuard<'_, Vec<String>> {
        lock(&self.ordered)
    }
}

#[tonic::async_trait]
impl Agents for Recorded {
    fn all(&self) -> Vec<AgentState> {
        let now = (self.clock)();
        let fresh = |agent: &AgentState| AgentState {
            last_seen_ms: now,
            reported_ms: now,
            ..agent.clone()
        };
        self.agents.iter().map(fresh).collect()
    }

    fn get(&self, name: &str) -> Option<AgentState> {
        self.all().into_iter().find(|it| it.name == name)
    }

    fn send(&self, name: &str, message: CoordinatorMessage) -> Result<(), Problem> {
        if let Some(Message::Delivery(delivery)) = message.message {
            let action = delivery.order.and_then(|it| it.action);
            // A plan asks which objects have been deleted, and that changes nothing.
            if !matches!(action, Some(Action::ListMissing(_))) {
                let kind = action.map(|action| action.kind());
                self.ordered().push(format!("{name}: {kind:?}"));
            }
        }
        Ok(())
    }

    async fn revoke(&self, _: &str, name: &str, _: &str) -> Result<(), Problem> {
        self.ordered().push(format!("{name}: revoked"));
        Ok(())
    }
}

fn request(release: &Release, file: &str) -> Result<PlanRequest> {
    let folder = release.path("files");
    let text = fs::read_to_string(folder.join(file))?;
    quorate_cli::plan_request(text, &folder, file).map_err(|it| anyhow!("{it:?}"))
}

/// Runs today's engine on a backup and on the reports of that time, and then plans the file. Returns the plan and the orders that were sent.
async fn upgrade(
    release: &Release,
    backup: &str,
    file: &str,
) -> Result<(PlanResponse, Vec<String>)> {
    let records = release.backup(backup)?.records;
    let mut agents = Vec::new();
    let mut reported_ms = 0;
    for path in release.list(format!("reports/{backup}"))? {
        let name = name(&path);
        let mut report = json(&path)?;
        undecorate(&mut report);
        let report: NodeReport = from_value(report)?;
        reported_ms = reported_ms.max(u64::try_from(report.unix_ms)?);
        agents.push(AgentState {
            node_id: from_value(records[&format!("node-name/{name}")].clone())?,
            name,
            connected: true,
            report: Some(Arc::new(report)),
            protocol: PROTOCOL,
            ..AgentState::default()
        });
    }
    let store = Arc::new(Store::simulated(&SimulatedDisk::new(Box::new(|_, _| {
        Duration::ZERO
    }))));
    store.commit(release.backup(backup)?.transaction()?).await?;
    migrations::migrate(&store).await?;
    let artifacts = Artifacts::open(release.path("artifacts"), Arc::clone(&store))?;
    let artifacts = ArtifactChooser::new(Arc::new(artifacts), Arc::clone(&store));

    let start = Instant::now();
    let clock: Clock = Arc::new(move || reported_ms + start.elapsed().as_millis() as u64);
    let recorded = Arc::new(Recorded {
        agents,
        clock: Arc::clone(&clock),
        ordered: Mutex::default(),
    });
    let epoch = from_value::<u64>(records["meta/epoch"].clone())? + 1;
    let shared = Shared::new(
        store,
        recorded.clone(),
        Arc::new(artifacts),
        epoch,
        "today",
        clock,
    );
    let (events, received) = mpsc::channel(16);
    let engine = Engine::start_with(shared, received)?;
    for agent in &recorded.agents {
        let connected = AgentEvent::Connected(agent.name.clone(), Share::default());
        events.send(connected).await?;
    }
    while start.elapsed() < OBSERVED {
        for agent in &recorded.agents {
            events
                .send(AgentEvent::Reported(agent.name.clone()))
                .await?;
        }
        sleep(REPORT_INTERVAL).await;
    }
    let plan = engine.plan("admin/root", request(release, file)?).await?;
    engine.stop();
    let ordered = recorded.ordered().clone();
    Ok((plan, ordered))
}

#[tokio::test(start_paused = true)]
async fn the_unchanged_file_plans_nothing_and_no_order_is_sent() -> Result<()> {
    for (commit, backup, file) in [
        (V0_2, "final", "kubeadm.yaml"),
        (V0_2, "adopted", "adopted.yaml"),
        (V0_3, "final", "kubeadm.yaml"),
        (V0_3, "standbys", "kubeadm.yaml"),
        (V0_4, "updated", "updated.yaml"),
        (V0_4, "final", "wiki.yaml"),
        (V0_4, "highly-available", "highly-available.yaml"),
        (V0_5, "installed", "installed.yaml"),
        (V0_5, "updated", "updated.yaml"),
        (V0_5, "rolled-back", "rolled-back.yaml"),
        (V0_5, "final", "wiki.yaml"),
    ] {
        let release = Release::unpack(commit)?;
        let (plan, ordered) = upgrade(&release, backup, file).await?;
        ensure!(ordered.is_empty(), "{commit} {backup}: {ordered:?}");
        ensure!(plan.nothing_to_do && plan.refusals.is_empty(), "{plan:#?}");
        ensure!(
            plan.stages.is_empty() && plan.changes.is_empty(),
            "{plan:#?}"
        );
        ensure!(plan.pending_settings.is_empty(), "{plan:#?}");
        ensure!(plan.revision == release.backup(backup)?.cluster(&plan.cluster)?.revision);
    }
    Ok(())
}

/// Shows that the test above would notice a digest that has changed.
#[tokio::test(start_paused = true)]
async fn another_digest_is_noticed() -> Result<()> {
    for marker in [
        "load_balancer",
        "local_proxy",
        "packages",
        "images",
        "configured_nodes/w1",
    ] {
        let release = Release::unpack(V0_2)?;
        let path = release.path("reports/final/n1.json");
        let report = json(&path)?;
        let digest = report["marks"]
            .pointer(&format!("/{marker}"))
            .context(marker)?
            .to_string();
        fs::write(
            &path,
            fs::read_to_string(&path)?.replace(&digest, r#""other""#),
        )?;
        let (plan, ordered) = upgrade(&release, "final", "kubeadm.yaml").await?;
        ensure!(!plan.nothing_to_do, "{marker}: {plan:#?}");
        // Proxies are reconfigured without an apply.
        let is_proxy = ["load_balancer", "local_proxy"].contains(&marker);
        ensure!(!is_proxy || !ordered.is_empty(), "{marker}: no order");
    }
    Ok(())
}

#[test]
fn absent_fields_keep_their_meaning() -> Result<()> {
    let release = Release::unpack(V0_2)?;
    for (backup, cluster) in [("bare", "bare"), ("etcd", "store")] {
        let old = release.backup(backup)?.cluster(cluster)?.spec;
        let file = request(&release, &format!("{backup}.yaml"))?;
        let address = |_: &str| Some("10.77.0.13".to_owned());
        let new = quorate_spec::resolve::resolve(&file.file, &file.attachments, &address);
        ensure!(new.as_ref() == Ok(&old), "{old:#?} became {new:#?}");
    }
    Ok(())
}

/// A node that has joined is not checked or installed again, so a plan does not show all of these.
#[test]
fn digests_match_the_markers_of_0_2() -> Result<()> {
    let release = Release::unpack(V0_2)?;
    for (backup, cluster, agent, markers) in [
        (
            "joining",
            "kube",
            "n1-formed",
            "preflight install images packages files authority init finished manifests",
        ),
        (
            "final",
            "kube",
            "n1",
            "install images packages files finished manifests",
        ),
        (
            "final",
            "kube",
            "w1",
            "install images packages files worker",
        ),
        (
            "adopted",
            "kube",
            "n1-adopted",
            "install images packages finished",
        ),
        (
            "bare",
            "bare",
            "e1-forming",
            "preflight install images packages authority",
        ),
        (
            "etcd",
            "store",
            "e2-forming",
            "preflight install images packages",
        ),
    ] {
        let record = release.backup(backup)?.cluster(cluster)?;
        let desired = desired::desired_state(&record);
        let mut nodes = desired.nodes.iter();
        let node = nodes
            .find(|it| agent.starts_with(&it.name.0))
            .context(agent)?;
        let mut configs = record.spec.nodes.iter().map(|it| &it.config);
        let config = configs.find(|it| it.name == node.name.0).context(agent)?;
        let once = desired::once_marker(&record, &node.name);
        let new = json!({
            "preflight": node.markers.preflight, "install": node.markers.install,
            "images": node.markers.images, "packages": node.markers.packages,
            "authority": once, "init": once, "finished": once, "worker": once,
            "files": updates::files_digest(&record, config), "manifests": desired::digest(&record.spec.manifests),
        });
        let old = json(&release.agent(agent).join("marks.json"))?;
        for marker in markers.split(' ') {
            contains(&old[marker], &new[marker]).with_context(|| format!("{marker} of {agent}"))?;
        }
    }
    Ok(())
}

#[test]
fn digests_match_the_markers_of_0_1() -> Result<()> {
    let release = Release::unpack(V0_1)?;
    let backup = release.backup("final")?;
    let mut all = json!({});
    for cluster in ["prod", "kube"] {
        let record = backup.cluster(cluster)?;
        let desired = desired::desired_state(&record);
        all[format!("cluster/{cluster}")] = to_value(&desired.manifests)?;
        for node in desired.nodes.iter() {
            all[&node.name.0] = json!({
                "preflight": node.markers.preflight,
                "install": node.markers.install,
                "images": node.markers.images,
                "configure": node.markers.configure,
                "once": desired::once_marker(&record, &node.name),
                "prepared": desired::prepare_marker(&record, &node.name),
            });
        }
    }
    let state = |node: &str| release.agent(node);
    // The node's newest order of this kind. Order IDs sort by time.
    let order = |node: &str, kind: &str| -> Result<Value> {
        let mut files = release.list(state(node).join("orders"))?;
        files.sort();
        let entries = files.iter().rev().filter_map(|file| json(file).ok());
        let mut actions = entries.map(|mut it| it["order"]["action"][kind].take());
        actions.find(Value::is_object).context("no such order")
    };
    for node in ["n1", "lb", "n3", "w1"] {
        let markers = json(&state(node).join("marks.json"))?;
        // The kubeadm nodes never finished installing, so the digest is taken from the order.
        let install = &order(node, "Install")?["digest"];
        let old = json!({"preflight": markers["preflight"], "install": install, "images": ""});
        contains(&old, &all[node]).context(node)?;
    }
    // An etcd member has the same digest in all markers of steps that run once.
    let once = &json(&state("n1").join("marks.json"))?["finished"];
    contains(&json!({"once": once, "prepared": once}), &all["n1"])?;

    let mut balancer: ConfigureLoadBalancer = from_value(order("lb", "ConfigureLoadBalancer")?)?;
    balancer.digest.clear();
    let markers = json(&state("lb").join("marks.json"))?;
    ensure!(markers["load_balancer"] == desired::digest(&balancer).0);

    contains(&json(&release.path("kubeadm-digests.json"))?, &all)
}
