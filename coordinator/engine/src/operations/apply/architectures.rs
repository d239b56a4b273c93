//! Warns when an artifact exists for some platforms, but not for that of a joining machine.

use quorate_artifacts::Platform;
use quorate_proto::v1::ArtifactRef;
use quorate_spec::{Spec, SpecNode};
use quorate_state::ArtifactChoice;
use quorate_state::desired::{self, ArtifactNeeds};
use quorate_text::names::named;
use std::collections::{BTreeMap, BTreeSet};

/// Returns one warning for each group of nodes with the same needs. `new_platform` returns `None` if a node needs no installation.
pub fn warnings(
    artifacts: &dyn ArtifactChoice,
    spec: &Spec,
    new_platform: impl Fn(&SpecNode) -> Option<Platform>,
) -> Vec<String> {
    let mut groups: BTreeMap<ArtifactNeeds, BTreeSet<&str>> = BTreeMap::new();
    for node in &spec.nodes {
        if let Some(platform) = new_platform(node) {
            let needs = desired::needs(spec, node, platform);
            groups.entry(needs).or_default().insert(&node.config.name);
        }
    }
    let warning = |needs: &ArtifactNeeds, nodes: &BTreeSet<&str>| {
        let any = ArtifactNeeds {
            platform: Platform::default(),
            ..needs.clone()
        };
        let all = artifacts.choose(&any);
        let own = artifacts.choose(needs);
        let missing = missing(needs, &all, &own, spec.apt.is_some());
        (!missing.is_empty()).then(|| {
            format!(
                "artifacts are missing for {} ({}): {}; add them: quorate artifacts add PATH",
                needs.platform,
                named(&Vec::from_iter(nodes.iter().copied())),
                named(&Vec::from_iter(missing.iter().copied()))
            )
        })
    };
    let groups = groups.iter();
    groups
        .filter_map(|(needs, nodes)| warning(needs, nodes))
        .collect()
}

/// The artifacts that exist only for other architectures. Packages are skipped if an apt source provides them.
fn missing<'a>(
    needs: &'a ArtifactNeeds,
    all: &'a [ArtifactRef],
    own: &[ArtifactRef],
    apt: bool,
) -> BTreeSet<&'a str> {
    let provides = |some: &[ArtifactRef], name: &str| {
        some.iter().any(|it| {
            it.package == name || it.name == name || it.images.iter().any(|it| it == name)
        })
    };
    let packages = needs.packages.iter().filter(|_| !apt);
    let packages = packages.map(|it| it.split('=').next().unwrap_or(it));
    let images = all.iter().flat_map(|it| &it.images).map(String::as_str);
    let wanted = packages.chain(images);
    wanted
        .filter(|name| provides(all, name) && !provides(own, name))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agents::AgentState;
    use crate::operations::admission;
    use crate::operations::apply::describe::plan;
    use crate::testing::World;
    use crate::tests::{accepted, file, plan_request, shared_with};
    use quorate_proto::v1::Markers;
    use quorate_store::Store;
    use std::sync::Arc;

    /// Has etcd-server for amd64 only, and etcd-client for every architecture.
    struct Amd64;

    impl ArtifactChoice for Amd64 {
        fn choose(&self, needs: &ArtifactNeeds) -> Vec<ArtifactRef> {
            let fits = |package: &&str| {
                *package == "etcd-client"
                    || ["", "amd64"].contains(&needs.platform.architecture.as_str())
            };
            let packages = ["etcd-client", "etcd-server"].into_iter().filter(fits);
            let deb = |package: &str| ArtifactRef {
                package: package.to_owned(),
                ..ArtifactRef::default()
            };
            packages.map(deb).collect()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn plan_warns_about_artifacts_missing_for_an_architecture() {
        for (architecture, source, expected) in [
            ("amd64", "", false),
            ("arm64", "", true),
            ("", "", false),
            ("arm64", "install: {hostSources: true}\n", false),
        ] {
            let world = World::new(&["n1"]);
            let agent = AgentState::reporting(|report| {
                report.host.get_or_insert_default().architecture = architecture.to_owned();
                report.markers = Some(Markers::default());
            });
            world.state().nodes.get_mut("n1").expect("n1").report = agent.report;
            let shared = shared_with(&world, &Arc::new(Store::in_memory()), Arc::new(Amd64));
            let request = plan_request(file(1, false) + source);
            let shared = Arc::new(shared);
            let result = accepted(plan(&admission(&shared, "test", |_, _| {}), &request)).await;
            let message = "missing for arm64 (n1): etcd-server; add";
            let warned = result.warnings.iter().any(|it| it.contains(message));
            assert_eq!(warned, expected, "{architecture} {source} {result:?}");
        }
    }
}
