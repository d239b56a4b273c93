//! Which names kubelets may serve under, and what a node keeps of the cluster's secrets.

use crate::support::fleets::FORM;
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::{kubectl, lab_settings};
use serde_json::json;
use std::process::Command;
use std::time::Duration;

/// At rest, control planes read the requests once a minute, and the coordinator has them reviewed as often.
const REVIEW: Duration = Duration::from_secs(180);
const SECRET: &str = "planted-hunter2";

/// A kubelet that has lost its certificate asks for another, as it does at a rotation.
pub fn kubelets_serve_with_the_clusters_ca(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let w1 = fleet.node("w1")?;
    w1.ok([
        "rm",
        "-f",
        "/var/lib/kubelet/pki/kubelet-server-current.pem",
    ])?;
    w1.ok(["systemctl", "restart", "kubelet"])?;
    for node in ["n1", "n2", "n3", "w1"] {
        let server = format!("--server=https://{}:10250", fleet.node(node)?.ip());
        // kubectl verifies the server with the CA in admin.conf.
        eventually(REVIEW, &format!("{node}'s kubelet is trusted"), || {
            kubectl(n1, &[&server, "get", "--raw=/healthz"]).map(Some)
        })?;
    }
    Ok(())
}

pub fn a_name_of_the_api_server_is_refused(fleet: &Fleet) -> Result<()> {
    const OPENSSL: &str = "openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout /dev/null \
        -subj /O=system:nodes/CN=system:node:w1 -addext subjectAltName=DNS:w1,DNS:kubernetes.default.svc | base64 -w0";
    let request = Command::new("sh").args(["-c", OPENSSL]).output()?.stdout;
    let object = json!({
        "apiVersion": "certificates.k8s.io/v1",
        "kind": "CertificateSigningRequest",
        "metadata": {"name": "api-name"},
        "spec": {
            "signerName": "kubernetes.io/kubelet-serving",
            "usages": ["digital signature", "server auth"],
            "request": String::from_utf8(request)?,
        },
    });
    let n1 = fleet.node("n1")?;
    n1.write("/run/request.json", object.to_string(), 0o600)?;
    let as_w1 = ["--as=system:node:w1", "--as-group=system:nodes"];
    kubectl(
        n1,
        &[
            as_w1[0],
            as_w1[1],
            "create",
            "--validate=false",
            "--filename=/run/request.json",
        ],
    )?;
    let checked = fleet.quorate_output(&["check"], REVIEW);
    kubectl(n1, &["delete", "csr", "api-name"])?;
    let checked = checked?.stdout;
    ensure!(
        checked.contains("KubeletServing-w1") && checked.contains("kubernetes.default.svc"),
        "{checked}"
    );
    Ok(())
}

/// The kubelet reads its settings only when it starts, so the edit has no effect.
pub fn an_edited_file_shows_no_secret(fleet: &Fleet) -> Result<()> {
    const FILE: &str = "/var/lib/kubelet/config.yaml";
    let w1 = fleet.node("w1")?;
    let original = w1.read_text(FILE)?;
    w1.write(
        FILE,
        format!("{original}staticPodURLHeader:\n  X-Key: [{SECRET}]\n"),
        0o644,
    )?;
    let checked = fleet.quorate_output(&["check", "-o", "json"], REVIEW);
    w1.write(FILE, original, 0o644)?;
    let checked = checked?.stdout;
    ensure!(
        checked.contains("staticPodURLHeader") && !checked.contains(SECRET),
        "{checked}"
    );
    Ok(())
}

/// In a cluster of its own, because a change of `registries` would update every node. The join fails at the second of its files.
pub fn a_failed_join_leaves_no_password(fleet: &mut Fleet) -> Result<()> {
    const CONFIG: &str = "/etc/containerd/config.toml";
    const HOSTS: &str = "/etc/containerd/quorate-certs.d/r.example/hosts.toml";
    const NOTE: &str = "# the administrator's\n";
    fleet.add(&["s1"])?;
    let applied = fleet.applied()?;
    let s1 = fleet.node("s1")?;
    s1.ok(["mkdir", "-p", "/etc/containerd/quorate-certs.d/r.example"])?;
    for file in [HOSTS, "/etc/planted-b"] {
        s1.write(file, NOTE, 0o644)?;
    }
    let version = applied.lines().find(|it| it.starts_with("version: "));
    let text = format!(
        "name: failed\ndistribution: kubeadm\n{}
nodes: [{{name: s1, address: {}, roles: [control-plane]}}]
registries: {{r.example: {{username: me, password: {SECRET}, mirrors: m.example}}}}
files:
  - {{path: /etc/planted-a, content: {SECRET}, roles: control-plane}}
  - {{path: /etc/planted-b/file, content: none, roles: control-plane}}
{}",
        version.unwrap_or_default(),
        s1.ip(),
        lab_settings()
    );
    let file = fleet.write_file("failed.yaml", &text)?;
    let output = fleet.quorate_output(
        &["apply", "-f", &file, "--yes", "--progress", "plain"],
        FORM,
    )?;
    let holders = || {
        Ok::<_, anyhow::Error>(
            s1.run(["grep", "-rls", SECRET, "/etc", "/var/lib/quorate-agent"])?
                .stdout,
        )
    };
    let before = holders()?;
    s1.write(
        CONFIG,
        s1.read_text(CONFIG).unwrap_or_default() + NOTE,
        0o600,
    )?;
    fleet.succeeds(&["cluster", "forget", "failed", "--reset", "--yes"], FORM)?;
    ensure!(
        !output.success() && before.contains(CONFIG) && before.contains("/etc/planted-a"),
        "{before}{}{}",
        output.stdout,
        output.stderr
    );
    let after = holders()?;
    ensure!(after.is_empty(), "the password is still in {after}");
    ensure!(s1.read_text(CONFIG)?.contains(NOTE) && s1.read_text(HOSTS)? == NOTE);
    Ok(())
}
