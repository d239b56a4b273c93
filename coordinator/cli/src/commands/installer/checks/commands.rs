//! Finds the workload and the container of a vendor's command in the rendered charts.

use super::installation::{Installation, Object, Origin};
use quorate_installer::commands::rules::Mistake;
use quorate_proto::v1::{ApplicationCommand, ApplicationRelease};

/// The kinds whose pods keep running.
const KINDS: [&str; 3] = ["Deployment", "StatefulSet", "DaemonSet"];
const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";

pub fn placed(
    command: &ApplicationCommand,
    release: &ApplicationRelease,
    installation: &Installation,
) -> Result<ApplicationCommand, Mistake> {
    let mistake = |field: &str, what: String| Mistake {
        field: field.to_owned(),
        what,
    };
    let all = workloads(release, installation);
    let wanted = command.workload.to_lowercase();
    let is_named = |it: &&Object| format!("/{}", full_name(it)).ends_with(&format!("/{wanted}"));
    let list =
        |objects: &[&Object]| Vec::from_iter(objects.iter().copied().map(full_name)).join(", ");
    let found = Vec::from_iter(all.iter().copied().filter(is_named));
    let object = match found[..] {
        [object] => object,
        [] => {
            let what = format!(
                "the charts have no such Deployment, StatefulSet or DaemonSet; with their sampleValues they have: {}",
                list(&all)
            );
            return Err(mistake("workload", what));
        }
        _ => {
            let what = format!("the name is ambiguous; write one of: {}", list(&found));
            return Err(mistake("workload", what));
        }
    };
    let names = containers(object);
    let annotations = object.field("spec.template.metadata.annotations");
    let annotated = annotations[DEFAULT_CONTAINER].as_str();
    let container = match command.container.as_str() {
        "" => annotated.or(names.first().copied()).unwrap_or_default(),
        named => named,
    };
    if !names.contains(&container) {
        let what = format!(
            "{} keeps no such container running; it has: {}",
            full_name(object),
            names.join(", ")
        );
        return Err(mistake("container", what));
    }
    Ok(ApplicationCommand {
        namespace: object.metadata.namespace.clone(),
        kind: object.kind.clone(),
        workload: object.metadata.name.clone(),
        container: container.to_owned(),
        ..command.clone()
    })
}

/// The coordinator sees only the workloads in the namespaces of the application's charts.
fn workloads<'a>(release: &ApplicationRelease, installation: &'a Installation) -> Vec<&'a Object> {
    let charts = release.charts.iter().flat_map(|it| &it.chart);
    let namespaces = Vec::from_iter(charts.map(|it| &it.namespace));
    let is_workload = |it: &&Object| {
        KINDS.iter().any(|kind| it.is(kind))
            && it.origin != Origin::Hook
            && namespaces.contains(&&it.metadata.namespace)
    };
    installation.objects().filter(is_workload).collect()
}

fn full_name(object: &Object) -> String {
    let kind = object.kind.to_lowercase();
    format!(
        "{}/{kind}/{}",
        object.metadata.namespace, object.metadata.name
    )
}

/// An init container keeps running only if it is a sidecar.
fn containers(object: &Object) -> Vec<&str> {
    let list = |path| object.field(path).as_array().into_iter().flatten();
    let sidecars =
        list("spec.template.spec.initContainers").filter(|it| it["restartPolicy"] == "Always");
    let all = list("spec.template.spec.containers").chain(sidecars);
    all.filter_map(|it| it["name"].as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::super::installation::testing::{app, object};
    use super::*;
    use serde_json::json;

    #[test]
    fn the_workload_and_the_container_must_exist() {
        let pods = "spec: {template: {spec: {initContainers: [{name: migrate}], containers: [{name: web}, {name: cron}]}}}";
        let installation = app(&[
            &object("apps/v1", "Deployment", pods),
            &object("apps/v1", "StatefulSet", pods),
            &object("batch/v1", "Job", pods),
        ]);
        let release = json!({"charts": [{"chart": {"namespace": "app"}}]});
        let release: ApplicationRelease = serde_json::from_value(release).unwrap();
        let place = |workload: &str, container: &str| {
            let command = ApplicationCommand {
                workload: workload.to_owned(),
                container: container.to_owned(),
                ..ApplicationCommand::default()
            };
            match placed(&command, &release, &installation) {
                Ok(it) => [it.namespace, it.kind, it.workload, it.container].join(" "),
                Err(mistake) => mistake.what,
            }
        };
        assert_eq!(place("Deployment/a", ""), "app Deployment a web");
        assert_eq!(place("app/statefulset/a", "cron"), "app StatefulSet a cron");
        assert!(place("a", "").contains("ambiguous"));
        assert!(place("job/a", "").ends_with("app/deployment/a, app/statefulset/a"));
        assert!(place("deployment/a", "migrate").ends_with("it has: web, cron"));
    }
}
