//! Volumes on a small disk: one that fills it, and the data that a restore has kept on it.

use crate::support::backups::LOCATION;
use crate::support::fleets::SOON;
use crate::support::wiki::{CLAIM, KEY_FILE, Wiki};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::browser::Browser;
use quorate_tests::{runner::Steps, steps};

const SMALL: &str = "/mnt/small";
const VOLUMES: &str = "quorate-volumes";
const ETCD: &str = "etcd";
const IS_FULL: &str = "the volume wiki/data-store-0 is full";
/// It runs as root, and goes on after each error.
const FILLER: &str = "apiVersion: v1
kind: Pod
metadata: {name: filler, namespace: wiki}
spec:
  terminationGracePeriodSeconds: 0
  securityContext: {runAsUser: 0}
  volumes: [{name: data, persistentVolumeClaim: {claimName: data-store-0}}]
  containers:
    - name: filler
      image: IMAGE
      volumeMounts: [{name: data, mountPath: /data}]
      command:
        - sh
        - -c
        - while true; do dd if=/dev/zero bs=1M count=16 >>/data/filler || { echo refused; sleep 0.2; }; done
";

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps.each(steps![
        a_full_disk_of_its_own_degrades_the_application,
        kept_data_is_named_and_pruned,
        a_pod_that_keeps_writing_leaves_room_for_etcd,
    ])
}

fn a_full_disk_of_its_own_degrades_the_application(wiki: &Wiki) -> Result<()> {
    on_small_disk(wiki, "32m", &[VOLUMES], || {
        with_filler(wiki, || ensure_named(wiki))
    })
}

fn kept_data_is_named_and_pruned(wiki: &Wiki) -> Result<()> {
    wiki.turn_on_backups()?;
    let write = |name: &str, mebibytes: u32| {
        let script = format!("dd if=/dev/urandom of=/data/{name} bs=1M count={mebibytes}");
        eventually(SOON, "the store's pod", || wiki.in_store(&script).map(Some))
    };
    on_small_disk(wiki, "100m", &[VOLUMES], || {
        wiki.write_marker("kept")?;
        write("large", 28)?;
        let backup = wiki.json(&format!("volume backup {CLAIM}"))?;
        let id = backup["backups"][0]["id"].as_str().context("no backup")?;
        let from = format!("--from {LOCATION} --identity {KEY_FILE}");
        let restore = format!("volume restore {CLAIM} {from} --backup {id} --yes");
        wiki.quorate(&restore)?;
        wiki.await_marker("kept")?;
        await_says(
            wiki,
            "volume list",
            0,
            &["replaced", "quorate volume prune"],
        )?;
        write("larger", 30)?;
        let earlier = format!("earlier data of {CLAIM}");
        wiki.says(
            &restore,
            1,
            &["has no room", &earlier, "quorate volume prune"],
        )?;
        wiki.says("volume prune --yes", 0, &["replaced"])?;
        ensure!(!wiki.quorate("volume list")?.contains("replaced"));
        wiki.quorate(&restore)?;
        wiki.await_marker("kept")?;
        wiki.in_store("test ! -e /data/larger && rm /data/large")
            .map(drop)
    })
}

fn a_pod_that_keeps_writing_leaves_room_for_etcd(wiki: &Wiki) -> Result<()> {
    on_small_disk(wiki, "1g", &[ETCD, VOLUMES], || {
        with_filler(wiki, || {
            // The pod's mount is read-only in the sandbox of the new process.
            wiki.sh("systemctl restart quorate-fence; sleep 3")?;
            ensure_named(wiki)?;
            let browser = Browser::start(wiki.lab())?;
            browser.open(wiki.quorate("console")?.trim())?;
            browser.shows("main", IS_FULL, SOON)?;
            wiki.kubectl(&["create", "configmap", "written"])?;
            wiki.kubectl(&["delete", "configmap", "written"])?;
            let free = wiki.sh(&format!("df --output=avail -m {SMALL} | tail -n 1"))?;
            ensure!(free.trim().parse::<u32>()? > 200, "{free} MiB are free");
            Ok(())
        })
    })
}

fn ensure_named(wiki: &Wiki) -> Result<()> {
    await_says(wiki, "application status", 3, &["degraded", IS_FULL])?;
    await_says(wiki, "status", 3, &[IS_FULL])
}

fn await_says(wiki: &Wiki, words: &str, status: i32, texts: &[&str]) -> Result<()> {
    eventually(SOON, words, || wiki.says(words, status, texts).map(Some))
}

/// Runs `check` once the pod has got an error. The same pod must then be able to delete its file, and to write again.
fn with_filler(wiki: &Wiki, check: impl FnOnce() -> Result<()>) -> Result<()> {
    let query = "--output=jsonpath={.spec.containers[0].image}";
    let image = wiki.kubectl(&["get", "pod/store-0", query])?;
    wiki.apply(&FILLER.replace("IMAGE", image.trim()))?;
    let exec = |script| wiki.kubectl(&["exec", "filler", "--", "sh", "-ec", script]);
    let checked = eventually(SOON, "the pod's error", || {
        let log = wiki.kubectl(&["logs", "filler", "--tail=20"])?;
        Ok(log.contains("refused").then_some(()))
    })
    .and_then(|()| check())
    .and_then(|()| {
        // The pod's loop writes to /dev/null from here on.
        eventually(SOON, "the pod to write again", || {
            exec("ln -sf /dev/null /data/filler; echo again >/data/again; rm /data/again").map(Some)
        })
    });
    wiki.kubectl(&["delete", "pod/filler"])?;
    // The container outlives the pod's object, and would create the file again.
    wiki.sh("while pgrep -f '[>]>/data/filler'; do sleep 0.2; done")?;
    wiki.sh(&format!("rm -f /var/lib/{VOLUMES}/*/*/filler"))?;
    checked.map(drop)
}

/// Moves these directories of /var/lib to one file system of that size, for as long as `work` takes.
fn on_small_disk(
    wiki: &Wiki,
    size: &str,
    names: &[&str],
    work: impl FnOnce() -> Result<()>,
) -> Result<()> {
    wiki.sh(&format!(
        "mkdir -p {SMALL}; mount -t tmpfs -o size={size} small {SMALL}"
    ))?;
    let there = format!("cp -a /var/lib/$name {SMALL}; mount --bind {SMALL}/$name /var/lib/$name");
    let back = format!(
        "umount --lazy /var/lib/$name; find /var/lib/$name -mindepth 1 -delete; cp -a {SMALL}/$name/. /var/lib/$name"
    );
    let worked = relocate(wiki, names, &there).and_then(|()| work());
    relocate(wiki, names, &back)?;
    wiki.sh(&format!("umount --lazy {SMALL}; rmdir {SMALL}"))?;
    worked
}

/// Runs the script for each `$name`, and restarts the program that uses the directory.
fn relocate(wiki: &Wiki, names: &[&str], script: &str) -> Result<()> {
    for name in names {
        let script = format!("name={name}; {script}");
        if *name == ETCD {
            let stop = "systemctl stop kubelet; pkill -KILL -x etcd; while pgrep -x etcd; do sleep 0.1; done";
            wiki.sh(&format!("{stop}; {script}; systemctl start kubelet"))?;
            eventually(2 * SOON, "the API", || {
                wiki.kubectl(&["get", "pod/store-0"]).map(Some)
            })?;
        } else {
            wiki.sh(&script)?;
        }
    }
    wiki.kubectl(&["delete", "pod/store-0"])?;
    eventually(2 * SOON, "the store's new pod", || {
        wiki.in_store("true").map(Some)
    })?;
    wiki.await_ready()
}
