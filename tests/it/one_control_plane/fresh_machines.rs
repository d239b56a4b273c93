//! From machines that have nothing to an air-gapped cluster with an application: pasted lines, a starter file and a bundle.

use crate::support::expect::{all_ready, says_nothing_to_do, wait_for_texts};
use crate::support::fleets::{CLUSTER, FORM, SOON, edit, with_lab_settings};
use crate::support::nodes::{node_command, wait_joined};
use anyhow::{Context, Result, bail, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, Lab, eventually};
use quorate_tests::product::apt_source::AptSource;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::registry::Registry;
use quorate_tests::product::{Fleet, kubernetes, kubernetes_debs, registry};
use quorate_tests::runner::{Steps, Subject};
use quorate_tests::steps;
use sha2::{Digest, Sha256};
use std::borrow::Borrow;
use std::time::Duration;

const FILE: &str = "/root/cluster.yaml";
const CHART: &str = "apiVersion: v2\nname: app\nversion: 1.0.0\n";
const TEMPLATE: &str = r#"apiVersion: apps/v1
kind: Deployment
metadata: {name: {{ .Release.Name }} }
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: app}}
  template:
    metadata: {labels: {app: app}}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations: [{key: node.kubernetes.io/unreachable, effect: NoExecute, tolerationSeconds: 1}]
      containers:
        - {name: app, image: "{{ .Values.image }}", command: [sleep, "9999"]}
"#;
const SETTINGS: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: from-url}\n";
/// The kubelets collect every image that is not in use, at this interval.
const COLLECTION_PERIOD: Duration = Duration::from_secs(300);
const COLLECT_ALL: &str =
    "imageGCHighThresholdPercent: 1\n    imageGCLowThresholdPercent: 0\n    imageMinimumGCAge: 1s";
/// Cuts the downloaded layers short, as an interruption does.
const INTERRUPT: &str = "find /root/.cache/quorate/blobs -size +9M -exec truncate --size=5M {} +";

pub struct Site {
    fleet: Fleet,
    registry: Registry,
    kubernetes: AptSource,
    debian: AptSource,
}

impl Borrow<Fleet> for Site {
    fn borrow(&self) -> &Fleet {
        &self.fleet
    }
}

impl Subject for Site {
    fn on(_: Fleet) -> Result<Self> {
        bail!(
            "this test cannot use kept hosts, because its package sources end with the run that started them"
        )
    }
}

pub fn pasted_lines_and_a_bundle_make_a_cluster() -> Steps<Site> {
    Steps::on(Site::prepare)
        .prepare(steps![
            Site::paste_lines,
            Site::write_file,
            Site::bring_bundle,
            Site::form,
            Site::machines_join,
        ])
        .each(steps![
            Site::later_image,
            Site::deleted_image,
            Site::pull_through_proxy,
        ])
        .chain(steps![
            Site::pending_release,
            Site::collected_image,
            Site::reset_removes_passwords,
            Site::application_survives,
        ])
}

impl Site {
    /// The coordinator's host is also the connected machine. The nodes have no package source.
    fn prepare() -> Result<Self> {
        let folder = kit::folder()?;
        let mut fleet = Fleet::new(Lab::open()?, &[])?;
        fleet.nodes = fleet.lab.hosts(&["n1", "n2", "n3", "w1"])?;
        let lab = &fleet.lab;
        let co = &fleet.coordinator;
        let debs = kubernetes_debs::build(&folder)?;
        let kubernetes = AptSource::serve_flat(lab, debs.folder.path())?;
        // The folder has containerd 2, but a bundle for this Kubernetes gets Debian's, which `collected_image` needs.
        let packages = [lab.debs(&kit::NODE_PACKAGES)?, lab.debs(&["haproxy"])?];
        let debian = AptSource::serve_with_base(lab, co, &packages)?;
        debian.add_to(co)?;
        let registry = Registry::start(lab, co)?;
        registry.push_all(&folder.join("images"))?;
        registry.push_all(&kit::busybox_image()?)?;
        registry.push_all(&kit::traefik::image()?)?;
        for name in ["app:1", "later:1", "pulled:1"] {
            registry.tag("busybox:1", name)?;
        }
        package_chart(co)?;
        let target = format!("oci://{}/charts", registry.address);
        let login = [
            "--username",
            registry::USER,
            "--password",
            registry::PASSWORD,
        ];
        co.ok([
            "helm",
            "push",
            "/root/app-1.0.0.tgz",
            &target,
            "--ca-file",
            registry::CA,
        ]
        .iter()
        .chain(&login))?;
        co.push(&folder.join("manifests/cni.yaml"), "/root/cni.yaml", 0o644)?;
        fleet.add_agent_package()?;
        Ok(Site {
            fleet,
            registry,
            kubernetes,
            debian,
        })
    }

    fn paste_lines(&self) -> Result<()> {
        self.fleet.paste(&["n1", "w1"], &[])
    }

    /// The starter file, with the settings that containers need as nodes, a chart and the registry.
    fn write_file(&self) -> Result<()> {
        let version = kit::version(&kit::folder()?)?;
        let unreachable = format!("{}missing", self.kubernetes.uri);
        let mut init = vec![
            "cluster",
            "init",
            CLUSTER,
            "-o",
            FILE,
            "--network",
            "/root/cni.yaml",
        ];
        init.extend([
            "--kubernetes-version",
            &version,
            "--kubernetes-repository",
            &unreachable,
        ]);
        self.fleet.quorate(&init)?;
        let at = &self.registry.address;
        let user = registry::USER;
        let password = registry::PASSWORD;
        let ca = registry::CA;
        let url = self.debian.publish("settings.yaml", SETTINGS.as_bytes())?;
        let sha256 = hex::encode(Sha256::digest(SETTINGS));
        let repository = self.chart_repository()?;
        let chart = format!(
            "    - {{chart: \"oci://{at}/charts/app\", version: 1.0.0, namespace: app, values: {{replicas: 2, image: \"lab.example/app:1\"}}}}
    - {{url: \"{url}\", sha256: {sha256}}}
    - {{name: indexed-app, chart: app, repo: \"{repository}\", version: 1.0.0, values: {{replicas: 0, image: \"lab.example/app:1\"}}}}
    # - chart:"
        );
        let mut text = with_lab_settings(&self.fleet.applied()?)?;
        text = edit(&text, "    # - chart:", &chart)?;
        text = edit(&text, "imageGCHighThresholdPercent: 100", COLLECT_ALL)?;
        text += &format!(
            "proxy: {{https: \"{}\"}}
registries:
  registry.k8s.io: {{mirrors: [\"https://{at}\"]}}
  docker.io: {{mirrors: [\"https://{at}\"]}}
  lab.example: {{mirrors: [\"https://{at}\"]}}
  \"{at}\": {{ca: {ca}, username: {user}, password: {password}}}
",
            self.registry.proxy
        );
        self.fleet.write_file("cluster.yaml", &text).map(drop)
    }

    /// Publishes the chart with the index that Helm writes, and returns the repository's URL.
    fn chart_repository(&self) -> Result<&str> {
        let co = &self.fleet.coordinator;
        co.ok(["helm", "repo", "index", "/root"])?;
        for name in ["index.yaml", "app-1.0.0.tgz"] {
            self.debian
                .publish(name, &co.read(&format!("/root/{name}"))?)?;
        }
        Ok(&self.debian.uri)
    }

    fn bring_bundle(&self) -> Result<()> {
        let co = &self.fleet.coordinator;
        let from = ["--kubernetes-repository", &self.kubernetes.uri];
        let pull = [
            &["artifacts", "pull", "-f", FILE, "-o", "/root/bundle.tar"],
            &from[..],
        ]
        .concat();
        self.succeeds(&pull)?;
        co.ok(["sh", "-ec", INTERRUPT])?;
        self.succeeds(&pull)?;
        co.ok([
            "journalctl",
            "--unit=docker-registry",
            "--grep=http.response.status=206",
        ])?;
        // From here on, only the bundle has the add-ons.
        for name in ["settings.yaml", "index.yaml", "app-1.0.0.tgz"] {
            self.debian.publish(name, b"")?;
        }
        co.ok(["rm", "-r", "/root/.cache/quorate"])?;
        self.succeeds(&["artifacts", "add", "/root/bundle.tar"])
    }

    fn form(&self) -> Result<()> {
        self.fleet.apply(&self.fleet.applied()?, FORM)?;
        all_ready(&self.fleet, &["n1", "w1"])?;
        self.runs_replicas("2")?;
        let n1 = self.fleet.node("n1")?;
        kubectl(n1, &["get", "configmap/from-url", "deployment/indexed-app"]).map(drop)
    }

    fn succeeds(&self, arguments: &[&str]) -> Result<()> {
        println!("{}", self.fleet.succeeds(arguments, FORM)?.printed());
        Ok(())
    }

    fn export(&self) -> Result<String> {
        self.fleet.quorate(&["cluster", "export", CLUSTER])
    }

    fn runs_replicas(&self, count: &str) -> Result<()> {
        let get = [
            "get",
            "--namespace=app",
            "deployment/app",
            "--output=jsonpath={.status.readyReplicas}",
        ];
        let ready = kubectl(self.fleet.node("n1")?, &get)?;
        ensure!(ready == count, "{ready} replicas are ready");
        eventually(SOON, "status to show the add-on", || {
            let addons = self.fleet.status(CLUSTER)?["addons"].clone();
            let mut listed = addons.as_array().into_iter().flatten();
            ensure!(listed.any(|addon| addon["name"] == "app"), "{addons}");
            Ok(Some(()))
        })
    }

    fn machines_join(&self) -> Result<()> {
        self.fleet.paste(
            &["n2", "n3"],
            &["--cluster", CLUSTER, "--role", "control-plane"],
        )?;
        wait_joined(&self.fleet, FORM, &["n1", "n2", "n3", "w1"])?;
        let text = self.export()?;
        println!("{text}");
        ensure!(text.contains("name: n2") && text.contains("name: n3"));
        says_nothing_to_do(&self.fleet.apply(&text, FORM)?)
    }

    fn later_image(&self) -> Result<()> {
        let text = self.fleet.applied()?.replacen(
            "\nkubernetes:\n",
            "\nkubernetes:\n  images: [\"lab.example/later:1\"]\n",
            1,
        );
        self.debian.publish("settings.yaml", SETTINGS.as_bytes())?;
        self.chart_repository()?;
        let file = self.fleet.write_file("later.yaml", &text)?;
        self.succeeds(&[
            "artifacts",
            "pull",
            "-f",
            &file,
            "--platform",
            "debian-12/amd64",
            "--kubernetes-repository",
            &self.kubernetes.uri,
        ])?;
        self.fleet
            .nodes
            .iter()
            .try_for_each(|it| gets_image(it, "lab.example/later:1"))
    }

    fn deleted_image(&self) -> Result<()> {
        const IMAGE: &str = "lab.example/app:1";
        let co = &self.fleet.coordinator;
        let node = self.fleet.node("w1")?;
        let services = |verb| co.ok(["systemctl", verb, "quorate-coordinator", "docker-registry"]);
        services("stop")?;
        node.ok(["ctr", "--namespace=k8s.io", "images", "rm", "--sync", IMAGE])?;
        let back = gets_image(node, IMAGE);
        services("start")?;
        self.fleet.wait_none_lost()?;
        back
    }

    fn pull_through_proxy(&self) -> Result<()> {
        let n1 = self.fleet.node("n1")?;
        kubectl(
            n1,
            &[
                "run",
                "pulled",
                "--image=lab.example/pulled:1",
                "--command",
                "--",
                "sleep",
                "9999",
            ],
        )?;
        let status = || kubernetes::field(n1, "pod/pulled", ".status");
        wait_for_texts(SOON, &[r#""phase":"Running""#], status)?;
        let log = self.registry.proxy_log()?;
        ensure!(
            log.contains(&format!("CONNECT {}", self.registry.address)),
            "{log}"
        );
        let shown = self.fleet.journals() + &self.fleet.status(CLUSTER)?.to_string();
        ensure!(
            !shown.contains(registry::PASSWORD),
            "the password has leaked"
        );
        Ok(())
    }

    /// Kills a helm command that has the label of quorate's own.
    fn pending_release(&self) -> Result<()> {
        let n1 = self.fleet.node("n1")?;
        package_chart(n1)?;
        let helm = [
            "helm",
            "--kubeconfig=/etc/kubernetes/admin.conf",
            "--namespace=app",
        ];
        let never_ready = [
            "upgrade",
            "app",
            "/root/app",
            "--wait",
            "--labels=quorate.dev/revision=2",
            "--set=replicas=2,image=lab.example/none:1",
        ];
        let mut upgrade = n1.spawn([&helm[..], &never_ready].concat())?;
        let status = || n1.ok([&helm[..], &["status", "app"]].concat());
        let deployed = || kubectl(n1, &["get", "--namespace=app", "deployment/app", "-o=wide"]);
        wait_for_texts(SOON, &["lab.example/none:1"], deployed)?;
        upgrade.kill()?;
        ensure!(status()?.contains("STATUS: pending-upgrade"));
        self.fleet.apply(
            &self.export()?.replacen("replicas: 2", "replicas: 3", 1),
            FORM,
        )?;
        ensure!(status()?.contains("STATUS: deployed"), "{}", status()?);
        self.runs_replicas("3")
    }

    /// Debian 12's containerd cannot pin the pause image, so the kubelet takes it for unused.
    fn collected_image(&self) -> Result<()> {
        let node = self.fleet.node("w1")?;
        for (unit, words) in [
            ("kubelet", "Removing image to free bytes"),
            ("quorate-agent", "restored an image.*pause"),
        ] {
            let grep = ["journalctl", "--quiet", "--unit", unit, "--grep", words];
            let is_logged = || Ok(node.run(grep)?.success().then_some(()));
            eventually(COLLECTION_PERIOD + SOON, words, is_logged)?;
        }
        gets_image(node, &kubernetes::sandbox_image()?)
    }

    fn reset_removes_passwords(&self) -> Result<()> {
        let search = ["grep", "-r", registry::PASSWORD, "/etc/containerd"];
        let node = self.fleet.node("n3")?;
        node.ok(search)?;
        let with_node = self.export()?;
        node_command(&self.fleet, &["remove", "n3"])?;
        ensure!(node.run(search)?.status == 1, "the password is still there");
        node.ok(["systemctl", "restart", "containerd"])?;
        self.fleet.enroll_again(node)?;
        self.fleet.apply(&with_node, FORM)?;
        node.ok(search)
            .context("no password after the next join")
            .map(drop)
    }

    /// The coordinator's host has the registry, the proxy and the only copy of the artifacts.
    fn application_survives(&self) -> Result<()> {
        let n1 = self.fleet.node("n1")?;
        let hosts = || {
            let each = r#"--output=jsonpath={range .items[?(@.status.phase=="Running")]}{.spec.nodeName} {end}"#;
            kubectl(n1, &["get", "--namespace=app", "pods", each])
        };
        let before = hosts()?;
        ensure!(before.contains("w1"), "no pod is on w1: {before}");
        self.fleet.coordinator.power_cut()?;
        self.fleet.node("w1")?.power_cut()?;
        eventually(2 * SOON, "all replicas to run elsewhere", || {
            let now = hosts()?;
            let elsewhere = now.split_whitespace().filter(|it| *it != "w1").count();
            ensure!(elsewhere == before.split_whitespace().count(), "{now}");
            Ok(Some(()))
        })
    }
}

/// Installs Helm, and leaves the chart in `/root/app` and `/root/app-1.0.0.tgz`.
fn package_chart(host: &Host) -> Result<()> {
    host.push(&kit::helm("3.19")?, "/usr/bin/helm", 0o755)?;
    host.write("/root/app/Chart.yaml", CHART, 0o644)?;
    host.write("/root/app/templates/app.yaml", TEMPLATE, 0o644)?;
    host.ok(["helm", "package", "/root/app", "--destination=/root"])
        .map(drop)
}

fn gets_image(node: &Host, image: &str) -> Result<()> {
    let complete = || {
        let names = node.ok(["ctr", "--namespace=k8s.io", "images", "check", "--quiet"])?;
        Ok(names.lines().any(|it| it == image).then_some(()))
    };
    eventually(SOON, "the image", complete).with_context(|| format!("{image} on {node}"))
}
