//! Adds the pinned containerd to the artifacts, for nodes that would get too old a one from their apt sources. A bundle brings its own.

use crate::bundle::LocalArtifact;
use crate::commands::{list_artifacts, list_nodes, upload};
use crate::connect::Api;
use crate::download::cache::Cache;
use crate::download::containerd::{self, DOWNLOADS, Need, PACKAGE};
use crate::failure::Outcome;
use quorate_artifacts::Platform;
use quorate_proto::v1::{NodeInfo, PlanRequest, Problem};
use quorate_spec::{Spec, resolve};
use std::collections::BTreeSet;

/// A failure is a warning, because each node's checks refuse a containerd that its Kubernetes cannot use.
pub async fn provide(api: &Api<'_>, request: &PlanRequest) -> Outcome<()> {
    let spec = resolve::without_machines(&request.file, &request.attachments);
    let Some(spec) = spec.ok().filter(|spec| spec.apt.is_some()) else {
        return Ok(());
    };
    for platform in platforms(&spec, &list_nodes(api).await?) {
        if containerd::is_among(&list_artifacts(api).await?, &spec.cluster, &platform) {
            continue;
        }
        // An operator's artifact would stop the installations on a coordinator's machine.
        if !api.context.is_admin() {
            api.streams.warn(&format!(
                "{platform} needs a newer containerd; an admin adds it with: quorate artifacts pull -f FILE"
            ));
            continue;
        }
        let cache = Cache::of_user(api.streams)?;
        match download(&cache, &spec, &platform).await {
            Ok(packages) => drop(upload::all(api, &packages).await?),
            Err(Problem { what, cause, .. }) => api.streams.warn(&format!(
                "{platform} gets no newer containerd than its own: {what}: {cause}"
            )),
        }
    }
    Ok(())
}

/// A node that has a containerd keeps it for as long as its Kubernetes runs on it.
fn platforms(spec: &Spec, machines: &[NodeInfo]) -> BTreeSet<Platform> {
    let lacking = |machine: &NodeInfo| {
        let node = spec.node(&machine.name)?;
        let host = machine.host.as_ref()?;
        let platform = Platform::of(host);
        let is_needed = match containerd::need(&spec.cluster, &platform)? {
            Need::Recommended => !host.versions.contains_key(PACKAGE),
            Need::Required => true,
        };
        (is_needed && spec.has_kubelet(&node.config)).then_some(platform)
    };
    machines.iter().filter_map(lacking).collect()
}

async fn download(
    cache: &Cache<'_>,
    spec: &Spec,
    platform: &Platform,
) -> Result<Vec<LocalArtifact>, Problem> {
    let files =
        containerd::packages(cache, DOWNLOADS, &spec.cluster, &platform.architecture).await?;
    let for_release = |file| {
        let mut local = LocalArtifact::of_file(file)?;
        local.artifact.releases.push(platform.release.clone());
        Ok(local)
    };
    files.into_iter().map(for_release).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::HostFacts;

    #[test]
    fn a_running_node_needs_it_only_once_its_kubernetes_does() {
        let needs = |kubernetes: &str, os: &str, has_containerd: bool| {
            let file = format!(
                "{{name: c, distribution: kubeadm, version: {kubernetes}, nodes: [{{name: n1, roles: control-plane}}]}}"
            );
            let installed = has_containerd.then(|| (PACKAGE.to_owned(), "1.7.24".to_owned()));
            let machine = NodeInfo {
                name: "n1".to_owned(),
                host: Some(HostFacts {
                    os: os.to_owned(),
                    versions: installed.into_iter().collect(),
                    ..HostFacts::default()
                }),
                ..NodeInfo::default()
            };
            let spec = resolve::without_machines(&file, &Default::default()).unwrap();
            !platforms(&spec, &[machine]).is_empty()
        };
        let debian = "Debian GNU/Linux 13 (trixie)";
        assert!(needs("1.37.1", debian, false) && !needs("1.37.1", debian, true));
        assert!(needs("1.39.0", debian, true));
        assert!(!needs("1.39.0", "Ubuntu 26.04 LTS", false));
    }
}
