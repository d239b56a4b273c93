//! Finds the port that Flannel takes on every node, which a load balancer there cannot have.

use super::charts;
use super::syntax::items;
use quorate_proto::v1::Manifest;
use serde_json::Value;

const HEALTH_FLAG: &str = "--healthz-port=";

/// The port of flanneld's health check, with the name of its add-on.
pub fn of_flannel(manifests: &[Manifest]) -> Option<(u16, &str)> {
    manifests.iter().find_map(|manifest| {
        let texts = manifest.yaml.split("\n---");
        let texts = texts.filter(|text| text.contains(HEALTH_FLAG));
        let mut objects = texts.flat_map(|text| charts::documents(text).unwrap_or_default());
        let port = objects.find_map(|object| {
            items(&object["spec"]["template"]["spec"]["containers"]).find_map(health_port)
        });
        Some((port?, manifest.name.as_str()))
    })
}

fn health_port(container: &Value) -> Option<u16> {
    let words = items(&container["command"]).chain(items(&container["args"]));
    let words = Vec::from_iter(words.filter_map(Value::as_str));
    let is_flannel = words.iter().any(|word| word.ends_with("flanneld"));
    let port = words.iter().find_map(|word| word.strip_prefix(HEALTH_FLAG));
    port.filter(|_| is_flannel)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use crate::resolve::resolve;
    use std::collections::BTreeMap;

    fn problems(program: &str, roles: &str, load_balancer: &str) -> String {
        let manifest = format!(
            "apiVersion: apps/v1\nkind: DaemonSet\nmetadata: {{name: network}}\nspec: {{template: {{spec: {{containers: \
             [{{command: [{program}], args: [--healthz-port=8081]}}]}}}}}}\n"
        );
        let file = format!(
            "name: c\ndistribution: kubeadm\nversion: v1.33.4\nloadBalancer: {{mode: managed, {load_balancer}}}\n\
             endpoint: 10.0.0.2:8443\nkubernetes: {{addons: [net.yaml]}}\nnodes:\n\
             - {{name: a, address: 10.0.0.1, roles: [control-plane]}}\n- {{name: b, address: 10.0.0.2, roles: [{roles}]}}\n"
        );
        let attachments = BTreeMap::from([("net.yaml".to_owned(), manifest)]);
        let problems = resolve(&file, &attachments, &|_| None).err();
        String::from_iter(problems.iter().flatten().map(ToString::to_string))
    }

    #[test]
    fn a_load_balancer_with_pods_cannot_have_flannels_port() {
        let flannel = "/opt/bin/flanneld";
        let both = "worker, load-balancer";
        let frontend = "frontends: [{name: web, port: 8081, backendPort: 30080, to: workers}]";
        for (setting, field) in [("statsPort: 8081", "statsPort"), (frontend, "frontends")] {
            let found = problems(flannel, both, setting);
            assert!(
                found.contains("Flannel") && found.contains(field),
                "{found}"
            );
        }
        assert_eq!(problems(flannel, both, "statsPort: 8082"), "");
        assert_eq!(problems(flannel, "load-balancer", "statsPort: 8081"), "");
        assert_eq!(problems("/bin/other", both, "statsPort: 8081"), "");
    }
}
