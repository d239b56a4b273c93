//! Installs and upgrades charts with the helm binary from the artifacts.
//!
//! Each revision that quorate creates has two labels. The digest of the chart and values shows that a release is up to date. The
//! revision's own number shows that quorate created it, because Helm copies labels to the revisions of other commands too. Helm refuses
//! to touch a release with a pending revision, so quorate deletes one of its own that was interrupted.

use super::objects::{namespace, read};
use crate::context::{Context, malformed};
use crate::host::files;
use crate::host::logs::known_secrets;
use crate::host::tool::Tool;
use crate::kube::api::{Api, conflict, local_endpoint};
use crate::kube::health::{blames_dependency, quote_output};
use crate::kube::types::Object;
use crate::kubeadm::flannel;
use crate::net::http::authority;
use crate::orders::install::binaries;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_proto::helm::{Helm, lacks_remote_schema};
use quorate_proto::v1::{ApplyManifests, Chart, Code, Problem};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

const DIGEST_LABEL: &str = "quorate.dev/digest";
const REVISION_LABEL: &str = "quorate.dev/revision";
/// A label value has at most 63 characters.
const DIGEST_LENGTH: usize = 32;
const MAX_MANIFEST_BYTES: usize = 64 * 1024 * 1024;
const REVISIONS_KEPT: &str = "--history-max=5";

/// Returns the number of the revision that has the chart.
pub async fn install(
    context: &Context,
    api: &mut Api,
    action: &ApplyManifests,
    name: &str,
    chart: &Chart,
    last_good: Option<&str>,
) -> Result<u64, Problem> {
    let mut digest = files::sha256(json!(chart).to_string().as_bytes()).unwrap_or_default();
    digest.truncate(DIGEST_LENGTH);
    let folder = home(context);
    let history = revisions(api, name, &chart.namespace).await?;
    if chart.keep_data && !history.is_empty() {
        super::data::keep(api, objects(context, action, name, chart, false).await?).await?;
    }
    let rollback = to_undo(&history, &digest, last_good);
    if let Some((target, failed)) = rollback {
        context.say(format!(
            "rolling the release {name} back to revision {target}"
        ));
        // Helm undoes only its newest revision, which must not be an earlier attempt at this.
        for attempt in history
            .iter()
            .filter(|revision| number(revision) > number(failed))
        {
            api.delete(&path(attempt, chart)).await?;
        }
        let program = Program::fetch(context, action, chart).await?;
        let tool = program
            .tool(&["rollback", name, &target.to_string()])
            .arg(format!("--timeout={}s", action.wait_seconds));
        if !tool.timeout(context.time_left()).run().await?.success() {
            // A rollback stops at an object that the failed revision lacks and has not deleted. An upgrade adopts that, and
            // starts from the newest revision with this label.
            let path = path(failed, chart);
            api.merge(
                &path,
                &json!({"metadata": {"labels": {"status": "deployed"}}}),
            )
            .await?
            .ok_or_else(|| conflict(&path))?;
        }
    }
    if let Some(revision) = next_revision(context, api, name, chart, &digest).await? {
        let mut flags = vec![format!(
            "--labels={DIGEST_LABEL}={digest},{REVISION_LABEL}={revision}"
        )];
        // An upgrade that finishes a rollback must not run the old version's migrations.
        flags.extend(rollback.map(|_| "--no-hooks".to_owned()));
        files::remove_tree(&folder)?;
        let upgraded = upgrade(context, action, name, chart, flags).await;
        files::remove_tree(&folder)?;
        upgraded?;
        context.say(format!("installed the chart {name}"));
    }
    let history = revisions(api, name, &chart.namespace).await?;
    Ok(history.iter().map(number).max().unwrap_or_default())
}

/// The values may be secret, so Helm reads them from /run.
fn home(context: &Context) -> PathBuf {
    context.paths.runtime().join("helm")
}

fn label<'a>(revision: &'a Object, key: &str) -> &'a str {
    revision.metadata.labels.text(key)
}

fn number(revision: &Object) -> u64 {
    label(revision, "version").parse().unwrap_or_default()
}

fn is_own(revision: &Object) -> bool {
    revision.metadata.labels.get(REVISION_LABEL) == revision.metadata.labels.get("version")
}

fn path(revision: &Object, chart: &Chart) -> String {
    format!(
        "/api/v1/namespaces/{}/secrets/{}",
        chart.namespace, revision.metadata.name
    )
}

/// The deployed or the last good revision if it is the wanted one, and a later one of quorate's to undo. An upgrade would run the old
/// version's upgrade hooks, and leave all that a failed revision has added.
fn to_undo<'a>(
    history: &'a [Object],
    digest: &str,
    last_good: Option<&str>,
) -> Option<(u64, &'a Object)> {
    let is_wanted = |revision: &Object| revision.metadata.labels.get(DIGEST_LABEL) == Some(digest);
    let mut newest_first = Vec::from_iter(history);
    newest_first.sort_by_key(|revision| std::cmp::Reverse(number(revision)));
    let at = newest_first.iter().position(|revision| {
        let labels = &revision.metadata.labels;
        is_wanted(revision)
            && (labels.text("status") == "deployed" || last_good == Some(labels.text("version")))
    })?;
    // A rollback has the labels of its target.
    let is_attempt =
        |revision: &Object| is_wanted(revision) && label(revision, "status") != "pending-upgrade";
    let failed = *newest_first[..at]
        .iter()
        .find(|revision| !is_attempt(revision))?;
    is_own(failed).then_some((number(newest_first[at]), failed))
}

pub async fn revisions(api: &mut Api, name: &str, namespace: &str) -> Result<Vec<Object>, Problem> {
    api.list(&format!(
        "/api/v1/namespaces/{namespace}/secrets?labelSelector=owner%3Dhelm%2Cname%3D{name}"
    ))
    .await
}

/// The revision to create, unless the release is up to date. Deletes the newest revision if it is pending and quorate's own.
async fn next_revision(
    context: &Context,
    api: &mut Api,
    name: &str,
    chart: &Chart,
    digest: &str,
) -> Result<Option<u64>, Problem> {
    let namespace = &chart.namespace;
    let Some(newest) = revisions(api, name, namespace)
        .await?
        .into_iter()
        .max_by_key(number)
    else {
        return Ok(Some(1));
    };
    let (number, labels) = (number(&newest), &newest.metadata.labels);
    let status = labels.text("status");
    if !status.starts_with("pending-") {
        let is_current = status == "deployed" && labels.get(DIGEST_LABEL) == Some(digest);
        return Ok((!is_current).then_some(number + 1));
    }
    if !is_own(&newest) {
        return Err(Problem::new(Code::ManifestsRefused, format!("the release {name} is {status}, and quorate has not started that"))
            .next(format!("wait for the other helm command, or: helm --namespace {namespace} rollback {name}; then apply again")));
    }
    context.say(format!(
        "removing the interrupted revision of the release {name}, which is {status}"
    ));
    api.delete(&path(&newest, chart)).await?;
    Ok(Some(number))
}

async fn upgrade(
    context: &Context,
    action: &ApplyManifests,
    name: &str,
    chart: &Chart,
    mut flags: Vec<String>,
) -> Result<(), Problem> {
    let program = Program::fetch(context, action, chart).await?;
    let version = Helm::of(&program.stdout(&["version", "--short"]).await?)?;
    let write = |name: &str, content: &[u8]| {
        let file = home(context).join(name);
        files::write_atomic(&file, content, 0o600).map(|()| file.display().to_string())
    };
    flags.push(format!("--timeout={}s", action.wait_seconds));
    for (at, values) in chart.values.iter().enumerate() {
        flags.push(format!(
            "--values={}",
            write(&format!("values-{at}.yaml"), values.as_bytes())?
        ));
    }
    let mut skips_schema = false;
    let output = loop {
        let output = program
            .tool(&[
                "upgrade",
                "--install",
                "--create-namespace",
                "--reset-values",
                REVISIONS_KEPT,
            ])
            .args(version.upgrade_flags().iter().copied())
            .args(flags.clone())
            .args(skips_schema.then_some("--skip-schema-validation"))
            .args(["--", name, &program.archive])
            .timeout(context.time_left())
            .run()
            .await?;
        if output.success() || skips_schema || !lacks_remote_schema(&output.stderr) {
            break output;
        }
        context.say(format!("the schema of the chart {name} refers to a URL that cannot be loaded, so Helm 3.16 or later skips it"));
        skips_schema = true;
    };
    if output.success() {
        return Ok(());
    }
    let lines = Vec::from_iter(output.stderr.lines().map(str::to_owned));
    let secrets = known_secrets(context.material.as_deref());
    let is_transient = blames_dependency(&lines)
        || lines
            .iter()
            .any(|it| it.contains("etcdserver:") || it.contains("failed calling webhook"));
    let (code, next) = match is_transient {
        true => (
            Code::ApiUnavailable,
            "if this persists, check the service that the cause names: quorate check",
        ),
        false => (
            Code::ManifestsRefused,
            "correct the chart or its values, and apply the cluster file again",
        ),
    };
    Err(
        Problem::new(code, format!("helm cannot install the chart {name}"))
            .because(quote_output(&lines, &secrets))
            .next(next),
    )
}

/// The objects of the installed release, with the marks by which Helm knows them as its own.
pub async fn objects(
    context: &Context,
    action: &ApplyManifests,
    name: &str,
    chart: &Chart,
    pins_flannel: bool,
) -> Result<Vec<Value>, Problem> {
    let program = Program::fetch(context, action, chart).await?;
    let mut all = read(&program.stdout(&["show", "crds", &program.archive]).await?);
    let mut yaml = program.stdout(&["get", "manifest", name]).await?;
    files::remove_tree(Path::new(&program.home))?;
    if pins_flannel {
        yaml = flannel::in_manifest(&yaml);
    }
    for mut object in read(&yaml) {
        let marks = json!({"metadata": {
            "namespace": namespace(&object).unwrap_or(&chart.namespace),
            "labels": {"app.kubernetes.io/managed-by": "Helm"},
            "annotations": {"meta.helm.sh/release-name": name, "meta.helm.sh/release-namespace": chart.namespace},
        }});
        crate::kubeadm::documents::merge(&mut object, &marks);
        all.push(object);
    }
    Ok(all)
}

/// The helm binary, set up for one chart and this node's API server.
struct Program {
    path: String,
    home: String,
    archive: String,
    flags: [String; 3],
}

impl Program {
    async fn fetch(
        context: &Context,
        action: &ApplyManifests,
        chart: &Chart,
    ) -> Result<Self, Problem> {
        let artifact = action.helm.as_ref().ok_or_else(|| {
            Problem::new(Code::ManifestsRefused, "the artifacts have no helm binary")
                .next("quorate artifacts pull -f FILE")
        })?;
        let folder = home(context);
        // /run does not allow programs to be executed.
        let (helm, archive) = (context.paths.state().join("helm"), folder.join("chart.tgz"));
        binaries::copy(&context.artifacts.fetch(artifact).await?, &helm)?;
        let content = BASE64_STANDARD
            .decode(&chart.archive)
            .map_err(|_| malformed("the chart is not in base64"))?;
        files::write_atomic(&archive, &content, 0o600)?;
        let (host, port) = local_endpoint(&context.paths)?;
        Ok(Program {
            path: helm.display().to_string(),
            home: folder.display().to_string(),
            archive: archive.display().to_string(),
            flags: [
                format!("--namespace={}", chart.namespace),
                format!(
                    "--kubeconfig={}",
                    context.paths.kubernetes("admin.conf").display()
                ),
                format!("--kube-apiserver=https://{}", authority(&host, port)),
            ],
        })
    }

    async fn stdout(&self, words: &[&str]) -> Result<String, Problem> {
        Ok(self.tool(words).ok().await?.stdout)
    }

    fn tool<'a>(&self, words: &[&str]) -> Tool<'a> {
        Tool::new(self.path.clone())
            .max_stdout(MAX_MANIFEST_BYTES)
            .env("HOME", &self.home)
            .args(words.iter().copied())
            .args(self.flags.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The revisions from 1 on, each with its status, its digest and the number that quorate has given it.
    fn history(revisions: &[(&str, &str, &str)]) -> Vec<Object> {
        let numbered = revisions.iter().zip(1_u64..);
        Vec::from_iter(numbered.map(|((status, digest, own), version)| {
            let labels = json!({"status": status, "version": version.to_string(), DIGEST_LABEL: digest, REVISION_LABEL: own});
            Object::from(json!({"metadata": {"labels": labels}}))
        }))
    }

    #[test]
    fn a_failed_revision_is_rolled_back_if_the_deployed_one_is_wanted() {
        let (deployed, failed) = (("deployed", "old", "1"), ("failed", "new", "2"));
        let upgrading = ("pending-upgrade", "new", "2");
        let rolling_back = ("pending-rollback", "old", "1");
        let someone_elses = ("pending-upgrade", "old", "1");
        for (revisions, wanted, expected) in [
            (&[deployed, failed][..], "old", Some((1, 2))),
            (&[deployed, upgrading, rolling_back], "old", Some((1, 2))),
            (&[deployed, failed], "new", None),
            (&[deployed, failed, someone_elses], "old", None),
            (&[deployed], "old", None),
        ] {
            let history = history(revisions);
            let undone = to_undo(&history, wanted, None).map(|(to, from)| (to, number(from)));
            assert_eq!(undone, expected, "{revisions:?}");
        }
    }

    #[test]
    fn only_a_return_to_the_last_good_revision_rolls_a_deployed_one_back() {
        let history = history(&[("superseded", "old", "1"), ("deployed", "new", "2")]);
        let targets =
            ["1", "2"].map(|good| to_undo(&history, "old", Some(good)).map(|(target, _)| target));
        assert_eq!(targets, [Some(1), None]);
    }
}
