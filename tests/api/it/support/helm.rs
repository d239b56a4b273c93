//! Charts that a test writes, and their releases with either Helm.

use super::agent::addons;
use super::client::{CONFIG_MAPS, Collection, PODS, Resource, SECRETS, is_deleted};
use super::cluster::Cluster;
use super::process::Process;
use super::{objects, wait_for};
use anyhow::Result;
use base64::prelude::{BASE64_STANDARD, Engine};
use flate2::Compression;
use flate2::write::GzEncoder;
use quorate_proto::helm::Helm;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{self, ArtifactRef, Manifest};
use quorate_tests::kit::programs::Programs;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

pub const EACH_HELM: [Helm; 2] = [Helm::V3, Helm::V4];

fn program(programs: &Programs, helm: Helm) -> &Path {
    match helm {
        Helm::V3 => &programs.helm_3,
        Helm::V4 => &programs.helm_4,
    }
}

/// Runs Helm without a cluster, in this directory.
pub fn run_in(folder: &Path, programs: &Programs, helm: Helm, words: &[&str]) -> Result<String> {
    let process = Process::start(program(programs, helm), |command| {
        command.args(words).current_dir(folder).env("HOME", folder);
    })?;
    process.finish()
}

#[derive(Clone)]
pub struct Chart {
    files: BTreeMap<String, String>,
    /// The add-on's settings, such as its values. The archive and the namespace are filled in.
    pub addon: v1::Chart,
}

impl Chart {
    /// The objects are a template, so their strings may hold expressions.
    pub fn of(objects: &[Value]) -> Self {
        let empty = Chart {
            files: BTreeMap::new(),
            addon: v1::Chart::default(),
        };
        empty
            .with_file("Chart.yaml", "apiVersion: v2\nname: app\nversion: 1.0.0\n")
            .with_file("templates/objects.yaml", &objects::yaml(objects))
    }

    pub fn with_file(mut self, path: &str, text: &str) -> Self {
        self.files.insert(path.to_owned(), text.to_owned());
        self
    }

    fn archive(&self) -> Result<Vec<u8>> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (path, text) in &self.files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            archive.append_data(&mut header, format!("chart/{path}"), text.as_bytes())?;
        }
        Ok(archive.into_inner()?.finish()?)
    }
}

/// The release `app`. Each Helm has its own namespace for it, so that both can take their turn in one cluster.
pub struct Release<'a> {
    cluster: &'a Cluster,
    pub namespace: String,
    helm: ArtifactRef,
}

impl<'a> Release<'a> {
    pub fn new(cluster: &'a Cluster, helm: Helm) -> Result<Self> {
        eprintln!("=== with Helm {helm:?}");
        let namespace = format!("helm-{helm:?}").to_lowercase();
        // The agent copies and syncs its Helm for each use, which takes no time with a script.
        let script = cluster.paths.root().join(&namespace);
        let program = program(&cluster.programs, helm).display();
        std::fs::write(&script, format!("#!/bin/sh\nexec '{program}' \"$@\"\n"))?;
        Ok(Release {
            cluster,
            namespace,
            helm: ArtifactRef {
                name: script.display().to_string(),
                ..ArtifactRef::default()
            },
        })
    }

    /// The order that makes this chart the cluster's only add-on.
    pub fn order(&self, chart: &Chart) -> Result<Action> {
        self.addons(chart).map(Action::ApplyManifests)
    }

    pub fn previews(&self, chart: &Chart) -> Result<Vec<v1::ChartPreview>> {
        let addons = Some(self.addons(chart)?);
        let order = Action::PreviewCharts(v1::PreviewCharts { addons });
        let previews = self.cluster.agent.run(order)?.previews;
        anyhow::ensure!(previews.iter().all(|preview| preview.rendered));
        Ok(previews)
    }

    /// The objects that an upgrade to this chart would drop, each with whether it is kept.
    pub fn preview(&self, chart: &Chart) -> Result<Vec<(String, bool)>> {
        let dropped = self
            .previews(chart)?
            .into_iter()
            .flat_map(|preview| preview.dropped);
        let mut fates = Vec::from_iter(dropped.map(|object| (object.name, object.kept)));
        fates.sort();
        Ok(fates)
    }

    fn addons(&self, chart: &Chart) -> Result<v1::ApplyManifests> {
        let addon = Manifest {
            name: "app".to_owned(),
            chart: Some(v1::Chart {
                archive: BASE64_STANDARD.encode(chart.archive()?),
                namespace: self.namespace.clone(),
                ..chart.addon.clone()
            }),
            wait: true,
            ..Manifest::default()
        };
        let mut order = addons(vec![addon]);
        order.helm = Some(self.helm.clone());
        if chart.addon.timeout_seconds > 0 {
            order.wait_seconds = chart.addon.timeout_seconds;
        }
        Ok(order)
    }

    /// Runs [`Self::order`], which must succeed.
    pub fn apply(&self, chart: &Chart) -> Result<()> {
        self.cluster.agent.run(self.order(chart)?).map(drop)
    }

    pub fn objects(&self, resource: Resource) -> Collection<'a> {
        self.cluster.api.within(&self.namespace, resource)
    }

    /// The value of the ConfigMap `settings`.
    pub fn setting(&self) -> Result<Value> {
        Ok(self.objects(CONFIG_MAPS).get("settings")?["data"]["value"].take())
    }

    fn running_pods(&self, app: &str) -> Result<Vec<Value>> {
        let mut pods = self.objects(PODS).list()?;
        pods.retain(|pod| pod["metadata"]["labels"]["app"] == app);
        pods.retain(|pod| pod["status"]["phase"] == "Running" && !is_deleted(pod));
        Ok(pods)
    }

    /// Waits for a running pod of this workload or Job that is none of the `earlier` ones.
    pub fn await_pod(&self, app: &str, earlier: &[&Value]) -> Result<Value> {
        let is_new = |pod: &Value| earlier.iter().all(|other| uid(other) != uid(pod));
        wait_for("the pod", || {
            Ok(self.running_pods(app)?.into_iter().find(is_new))
        })
    }

    /// Whether the pod still runs, and no other of its workload or Job does.
    pub fn is_only_pod(&self, pod: &Value) -> Result<bool> {
        let app = pod["metadata"]["labels"]["app"]
            .as_str()
            .unwrap_or_default();
        Ok(self.running_pods(app)?.iter().map(uid).eq([uid(pod)]))
    }

    /// The number and the status of each revision, such as `1 deployed`.
    pub fn history(&self) -> Result<Vec<String>> {
        let mut revisions = BTreeMap::<u64, String>::new();
        for secret in self.objects(SECRETS).list()? {
            let label = |key: &str| {
                secret["metadata"]["labels"][key]
                    .as_str()
                    .unwrap_or_default()
            };
            if label("owner") == "helm" {
                let number = label("version").parse()?;
                revisions.insert(number, format!("{number} {}", label("status")));
            }
        }
        Ok(revisions.into_values().collect())
    }
}

fn uid(object: &Value) -> &Value {
    &object["metadata"]["uid"]
}
