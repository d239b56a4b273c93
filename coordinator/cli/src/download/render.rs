//! Renders the charts without a cluster, to find their images.

use super::cache::Cache;
use super::tool;
use data_encoding::BASE64;
use quorate_proto::v1::{Chart, Manifest, Problem};
use quorate_spec::charts;
use quorate_text::one_line;
use serde_json::{Value, json};
use std::path::Path;
use tokio::process::Command;

/// Returns the add-ons, with what each chart installs in its place, including its hooks.
pub async fn addons(
    cache: &Cache<'_>,
    helm: &Path,
    addons: &[Manifest],
    kubernetes: &str,
) -> Result<Vec<Manifest>, Problem> {
    let (mut all, mut apis) = (Vec::new(), Vec::new());
    for addon in addons {
        let name = &addon.name;
        let yaml = match &addon.chart {
            None => addon.yaml.clone(),
            Some(chart) => {
                let mut command = Command::new(helm);
                command.args(["template", "--skip-tests", "--include-crds"]);
                command.args(["--kube-version", kubernetes]);
                command.args(apis.iter().map(|it| format!("--api-versions={it}")));
                template(cache, command, name, chart).await?
            }
        };
        let (documents, warnings) = readable(name, &yaml, &mut apis);
        warnings
            .iter()
            .for_each(|it| cache.streams.alert(&one_line(it)));
        all.extend(documents);
    }
    Ok(all)
}

async fn template(
    cache: &Cache<'_>,
    mut command: Command,
    name: &str,
    chart: &Chart,
) -> Result<String, Problem> {
    for values in chart.values.iter().chain(&instead_of_lookups(chart)) {
        let file = cache.write_scratch("values.yaml", values.as_bytes())?;
        command.arg("--values").arg(file);
    }
    let archive = BASE64.decode(chart.archive.as_bytes()).unwrap_or_default();
    command.args(["--namespace", &chart.namespace, name]);
    command.arg(cache.write_scratch("chart.tgz", &archive)?);
    tool::run(&mut command).await.map_err(|it| {
        it.at(format!("the chart {name}")).next(
            "correct the chart's values in the cluster file\n\
             if it fails because it looks something up in the cluster, pull with a copy of the file whose values provide that",
        )
    })
}

/// With `k8sServiceHost: auto`, Cilium's chart reads the API server's address from the cluster. No image depends on it.
fn instead_of_lookups(chart: &Chart) -> Vec<String> {
    let mut all = charts::values(chart);
    all.retain(|(_, values)| values["k8sServiceHost"] == "auto");
    let address = json!({"k8sServiceHost": "127.0.0.1", "k8sServicePort": "6443"});
    let values = all.into_iter().map(|(subchart, _)| match subchart {
        Some(key) => json!({key: address}).to_string(),
        None => address.to_string(),
    });
    values.collect()
}

/// Returns each document that can be read, and a warning for each other one. Adds the APIs that they define.
fn readable(name: &str, yaml: &str, apis: &mut Vec<String>) -> (Vec<Manifest>, Vec<String>) {
    let (mut documents, mut warnings) = (Vec::new(), Vec::new());
    for text in yaml.split("\n---\n") {
        // The parser's own message quotes the document, which may be a Secret.
        let Ok(objects) = charts::documents(text) else {
            let source = text.lines().find_map(|it| it.strip_prefix("# Source: "));
            warnings.push(format!(
                "warning: {} of the add-on {name} cannot be read; if it names images, list them in kubernetes.images",
                source.unwrap_or("a document")
            ));
            continue;
        };
        apis.extend(objects.iter().flat_map(defined_apis));
        documents.push(Manifest {
            name: name.to_owned(),
            yaml: text.to_owned(),
            ..Manifest::default()
        });
    }
    (documents, warnings)
}

/// What a CustomResourceDefinition adds to the `Capabilities` of later charts.
fn defined_apis(object: &Value) -> Vec<String> {
    let spec = &object["spec"];
    let names = spec["group"].as_str().zip(spec["names"]["kind"].as_str());
    let Some((group, kind)) = names.filter(|_| object["kind"] == "CustomResourceDefinition") else {
        return Vec::new();
    };
    let versions = spec["versions"].as_array().into_iter().flatten();
    let versions = versions.filter_map(|it| it["name"].as_str());
    versions
        .flat_map(|it| [format!("{group}/{it}"), format!("{group}/{it}/{kind}")])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_spec::charts::testing::chart;

    #[test]
    fn neither_a_repeated_key_nor_an_unreadable_document_hides_an_image() {
        let yaml = "---\n# Source: app/templates/a.yaml\nmetadata: {labels: {a: b, a: c, limit: .inf}}\n\
                    spec: {containers: [{image: old, image: new}]}\n\
                    ---\n# Source: app/templates/b.yaml\npassword: [SECRET\n\
                    ---\nspec: {containers: [{image: last}]}\n";
        let (documents, warnings) = readable("app", yaml, &mut Vec::new());
        let expected = [
            "docker.io/library/last:latest",
            "docker.io/library/new:latest",
        ];
        assert_eq!(quorate_spec::images::of(&documents), expected);
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].contains("app/templates/b.yaml") && !warnings[0].contains("SECRET"));
    }

    #[test]
    fn an_address_stands_in_for_the_one_that_cilium_looks_up() {
        let files: [(&str, &[u8]); 2] = [
            ("Chart.yaml", b"dependencies: [{name: cilium}]"),
            ("charts/cilium/values.yaml", b"k8sServiceHost: ''"),
        ];
        let added = |values| instead_of_lookups(&chart(&files, values)).concat();
        assert!(added("k8sServiceHost: auto").starts_with(r#"{"k8sServiceHost":"127"#));
        assert!(added("cilium: {k8sServiceHost: auto}").starts_with(r#"{"cilium":{"k8s"#));
        assert_eq!(added("k8sServiceHost: api.example.com"), "");
    }

    #[test]
    fn a_definition_provides_its_group_and_kind() {
        let spec =
            json!({"group": "a.io", "names": {"kind": "Pool"}, "versions": [{"name": "v1"}]});
        let apis = defined_apis(&json!({"kind": "CustomResourceDefinition", "spec": spec}));
        assert_eq!(apis, ["a.io/v1", "a.io/v1/Pool"]);
    }
}
