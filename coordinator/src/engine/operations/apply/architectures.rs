//! Warns about machines for whose architecture the artifacts lack something that they have for others.

use crate::engine::state::ArtifactChoice;
use crate::engine::state::desired::{self, Needs};
use crate::spec::{Spec, SpecNode};
use quorate_proto::v1::ArtifactRef;
use std::collections::{BTreeMap, BTreeSet};

/// Names in one list: these tell which nodes or files are meant.
const MAX_NAMED: usize = 8;

/// One line for all nodes that lack the same. `newcomer`: the machine's architecture, if anything is to be installed there.
pub fn warnings(
    artifacts: &dyn ArtifactChoice,
    spec: &Spec,
    newcomer: impl Fn(&SpecNode) -> Option<String>,
) -> Vec<String> {
    let mut alike: BTreeMap<Needs, BTreeSet<&str>> = BTreeMap::new();
    for node in &spec.nodes {
        if let Some(architecture) = newcomer(node) {
            let needs = desired::needs(spec, node, &architecture);
            alike.entry(needs).or_default().insert(&node.config.name);
        }
    }
    let warning = |needs: &Needs, nodes: &BTreeSet<&str>| {
        let any = Needs {
            architecture: String::new(),
            ..needs.clone()
        };
        let (all, own) = (artifacts.choose(&any), artifacts.choose(needs));
        let lacking = lacking(needs, &all, &own, spec.apt.is_some());
        (!lacking.is_empty()).then(|| {
            format!(
                "the artifacts hold nothing for {} ({}) of: {}; add those for it: quorate artifacts add PATH",
                needs.architecture,
                list(nodes),
                list(&lacking)
            )
        })
    };
    let alike = alike.iter();
    alike
        .filter_map(|(needs, nodes)| warning(needs, nodes))
        .collect()
}

/// What is wanted and there, and not among what the machine can use. An apt source has packages for every machine.
fn lacking<'a>(
    needs: &'a Needs,
    all: &'a [ArtifactRef],
    own: &[ArtifactRef],
    apt: bool,
) -> BTreeSet<&'a str> {
    let held = |some: &[ArtifactRef], name: &str| {
        some.iter().any(|it| {
            it.package == name || it.name == name || it.images.iter().any(|it| it == name)
        })
    };
    let packages = needs.packages.iter().filter(|_| !apt);
    let packages = packages.map(|it| it.split('=').next().unwrap_or(it));
    let images = all.iter().flat_map(|it| &it.images).map(String::as_str);
    let wanted = packages.chain(images);
    wanted
        .filter(|name| held(all, name) && !held(own, name))
        .collect()
}

fn list(names: &BTreeSet<&str>) -> String {
    let shown: Vec<&str> = names.iter().copied().take(MAX_NAMED).collect();
    let shown = shown.join(", ");
    match names.len().saturating_sub(MAX_NAMED) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::operations::admission;
    use crate::engine::operations::apply::describe::plan;
    use crate::engine::shared::Shared;
    use crate::engine::testing::World;
    use crate::store::Store;
    use quorate_proto::v1::{HostFacts, Marks, NodeReport, PlanRequest};
    use std::sync::Arc;

    /// Packages of etcd-server for amd64, and of etcd-client for all.
    struct Amd64;

    impl ArtifactChoice for Amd64 {
        fn choose(&self, needs: &Needs) -> Vec<ArtifactRef> {
            let fits = |package: &&str| {
                *package == "etcd-client" || ["", "amd64"].contains(&needs.architecture.as_str())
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
    async fn a_plan_names_what_is_there_for_other_machines_only() {
        const FILE: &str = "name: c\ndistribution: etcd\nnodes:\n  - {name: n1, address: 10.0.0.1, roles: [etcd]}\n";
        for (architecture, source, expected) in [
            ("amd64", "", false),
            ("arm64", "", true),
            ("", "", false),
            ("arm64", "install: {hostSources: true}\n", false),
        ] {
            let world = World::new(&["n1"]);
            let host = HostFacts {
                architecture: architecture.to_owned(),
                ..HostFacts::default()
            };
            let report = NodeReport {
                host: Some(host),
                marks: Some(Marks::default()),
                ..NodeReport::default()
            };
            world.state().nodes.get_mut("n1").expect("n1").report = Some(Arc::new(report));
            let clock = Arc::clone(&world);
            let shared = Shared::new(
                Arc::new(Store::in_memory()),
                world.clone(),
                Arc::new(Amd64),
                1,
                "test",
                Arc::new(move || clock.now_ms()),
            );
            let request = PlanRequest {
                file: format!("{FILE}{source}"),
                ..PlanRequest::default()
            };
            let shown =
                plan(&admission(&Arc::new(shared), "test", |_, _| {}), &request).expect("a plan");
            let said = "nothing for arm64 (n1) of: etcd-server; add";
            let warned = shown.warnings.iter().any(|it| it.contains(said));
            assert_eq!(warned, expected, "{architecture} {source} {shown:?}");
        }
    }
}
