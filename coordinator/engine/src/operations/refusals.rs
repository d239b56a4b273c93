//! The refusals that several operations share.

use super::key_holders::KeyHolders;
use crate::shared::Shared;
use quorate_proto::v1::{Code, Problem};
use quorate_spec::Spec;
use quorate_state::ClusterRecord;

pub fn busy(record: &ClusterRecord, what: &str) -> Problem {
    Problem::new(Code::RefusedBusy, what).at(record.name.clone())
}

/// The conflict with an operation that ends by itself.
pub fn retry_later(record: &ClusterRecord, what: &str) -> Problem {
    busy(record, what).next(format!("quorate status {}, then retry", record.name))
}

/// The cluster has changed since the operator confirmed the plan.
pub fn outdated_plan(cluster: &str, revision: u64, planned: u64) -> Problem {
    let what = format!(
        "the cluster is at revision {revision}, but the plan was made at revision {planned}"
    );
    Problem::new(Code::RefusedConflict, what)
        .at(cluster)
        .because("the cluster was changed after the plan was made")
}

/// Refuses a request that was planned for another revision. A request without a plan has 0.
pub fn ensure_planned(record: &ClusterRecord, planned: u64) -> Result<(), Problem> {
    if [0, record.revision].contains(&planned) {
        return Ok(());
    }
    Err(outdated_plan(&record.name, record.revision, planned)
        .next("run the command again to see the current plan"))
}

/// Refuses the version in the cluster file.
pub fn wrong_version(what: impl Into<String>) -> Problem {
    Problem::new(Code::RefusedChange, what).at("cluster file, version")
}

pub fn not_a_node(node: &str, cluster: &str) -> Problem {
    let what = format!("{node:?} is not a node of {cluster}");
    Problem::new(Code::NotFoundNode, what).next("list the nodes: quorate node list")
}

/// Refuses the cluster that is the coordinators' etcd. Whoever could change it, or get a certificate for it, could end all coordinators.
pub fn ensure_ordinary(cluster: &str) -> Result<(), Problem> {
    match cluster == quorate_proto::coordinators::CLUSTER {
        true => Err(Problem::new(
            Code::RefusedCoordinators,
            "this cluster is the coordinators' own etcd",
        )
        .at(cluster)
        .next("to change its members: quorate coordinator add, or quorate coordinator remove")),
        false => Ok(()),
    }
}

pub fn not_bootstrapped(cluster: &str) -> Problem {
    Problem::new(Code::RefusedUnformed, format!("{cluster} is not bootstrapped yet"))
        .at(cluster)
        .next(format!(
            "quorate apply -f FILE; if a machine that it waits for will not come back: quorate cluster forget {cluster} --reset, \
             then apply a file without it"
        ))
}

/// Refuses the nodes that belong to another cluster, that the caller may not add, or whose join tokens do not cover their place in this one.
pub fn ineligible_nodes(shared: &Shared, caller: &str, spec: &Spec) -> Vec<Problem> {
    let holders = match KeyHolders::load(&shared.store) {
        Ok(holders) => holders,
        Err(problem) => return vec![problem],
    };
    let beyond_token = |name: &str| match shared.token_placement(name) {
        Ok(placement) => placement?.exceeded_by(spec, name),
        Err(problem) => Some(problem),
    };
    let refusal = |name: &String| match shared.cluster_of(name) {
        Some(other) if other != spec.cluster.name => Some(
            Problem::new(
                Code::RefusedTaken,
                format!("{name} already belongs to the cluster {other}"),
            )
            .at("cluster file, nodes")
            .next("use another machine"),
        ),
        Some(_) => beyond_token(name),
        None => beyond_token(name).or_else(|| holders.check_addition(caller, name).err()),
    };
    spec.nodes
        .iter()
        .filter_map(|it| refusal(&it.config.name))
        .collect()
}

/// Combines several problems into one, with the next step of each.
pub fn combine(mut problems: Vec<Problem>) -> Problem {
    if problems.len() == 1 {
        return problems.remove(0);
    }
    let lines: Vec<String> = problems
        .iter()
        .map(|p| format!("- {}: {}", p.r#where, p.what))
        .collect();
    let mut next: Vec<&str> = Vec::new();
    for step in problems.iter().map(|p| p.next.as_str()) {
        if !step.is_empty() && !next.contains(&step) {
            next.push(step);
        }
    }
    let code = problems.first().map(|p| p.code.clone()).unwrap_or_default();
    Problem::unlisted(&code, format!("found {} problems", problems.len()))
        .because(lines.join("\n         "))
        .next(next.join("\n"))
}

/// Like [`combine`], for the problems of a cluster file.
pub fn combine_for_file(problems: Vec<Problem>) -> Problem {
    match problems.len() {
        1 => combine(problems),
        _ => combine(problems)
            .at("cluster file")
            .next("quorate plan -f FILE shows each problem with its next step"),
    }
}

/// Fails if there is any refusal.
pub fn ensure_none(refusals: Vec<Problem>) -> Result<(), Problem> {
    match refusals.is_empty() {
        true => Ok(()),
        false => Err(combine(refusals)),
    }
}
