//! Keeps a cluster's stored settings from viewers, who may plan but not export (pure).
//!
//! Hiding values would not be enough, because any difference between two plans confirms a guess. A viewer's plan is therefore made as if the
//! file had the stored settings.

use quorate_proto::v1::{CheckName, CheckResponse, ClusterConfig, Problem};
use quorate_spec::Spec;
use quorate_spec::resolve::{CLUSTER_FILE, Examined};

pub const NOT_COMPARED: &str = "a viewer's plan compares only the nodes, the version, the endpoint and the load balancers with the cluster; \
                                an operator's plan also shows changes of the other settings";

pub fn is_viewer(caller: &str) -> bool {
    caller.starts_with("viewer/")
}

/// The stored desired state, with those parts of the file that a viewer can read elsewhere. Whatever is not named here stays hidden.
pub fn comparable(file: Spec, stored: &Spec) -> Spec {
    let mut nodes = file.nodes;
    for node in nodes.iter_mut().map(|it| &mut it.config) {
        if let Some(old) = stored.node(&node.name) {
            node.labels.clone_from(&old.config.labels);
            node.provider_id.clone_from(&old.config.provider_id);
            node.taints.clone_from(&old.config.taints);
        }
    }
    Spec {
        cluster: ClusterConfig {
            distribution: file.cluster.distribution,
            version: file.cluster.version,
            endpoint: file.cluster.endpoint,
            extra_names: file.cluster.extra_names,
            node_local: file.cluster.node_local,
            ..stored.cluster.clone()
        },
        mode: file.mode,
        virtual_ip: file.virtual_ip,
        publishing: file.publishing,
        implied_balancers: file.implied_balancers,
        nodes,
        ..stored.clone()
    }
}

/// The stored file with another version, without the remarks on it, which quote its settings.
pub fn without_remarks(
    examined: Result<(Examined, String), Vec<Problem>>,
) -> Result<(Examined, String), Vec<Problem>> {
    let version = CLUSTER_FILE.place("version");
    let hide = |problem: Problem| match problem.r#where == version {
        true => problem,
        false => Problem::unlisted(
            &problem.code,
            "a setting of the cluster does not work with this version",
        )
        .next("an operator's plan names the setting"),
    };
    let (mut examined, text) = examined.map_err(|all| Vec::from_iter(all.into_iter().map(hide)))?;
    examined.mistakes.clear();
    examined.warnings.clear();
    Ok((examined, text))
}

/// The description of an edit quotes the setting that it replaces.
pub fn hide_local_edits(response: &mut CheckResponse) {
    let findings = response
        .lines
        .iter_mut()
        .filter_map(|it| it.finding.as_mut());
    for problem in findings
        .filter(|it| it.name == CheckName::LocalEdits)
        .filter_map(|it| it.problem.as_mut())
    {
        *problem = Problem::unlisted(
            &problem.code,
            "files of kubeadm were edited on this node; an operator's check lists the edits",
        );
    }
}
