//! Tests what the simulation cannot do to volumes: the restore of a site, a purge and a reset. The model's ledger judges the data.

use super::*;
use quorate_model::volumes::{Content, Directory};
use quorate_planner::model::{self, ClaimUid, DirectoryState, Observed};
use quorate_proto::v1::switch_volumes_request::To;
use quorate_proto::v1::{
    ImportVolumeHeader, ListVolumesRequest, LocalClass, RemovalRequest, Restore,
    SwitchVolumesRequest,
};
use quorate_proto::volumes::DirectoryPath;

const STORAGE: &str = "storage: {local: {}}\n";
const ID: &str = "01JZZZZZZZZZZZZZZZZZZZZZZZ";
const TWO: [&str; 2] = ["n1", "n2"];

/// Returns the UIDs of its claims once it has written to them.
async fn start_workload(world: &World, name: &str, claims: usize) -> Vec<String> {
    let uids = world.state().create_workload(name, claims);
    await_pod(world, name).await;
    uids
}

async fn await_pod(world: &World, name: &str) {
    until(name, || world.state().runs_on(name).is_some()).await;
    sleep_secs(2).await;
}

fn violations(world: &World) -> String {
    let found = world.state().volumes.ledger.violations.clone();
    Vec::from_iter(found).join("\n")
}

#[tokio::test(start_paused = true)]
async fn the_agent_accepts_the_paths_that_the_planner_chooses() {
    let more = "storage: {local: {directory: /data/volumes/}}\n";
    let (world, _, engine) = bootstrap(World::new(&TWO), kubeadm_file(1, more)).await;
    assert_eq!(world.state().kubernetes.storage.class, LocalClass::Default);
    let uid = start_workload(&world, "db", 1).await.remove(0);
    let record = cluster_record(&engine);
    let wanted = quorate_state::desired::desired_state(&record).volumes;
    let claim = model::Claim {
        uid: ClaimUid(uid.clone()),
        ..model::Claim::default()
    };
    for id in [None, Some(ID)] {
        let made = wanted.directory(&claim, id, DirectoryState::Copy, Time(0));
        let expected = DirectoryPath {
            root: &format!("/data/volumes/{}", record.id),
            claim_uid: &uid,
            id,
        };
        assert_eq!(DirectoryPath::parse(&made.path), Some(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn the_list_does_not_wait_long_for_a_cluster_that_is_down() {
    let (world, _, engine) = bootstrap(World::new(&TWO), kubeadm_file(1, STORAGE)).await;
    set_alive(&world, &TWO, false);
    sleep_secs(60).await;
    let start = tokio::time::Instant::now();
    let listed = accepted(engine.list_volumes(WHO, ListVolumesRequest::default())).await;
    assert_eq!(listed.unknown.len(), 1);
    assert!(start.elapsed().as_secs() < 3);
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_cluster_loses_its_volumes_only_on_request() {
    use quorate_proto::v1::order::Action;
    for (delete_volumes, promise) in [(false, "the volumes stay"), (true, "are deleted with")] {
        let in_directory =
            |path| kubeadm_file(1, &format!("storage: {{local: {{directory: {path}}}}}\n"));
        let (world, _, engine) = bootstrap(World::new(&TWO), in_directory("/earlier")).await;
        start_workload(&world, "db", 1).await;
        converge(&engine, in_directory("/later")).await;
        sleep_secs(30).await;
        let id = cluster_record(&engine).id;
        let roots = ["/earlier", "/later"].map(|directory| format!("{directory}/{id}"));

        let mut request = forgetting(true);
        request.delete_volumes = delete_volumes;
        let plan = accepted(engine.plan_power(WHO, request.clone())).await;
        assert_contains(&plan.warnings.concat(), promise);
        assert_contains(
            &plan.warnings.concat(),
            &format!("{id}/quorate-encryption.json"),
        );
        assert_contains(&plan.warnings.concat(), &roots.join(", "));
        done(
            &engine,
            &accepted(engine.set_power(WHO, request)).await.operation,
        )
        .await;
        let ordered = world
            .state()
            .deliveries
            .iter()
            .find_map(|it| match &it.0.action {
                Some(Action::Reset(reset)) if reset.is_forgotten => {
                    Some(reset.volume_roots.clone())
                }
                _ => None,
            });
        let expected = if delete_volumes { &roots[..] } else { &[] };
        assert_eq!(ordered.as_deref(), Some(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn a_purge_leaves_the_only_copy_to_a_person() {
    let more = format!("{STORAGE}deadNodes: {{policy: purge, purgeAfter: 5m}}\n");
    let file = kubeadm_cluster("v1.33.13", &kubeadm_nodes(3, 2), &more);
    let (world, _, engine) = bootstrap(World::new(&["n1", "n2", "n3", "n4", "n5"]), file).await;
    start_workload(&world, "db", 1).await;
    sleep_secs(120).await;
    set_alive(&world, &["n4"], false);
    sleep_secs(420).await;
    let postponed = format!("{:?}", status(&engine).await.postponed);
    assert_contains(&postponed, "only copy of default/db-0");
    assert_eq!(violations(&world), "");

    let request = RemovalRequest {
        lose_volumes: owned(&["default/db-0"]),
        ..dead(removal("n4"))
    };
    remove(&engine, request).await;
    sleep_secs(1).await;
    assert_contains(&violations(&world), "the only copy of default/db-0");
}

#[tokio::test(start_paused = true)]
async fn a_reset_of_the_cluster_deletes_no_data() {
    let (world, _, engine) = bootstrap(World::new(&TWO), kubeadm_file(1, STORAGE)).await;
    start_workload(&world, "db", 1).await;
    succeeds(&engine, engine.set_power(WHO, forgetting(true))).await;
    assert_eq!(count_orders(&world, "reset"), 2);
    assert_eq!(violations(&world), "");
}

#[tokio::test(start_paused = true)]
async fn a_failed_carry_returns_the_pods_and_the_same_command_finishes_it() {
    let (world, _, engine) = bootstrap(World::new(&THREE), kubeadm_file(1, STORAGE)).await;
    start_workload(&world, "db", 2).await;
    world.state().refused.insert("receive-volume");
    let failed = begin_removal(&engine, replace_with("n2", "n3")).await;
    assert_contains(
        &ends(&engine, &failed, "failed").await.what,
        "have not moved",
    );
    await_pod(&world, "db").await;
    assert_eq!(world.state().runs_on("db"), Some("n2"));

    world.state().refused.clear();
    remove(&engine, replace_with("n2", "n3")).await;
    await_pod(&world, "db").await;
    assert_eq!(world.state().runs_on("db"), Some("n3"));
    assert_eq!(violations(&world), "");
}

#[tokio::test(start_paused = true)]
async fn a_release_cannot_be_cancelled_until_the_successor_is_lost() {
    let (world, _, engine) = bootstrap(World::new(&THREE), kubeadm_file(1, STORAGE)).await;
    start_workload(&world, "db", 2).await;
    let id = begin_removal(&engine, replace_with("n2", "n3")).await;
    until("a copy", || count_received(&world, "receive-volume") > 0).await;
    world.state().refused.insert("change-claims");
    sleep_secs(30).await;
    let request = quorate_proto::v1::CancelOperationRequest { id: id.clone() };
    let refusal = engine.cancel_operation(WHO, request).await;
    assert_error(refusal, "is handing over its volumes");

    power_off(&world, &["n3"]).await;
    world.state().refused.clear();
    cancel_operation(&engine, &id).await;
    end(&engine, &id).await;
    let uncordon = maintenance_of(quorate_proto::v1::MaintenanceAction::Uncordon, &["n2"]);
    succeeds(&engine, engine.maintain_nodes(WHO, uncordon)).await;
    await_pod(&world, "db").await;
    assert_eq!(world.state().runs_on("db"), Some("n2"));
    assert_eq!(violations(&world), "");
}

/// New machines with the old names, and a new coordinator.
struct NewSite {
    world: Arc<World>,
    engine: Arc<Engine>,
    cluster_id: String,
    /// The name, the UID and the data of each claim.
    backups: Vec<(String, String, Content)>,
}

impl NewSite {
    /// The workload `pair` has two claims, and `path` has a `hostPath` volume.
    async fn after_loss(decide: Decide) -> Self {
        let (world, _, lost) = bootstrap(World::new(&TWO), kubeadm_file(1, STORAGE)).await;
        let path = world.state().create_workload("path", 1).remove(0);
        world.state().bind_to_path(&path, "n2", "/data");
        for (name, claims) in [("whole", 1), ("cut", 1), ("pair", 2)] {
            start_workload(&world, name, claims).await;
        }
        let cluster_id = cluster_record(&lost).id;
        lost.stop();
        let mut backups = Vec::new();
        {
            let mut state = world.state();
            let objects = std::mem::take(&mut state.kubernetes.storage);
            for (uid, claim) in &objects.claims {
                let path = &claim.volume.as_ref().expect("a volume").path;
                let content = state.nodes["n2"].volumes.content(path).expect("data");
                backups.push((claim.name.clone(), uid.clone(), content));
                state.volumes.ledger.give_up(&claim.name);
            }
            state.volumes.snapshots.insert(ID.to_owned(), objects);
            state.clusters.clear();
        }
        for name in TWO {
            world.enroll(name, &format!("new-{name}"));
        }
        let engine = start_with(&world, &Arc::new(Store::in_memory()), decide);
        NewSite {
            world,
            engine,
            cluster_id,
            backups,
        }
    }

    async fn send(&self, claim: &str, is_partial: bool) -> Result<(), Problem> {
        let (_, uid, content) = self
            .backups
            .iter()
            .find(|it| it.0 == claim)
            .expect("a claim");
        let archive = Content {
            is_partial,
            ..*content
        };
        (self.world.state().volumes.transfers).insert(uid.clone(), archive);
        let header = ImportVolumeHeader {
            node: "n2".to_owned(),
            cluster_id: self.cluster_id.clone(),
            claim: claim.to_owned(),
            claim_uid: uid.clone(),
            id: ID.to_owned(),
            for_cluster_restore: true,
            ..ImportVolumeHeader::default()
        };
        self.engine.import_volume(WHO, header, uid).await.map(drop)
    }

    fn request(&self) -> PlanRequest {
        PlanRequest {
            restore: Some(Restore {
                cluster_id: self.cluster_id.clone(),
                snapshot: ID.to_owned(),
                ..Restore::default()
            }),
            ..plan_request(kubeadm_file(1, STORAGE))
        }
    }

    async fn restore(&self) {
        let operation = accepted(submit(&self.engine, WHO, self.request())).await;
        done(&self.engine, &operation).await;
        sleep_secs(60).await;
    }

    fn running(&self) -> Vec<&str> {
        let mut names = vec!["cut", "pair", "path", "whole"];
        names.retain(|name| self.world.state().runs_on(name).is_some());
        names
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_pod_waits_until_all_its_data_is_whole_or_a_person_accepts_none() {
    let site = NewSite::after_loss(Arc::new(round::next)).await;
    let NewSite { world, engine, .. } = &site;
    accepted(site.send("default/whole-0", false)).await;
    accepted(site.send("default/pair-0", false)).await;
    assert_code(site.send("default/cut-0", true).await, "volume-damaged");
    site.restore().await;
    assert_eq!(site.running(), ["whole"]);
    let listed = accepted(engine.list_volumes(WHO, ListVolumesRequest::default())).await;
    let missing = listed.volumes.iter().filter(|it| it.state == "missing");
    let missing = Vec::from_iter(missing.map(|it| it.claim.as_str()));
    assert_eq!(
        missing,
        ["default/cut-0", "default/pair-1", "default/path-0"]
    );

    accepted(site.send("default/pair-1", false)).await;
    await_pod(world, "pair").await;
    let accept_empty = |claim: &str| SwitchVolumesRequest {
        cluster: "c".to_owned(),
        claims: owned(&[claim]),
        to: Some(To::Empty(true)),
        ..SwitchVolumesRequest::default()
    };
    assert_code(
        engine.switch_volumes(WHO, accept_empty("whole-0")).await,
        "refused-volume",
    );
    let (_, path, _) = site
        .backups
        .iter()
        .find(|it| it.0 == "default/path-0")
        .expect("a claim");
    world.state().allow_switch(&[(path.clone(), 0)]);
    succeeds(engine, engine.switch_volumes(WHO, accept_empty("path-0"))).await;
    await_pod(world, "path").await;
    assert_eq!(site.running(), ["pair", "path", "whole"]);
    assert_eq!(violations(world), "");
}

/// The planner takes the holds of a restore for others, and an agent takes a part of an archive for the whole.
#[tokio::test(start_paused = true)]
async fn a_pod_on_an_empty_or_partial_restore_is_caught() {
    let forgetful: Decide = Arc::new(|facts, desired, now| {
        let mut facts = facts.clone();
        if let Observed::Known(listing) = &mut facts.volumes.listing {
            let path = listing
                .claims
                .iter_mut()
                .filter(|it| it.name == "default/path-0");
            path.flat_map(|it| &mut it.hold)
                .for_each(|hold| hold.after_restore = false);
        }
        round::next(&facts, desired, now)
    });
    let site = NewSite::after_loss(forgetful).await;
    accepted(site.send("default/cut-0", false)).await;
    edit_node(&site.world, "n2", |node| {
        let cut = |directory: &mut Directory| directory.content.is_partial = true;
        node.volumes.directories.values_mut().for_each(cut);
    });
    site.restore().await;
    assert_contains(
        &violations(&site.world),
        "path starts on an empty directory",
    );
    assert_contains(&violations(&site.world), "cut starts on partial data");
}
