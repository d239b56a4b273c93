//! Pushes to the coordinator, and pods with `imagePullPolicy: Always`.

use crate::support::fleets::{SOON, sh};
use crate::support::production::{LEASE_HOLDERS, Production, WITHDRAWAL};
use anyhow::{Context, Result, ensure};
use quorate_tests::kit::{self, BUSYBOX};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::{runner::Steps, steps};
use serde_json::json;
use std::time::Instant;

pub fn images_are_pushed_and_always_pulled() -> Steps<Production> {
    Steps::on(Production::boot).each(steps![
        a_registry_has_the_last_word,
        a_push_outlives_the_coordinators
    ])
}

fn install_crane(host: &Host) -> Result<()> {
    host.push(&kit::crane()?, "/usr/local/bin/crane", 0o755)?;
    host.push(
        &kit::busybox_image()?.join("busybox.tar"),
        "/root/busybox.tar",
        0o644,
    )
}

/// Runs a pod to its end, and returns the image's variable `EDITION`.
fn edition(cluster: &Production, node: &Host, image: &str) -> Result<String> {
    let begun = Instant::now();
    let container = json!({"name": "main", "image": image, "imagePullPolicy": "Always", "command": ["sh", "-c", "echo $EDITION"]});
    let spec =
        json!({"nodeName": node.name(), "restartPolicy": "Never", "containers": [container]});
    let pod =
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "always"}, "spec": spec});
    // After a power cut, one request may succeed while the next still goes to the lost machine.
    eventually(SOON, "the pod to be created", || {
        cluster.apply_manifest(&pod.to_string()).map(Some)
    })?;
    let printed = eventually(SOON, "the pod to complete", || {
        let status = cluster.kubectl(&["get", "pod", "always", "-o=jsonpath={.status}"])?;
        ensure!(status.contains("Completed"), "{status}");
        cluster.kubectl(&["logs", "always"]).map(Some)
    });
    cluster.kubectl(&["delete", "pod", "always", "--force"])?;
    println!(
        "{image} on {node}: {printed:?} after {:.1?}",
        begun.elapsed()
    );
    Ok(printed?.trim().to_owned())
}

fn wait_pinned(node: &Host, image: &str) -> Result<()> {
    let registry = image.split('/').next().context("no registry")?;
    let script = format!(
        "ls /run/quorate-agent/certs.d/{registry} && ctr -n k8s.io images ls | grep '^{image} .*pinned=pinned'"
    );
    eventually(SOON, &format!("{image} to be pinned on {node}"), || {
        sh(node, &script).map(|_| Some(()))
    })
}

/// The lab has no internet, so the registry is on the node.
fn a_registry_has_the_last_word(cluster: &Production) -> Result<()> {
    const IMAGE: &str = "localhost:5000/web:latest";
    let n1 = cluster.node("n1")?;
    install_crane(n1)?;
    sh(
        n1,
        &format!(
            "ctr -n k8s.io images tag --force {BUSYBOX} {IMAGE} && ctr -n k8s.io images export /root/web.tar {IMAGE} && quorate artifacts add /root/web.tar"
        ),
    )?;
    wait_pinned(n1, IMAGE)?;
    ensure!(edition(cluster, n1, IMAGE)?.is_empty());
    wait_pinned(n1, IMAGE)?;

    sh(
        n1,
        "systemd-run --collect --unit=registry crane registry serve --address 127.0.0.1:5000",
    )?;
    let push =
        format!("crane push /root/busybox.tar {IMAGE} && crane mutate --env EDITION=newer {IMAGE}");
    let found = eventually(SOON, "a push", || sh(n1, &push).map(Some))
        .and_then(|_| edition(cluster, n1, IMAGE));
    sh(n1, "systemctl stop registry")?;
    ensure!(found? == "newer", "the registry's image was not pulled");
    ensure!(edition(cluster, n1, IMAGE)? == "newer", "the tag went back");
    cluster
        .quorate(&["artifacts", "remove", "web.tar"])
        .map(drop)
}

fn a_push_outlives_the_coordinators(cluster: &Production) -> Result<()> {
    const NAME: &str = "apps.internal/shop/web";
    let leader = cluster.leader()?;
    let standbys = Vec::from_iter(
        cluster
            .fleet
            .nodes
            .iter()
            .filter(|node| node.name() != leader.name()),
    );
    let client = standbys[0];
    let node = standbys[1];
    let registry = format!("{}:7444", client.ip());
    let run = |script: String| {
        client.ok([
            "env",
            "HOME=/root",
            "SSL_CERT_FILE=/root/ca.crt",
            "sh",
            "-ec",
            &script,
        ])
    };
    install_crane(client)?;
    run(format!(
        "quorate token create --push apps.internal/shop --save-ca /root/ca.crt | crane auth login {registry} -u ci --password-stdin
         echo no archive >/root/damaged
         crane push /root/busybox.tar {registry}/{NAME}:base
         crane append --base {registry}/{NAME}:base --new_layer /root/damaged --new_tag {registry}/{NAME}:damaged
         crane mutate --env EDITION=pushed --tag {registry}/{NAME}:latest {registry}/{NAME}:base"
    ))?;
    let digest = run(format!("crane digest {registry}/{NAME}:latest"))?;
    println!(
        "{}",
        run("quorate artifacts list | grep -e ^NAME -e ^web".into())?
    );
    // The damaged image comes first, and must not hold this one back.
    for host in &cluster.fleet.nodes {
        wait_pinned(host, &format!("{NAME}:latest"))?;
    }
    run(format!("crane delete {registry}/{NAME}:damaged"))?;

    let coordinators = |verb: &str| {
        standbys.iter().try_for_each(|host| {
            host.ok(["systemctl", verb, "quorate-coordinator"])
                .map(drop)
        })
    };
    cluster.may_restart(&[leader.name()], "it loses power");
    cluster.may_restart(&LEASE_HOLDERS, "etcd may lose its leader");
    coordinators("stop")?;
    cluster.may_fail_visits(WITHDRAWAL, "a machine is lost");
    leader.power_cut()?;
    let started = || {
        eventually(SOON, "the API", || {
            cluster
                .kubectl(&["get", "nodes", "--request-timeout=3s"])
                .map(Some)
        })?;
        for image in [
            NAME.to_owned(),
            format!("{NAME}@{}", digest.trim()),
            format!("{registry}/{NAME}"),
        ] {
            ensure!(edition(cluster, node, &image)? == "pushed");
        }
        Ok(())
    };
    let outcome = started().and(coordinators("start")).and_then(|()| {
        eventually(SOON, "the image from the next leader", || {
            run(format!("crane validate --remote {registry}/{NAME}")).map(Some)
        })
    });
    leader.boot().and(outcome)?;
    cluster.healthy()?;
    wait_pinned(node, &format!("{NAME}:latest"))?;

    // The base is busybox under another name, and has to stay.
    run(format!(
        "crane delete {registry}/{NAME}:latest; crane delete {registry}/{NAME}:base"
    ))?;
    eventually(SOON, "a node to remove the deleted image", || {
        let images = sh(client, "ctr -n k8s.io images ls")?;
        ensure!(
            images.contains(BUSYBOX) && !images.contains(digest.trim()),
            "{images}"
        );
        Ok(Some(()))
    })
}
