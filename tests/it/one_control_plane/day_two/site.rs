//! The company's CA and proxy, and the removal of the installation.

use crate::support::expect::ensure_says;
use crate::support::wiki::release::IMAGE;
use crate::support::wiki::{NAME, Wiki};
use anyhow::{Context, Result, ensure};
use quorate_tests::runner::Steps;
use quorate_tests::steps;

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps.each(steps![
        pods_get_the_companys_ca_and_proxy,
        the_plan_of_an_uninstall_changes_nothing,
        an_uninstall_lists_what_it_leaves_and_the_installer_works_again,
    ])
}

const PROXY_PASSWORD: &str = "p@ss-of-the-proxy";
/// The certificate that stands in for the public CAs on the machine that builds.
const PUBLIC_CA: &str = "/usr/share/ca-certificates/mozilla/lab.crt";

/// A pod that takes its volumes and variables from the values, as those of public charts do.
const CALLER: &str = r#"apiVersion: apps/v1
kind: Deployment
metadata: {name: caller}
spec:
  selector: {matchLabels: {app: caller}}
  strategy: {type: Recreate}
  template:
    metadata: {labels: {app: caller}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: {{ toJson .Values.extraVolumes }}
      containers:
        - name: caller
          image: {{ .Values.callerImage }}
          command: [sh, -c, 'while sleep 1; do :; done']
          envFrom: {{ toJson .Values.envFrom }}
          volumeMounts: [{name: ca, mountPath: /trusted}]
"#;

fn pods_get_the_companys_ca_and_proxy(wiki: &Wiki) -> Result<()> {
    let recipe = format!(
        "name: wiki\ntitle: Wiki\nversion: 1.0.0\nlink: http://{{host}}:8080/\ncluster: cluster.yaml\ncharts:\n\
         - chart: ./chart\n  namespace: wiki\n  haValues: {{replicas: 3}}\n  sampleValues: {{adminPassword: sample-only}}\n  values:\n    \
         callerImage: {IMAGE}\n    extraVolumes: [{{name: ca, configMap: {{name: quorate-ca}}}}]\n    \
         envFrom: [{{secretRef: {{name: quorate-proxy}}}}]\n"
    );
    let release = wiki.next_release().with_file("installer.yaml", recipe);
    let release = release.with_file("chart/templates/caller.yaml", CALLER);
    let pki = "/etc/kubernetes/pki";
    let public = wiki
        .machine()
        .ok(["cat", &format!("{pki}/front-proxy-ca.crt")])?;
    for host in wiki.lab().all().into_iter().filter(|host| host.running()) {
        host.ok(["mkdir", "-p", "/usr/share/ca-certificates/mozilla"])?;
        host.write(PUBLIC_CA, public.clone(), 0o644)?;
    }
    let file = wiki.build(&release)?;
    ensure_says(&wiki.types(&format!("./{file} --yes"))?, 0, &["is ready."])?;
    let in_pod = |script: &str| wiki.kubectl(&["exec", "deploy/caller", "--", "sh", "-c", script]);
    let look = "cat /trusted/ca-certificates.crt; echo proxy=$HTTPS_PROXY; echo $no_proxy";
    let seen = in_pod(look)?;
    ensure!(
        seen.contains(public.trim()) && seen.contains("proxy=\n"),
        "{seen}"
    );

    wiki.sh(&format!("echo '{PROXY_PASSWORD}' >/root/proxy-password"))?;
    let with_key = format!("application apply --ca {pki}/ca.key --yes");
    wiki.says(&with_key, 1, &["private key"])?;
    let flags = "--proxy ann@proxy.lab.test:3128 --proxy-password-file /root/proxy-password";
    let given = format!("application apply --ca {pki}/ca.crt {flags} --no-proxy .lab.test --yes");
    wiki.says(
        &given,
        0,
        &["trusts these CAs: kubernetes", "proxy.lab.test:3128"],
    )?;
    let seen = in_pod(look);
    let told = wiki.sh("quorate application status; quorate cluster export; quorate audit");
    wiki.quorate("application apply --remove-ca --proxy '' --no-proxy '' --yes")?;

    let (seen, own) = (seen?, wiki.machine().ok(["cat", &format!("{pki}/ca.crt")])?);
    let url = "proxy=http://ann:p%40ss-of-the-proxy@proxy.lab.test:3128";
    for part in [public.trim(), own.trim(), url, ".svc,", ",.lab.test"] {
        ensure!(seen.contains(part), "{part} is not in {seen}");
    }
    ensure!(!told?.contains("ss-of-the-proxy"), "the password is shown");
    let seen = in_pod(look)?;
    ensure!(
        !seen.contains(own.trim()) && seen.contains("proxy=\n"),
        "{seen}"
    );
    Ok(())
}

/// The directory of the store's volume.
fn volume(wiki: &Wiki) -> Result<String> {
    let name = "-o=jsonpath={.spec.volumeName}";
    let name = wiki.kubectl(&["get", "pvc", "data-store-0", name])?;
    let path = "-o=jsonpath={.spec.local.path}{.spec.hostPath.path}";
    let directory = wiki.kubectl(&["get", "pv", name.trim(), path])?;
    Ok(directory.trim().to_owned())
}

fn root_of(volume: &str) -> Result<&str> {
    Ok(volume.rsplit_once('/').context("no root")?.0)
}

fn the_plan_of_an_uninstall_changes_nothing(wiki: &Wiki) -> Result<()> {
    let volume = volume(wiki)?;
    let plan = [
        NAME,
        "its part of the cluster, its coordinator, its agent",
        root_of(&volume)?,
    ];
    wiki.says("uninstall --dry-run", 0, &plan)?;
    wiki.await_ready()
}

/// It leaves a machine without quorate, so no step can follow it.
fn an_uninstall_lists_what_it_leaves_and_the_installer_works_again(wiki: &Wiki) -> Result<()> {
    let release = wiki.next_release();
    wiki.build(&release)?;
    wiki.write_marker("kept")?;
    let kept = volume(wiki)?;
    wiki.sh("echo mine >/etc/kubernetes/mine")?;

    let left = [
        "quorate is removed from",
        root_of(&kept)?,
        "/etc/kubernetes",
        "containerd",
    ];
    wiki.says("uninstall --yes", 0, &left)?;
    ensure_removed(wiki)?;
    wiki.sh(&format!(
        "grep -q kept {kept}/marker && rm /etc/kubernetes/mine"
    ))?;

    wiki.install(&release)?;
    ensure!(wiki.marker()?.is_empty(), "the new wiki has the old data");
    let deleted = volume(wiki)?;
    wiki.says("uninstall --delete-data --yes", 0, &[root_of(&kept)?])?;
    ensure_removed(wiki)?;
    let root = root_of(&deleted)?;
    wiki.sh(&format!("test ! -e {root} && grep -q kept {kept}/marker"))?;
    Ok(())
}

fn ensure_removed(wiki: &Wiki) -> Result<()> {
    for path in [
        "/usr/bin/quorate",
        "/usr/bin/quorate-agent",
        "/usr/local/bin/kubelet",
        "/etc/quorate",
        "/etc/kubernetes/admin.conf",
        "/etc/systemd/system/kubelet.service",
        "/var/lib/quorate",
        "/var/lib/quorate-agent/identity",
        "/var/lib/etcd/member",
    ] {
        wiki.sh(&format!("test ! -e {path}"))?;
    }
    let units = "systemctl list-units --state=running --no-legend 'quorate*' kubelet.service haproxy.service";
    let rest = wiki.sh(&format!(
        "{units}; ctr --namespace k8s.io containers list --quiet"
    ))?;
    ensure!(rest.trim().is_empty(), "these still run: {rest}");
    Ok(())
}
