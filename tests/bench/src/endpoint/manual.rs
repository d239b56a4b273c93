//! The manual procedure from common guides: reissue the serving certificates, replace the address everywhere, and
//! restart. It runs on all machines at once, as a loop over ssh would.

use super::{BACK, PORT};
use crate::rolled_out;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, each, eventually};
use quorate_tests::product::kubernetes;
use quorate_tests::product::load::Target;
use std::time::Duration;

const KUBERNETES: &str = "/etc/kubernetes";
const ROLLOUT: Duration = Duration::from_secs(180);

pub fn rotate(members: &[Host], from: &Target, to: &Target) -> Result<()> {
    each(members, |member| control_plane(member, from, to))?;
    // The load balancer only checks the port, so it would send the next requests to an API server that is still starting.
    each(members, |member| {
        let own = format!("--server=https://{}:{PORT}", member.ip());
        eventually(BACK, &format!("{member}'s API server"), || {
            kubernetes::kubectl(member, &[&own, "get", "--raw", "/readyz"]).map(|_| Some(()))
        })
    })?;
    let first = members.first().context("no member")?;
    for (namespace, name) in [
        ("kube-system", "kubeadm-config"),
        ("kube-public", "cluster-info"),
        ("kube-system", "kube-proxy"),
    ] {
        replace_in_object(first, namespace, name, from, to)?;
    }
    let namespace = "--namespace=kube-system";
    let proxy = "daemonset/kube-proxy";
    kubernetes::kubectl(first, &[namespace, "rollout", "restart", proxy])?;
    eventually(ROLLOUT, "kube-proxy to be restarted", || {
        rolled_out(first, proxy).map(Some)
    })
}

fn control_plane(member: &Host, from: &Target, to: &Target) -> Result<()> {
    let pair = ["crt", "key"].map(|ending| format!("{KUBERNETES}/pki/apiserver.{ending}"));
    member.ok(["rm", pair[0].as_str(), pair[1].as_str()])?;
    let address = member.ip().to_string();
    let endpoint = to.to_string();
    let version = member.ok(["kubeadm", "version", "-o", "short"])?;
    // The clients keep using the old address until the end.
    #[rustfmt::skip]
    member.ok(["kubeadm", "init", "phase", "certs", "apiserver", "--apiserver-advertise-address", &address,
        "--control-plane-endpoint", &endpoint, "--apiserver-cert-extra-sans", &from.host, "--kubernetes-version", version.trim()])?;
    let script = format!("s|https://{from}|https://{to}|");
    for name in [
        "admin",
        "super-admin",
        "controller-manager",
        "scheduler",
        "kubelet",
    ] {
        let file = format!("{KUBERNETES}/{name}.conf");
        if member.run(["test", "-e", &file])?.success() {
            member.ok(["sed", "-i", &script, &file])?;
        }
    }
    for program in [
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
    ] {
        // After SIGTERM, an API server would wait a minute for its watches to end, and serve nothing meanwhile.
        member.ok(["pkill", "-KILL", "--full", &format!("^{program} ")])?;
    }
    member.ok(["systemctl", "restart", "kubelet.service"])?;
    Ok(())
}

fn replace_in_object(
    member: &Host,
    namespace: &str,
    name: &str,
    from: &Target,
    to: &Target,
) -> Result<()> {
    let get = ["-n", namespace, "get", "configmap", name, "-o", "json"];
    let text = kubernetes::kubectl(member, &get)?;
    let old = from.to_string();
    let new = to.to_string();
    ensure!(text.contains(&old), "{name} does not contain {old}: {text}");
    member.write("/root/object.json", text.replace(&old, &new), 0o600)?;
    kubernetes::kubectl(member, &["replace", "-f", "/root/object.json"]).map(drop)
}
