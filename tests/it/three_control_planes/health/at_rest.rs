//! What is noticed without a request, and what that costs.

use super::views::{cleared, named, others_show};
use crate::support::fleets::{FORM, SOON, sh};
use crate::support::production::Production;
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, eventually};
use std::time::{Duration, Instant};

fn noticed(cluster: &Production, check: Option<&str>) -> Result<()> {
    eventually(2 * SOON, &format!("status to name {check:?}"), || {
        others_show(cluster, check).map(Some)
    })
}

/// Running containers outlive containerd.
pub fn a_failed_check_degrades_until_the_fault_ends(cluster: &Production) -> Result<()> {
    let n3 = cluster.node("n3")?;
    n3.ok(["systemctl", "stop", "containerd"])?;
    let outcome = named(cluster, "Service", &["Service-containerd"]);
    n3.ok(["systemctl", "start", "containerd"])?;
    outcome.and_then(|()| cleared(cluster))
}

pub fn a_worker_starts_no_pods_and_runs_out_of_disk(cluster: &mut Production) -> Result<()> {
    let worker = cluster.add_worker("w9")?;
    cluster.may_restart(&["w9"], "its kubelet evicts pods");
    let outcome = stuck_pod(cluster, &worker).and_then(|()| disk_pressure(cluster, &worker));
    outcome.and(cluster.remove_worker("w9"))
}

fn stuck_pod(cluster: &Production, worker: &Host) -> Result<()> {
    const PLUGINS: &str = "find /opt/cni/bin/ /usr/lib/cni/ -name host-local | xargs chmod";
    sh(worker, &format!("{PLUGINS} -x"))?;
    cluster.apply_manifest(
        "apiVersion: v1\nkind: Pod\nmetadata: {name: stuck}\nspec: {nodeName: w9, terminationGracePeriodSeconds: 0, \
         containers: [{name: main, image: 'lab.example/busybox:1', command: [sleep, '999']}]}",
    )?;
    let outcome = noticed(cluster, Some("PodStart"));
    sh(worker, &format!("{PLUGINS} +x"))?;
    cluster.kubectl(&["delete", "pod", "stuck"]).and(outcome)
}

/// The lab's hosts share one disk, so the kubelet's threshold rises instead of the disk filling up.
fn disk_pressure(cluster: &Production, worker: &Host) -> Result<()> {
    sh(
        worker,
        "cd /var/lib/kubelet; fallocate -l 500M forgotten.tar; \
         sed -i.before 's/fs.available: .*/fs.available: 99.9%/' config.yaml; systemctl restart kubelet",
    )?;
    let texts = ["KubeletHasDiskPressure", "/var/lib/kubelet/forgotten.tar"];
    let outcome = noticed(cluster, Some("NodePressure"))
        .and_then(|()| named(cluster, "NodePressure", &texts));
    sh(
        worker,
        "cd /var/lib/kubelet; rm forgotten.tar; mv config.yaml.before config.yaml; systemctl restart kubelet",
    )?;
    outcome.and_then(|()| noticed(cluster, None))
}

/// No scheduler takes the pods, so they never run. Each is padded to the size of a running pod. Unoptimized packages exceed 1% of a core
/// without any pods, so the limit here is on what the pods add.
pub fn agents_idle_beside_2000_pods(cluster: &Production) -> Result<()> {
    let variables = Vec::from_iter(
        (0..60).map(|n| serde_json::json!({"name": format!("SETTING_{n}"), "value": "x"})),
    );
    let pod = serde_json::json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"generateName": "idle-", "labels": {"app": "idle"}},
        "spec": {"schedulerName": "none", "containers": [{"name": "main", "image": "none", "env": variables}]},
    });
    let before = busiest_agent(cluster, Duration::from_secs(20))?;
    let n1 = cluster.node("n1")?;
    n1.write("/root/pods.json", format!("{pod}\n").repeat(250), 0o644)?;
    let run = |script: &str| {
        let script = format!("export KUBECONFIG=/etc/kubernetes/admin.conf; {script} >/dev/null");
        n1.run_within(FORM, ["sh", "-c", &script])?.or_fail(&script)
    };
    let after = run("seq 8 | xargs -P8 -I@ kubectl create --validate=false -f /root/pods.json")
        .and_then(|_| busiest_agent(cluster, Duration::from_secs(60)));
    // One request may time out before it has deleted all of them.
    eventually(FORM, "the pods to be deleted", || {
        run("kubectl delete --raw '/api/v1/namespaces/default/pods?labelSelector=app%3Didle'")
            .map(Some)
    })?;
    let after = after?;
    ensure!(
        after < (2.0 * before).max(1.0),
        "{after:.2}% of a core with the pods, and {before:.2}% without"
    );
    Ok(())
}

/// In percent of a core, with the fencing service.
fn busiest_agent(cluster: &Production, window: Duration) -> Result<f64> {
    let ticks = |host: &Host| -> Result<f64> {
        let mut sum = 0.0;
        for unit in ["quorate-agent", "quorate-fence"] {
            let pid = host.unit_property(unit, "MainPID")?;
            let times = sh(
                host,
                &format!("cut -d' ' -f14-17 /proc/{}/stat", pid.trim()),
            )?;
            sum += times
                .split_whitespace()
                .map(str::parse::<f64>)
                .sum::<Result<f64, _>>()?;
        }
        Ok(sum)
    };
    let hosts = &cluster.fleet.nodes;
    let before = hosts.iter().map(ticks).collect::<Result<Vec<_>>>()?;
    let begun = Instant::now();
    std::thread::sleep(window);
    let mut most = 0.0_f64;
    for (host, before) in hosts.iter().zip(before) {
        // A tick is a hundredth of a second.
        let percent = (ticks(host)? - before) / begun.elapsed().as_secs_f64();
        println!("{}: {percent:.2}% of a core", host.name());
        most = most.max(percent);
    }
    Ok(most)
}
