//! Picks the application's own volumes and workloads from those of its cluster.

use super::Application;
use super::record::State;
use quorate_engine::observe::claims::namespace;
use quorate_engine::observe::storage::weakness;
use quorate_proto::v1::{ClusterStatus, Problem, VolumeLine, VolumeState};
use quorate_proto::volumes::is_fatal;
use quorate_state::disclosure::advise_customer;
use quorate_text::names::named;

impl Application {
    /// The claims that have a volume. There are none while they are unknown.
    pub(super) fn volumes(&self, state: &State) -> Vec<VolumeLine> {
        let with_volume = [VolumeState::Bound, VolumeState::Held, VolumeState::Missing];
        let mut lines = self.engine.volume_lines();
        let namespaces = state.namespaces();
        lines.retain(|line| {
            state.is_cluster(&line.cluster)
                && namespaces.iter().any(|own| own == namespace(&line.claim))
                && line.state().is_some_and(|it| with_volume.contains(&it))
        });
        lines
    }

    /// The cluster's status, in which the add-ons, the volumes' problems and the fragile workloads are only the application's. Of the
    /// volumes it has those that are full or missing, whose pods may be ready all the same.
    pub(super) fn own_status(&self, state: &State) -> ClusterStatus {
        let assessed = state
            .cluster
            .as_ref()
            .map(|it| self.engine.assess(&it.name));
        let Some(Ok((mut status, _))) = assessed else {
            return ClusterStatus::default();
        };
        let namespaces = state.namespaces();
        let is_chart = |name: &str| state.applied.iter().any(|it| it.chart(name).is_some());
        let is_own = |claim: &str| namespaces.iter().any(|own| own == namespace(claim));
        status.addons.retain(|addon| is_chart(&addon.name));
        let problems = status.addons.iter_mut().flat_map(|it| &mut it.problem);
        problems.for_each(advise_customer);
        (status.volume_problems).retain(|it| is_fatal(it) && is_own(&it.r#where));
        status.shared_claims.retain(|it| is_own(&it.claim));
        let fragile = status.fragile_workloads.into_iter();
        status.fragile_workloads = fragile.filter_map(|it| within(it, &namespaces)).collect();
        status
    }

    /// What will depend on one machine even among three.
    pub(super) fn single_machine_warnings(&self, state: &State) -> Vec<String> {
        let pinned = self.volumes(state).into_iter();
        let pinned = pinned.filter(|line| !line.node.is_empty()).map(|line| {
            let users = match line.workloads.is_empty() {
                true => "the application".to_owned(),
                false => named(&line.workloads),
            };
            let claim = line.claim;
            let node = line.node;
            format!("the data of {claim} stays on {node}, so {users} survives the loss of that machine only if it replicates the data itself")
        });
        let fragile = self.own_status(state).fragile_workloads.into_iter();
        let fragile = fragile.map(|problem| format!("not highly available: {}", problem.what));
        pinned.chain(fragile).collect()
    }
}

/// The problem lists workloads as `KIND NAMESPACE/NAME` in its place.
fn within(problem: Problem, namespaces: &[String]) -> Option<Problem> {
    let is_own = |workload: &&str| {
        let name = workload.rsplit(' ').next().unwrap_or_default();
        namespaces.iter().any(|own| own == namespace(name))
    };
    let own = Vec::from_iter(problem.r#where.split(", ").filter(is_own));
    let why = weakness(&problem.code)?;
    (!own.is_empty()).then(|| Problem {
        what: format!("{why}: {}", named(&own)),
        r#where: own.join(", "),
        ..problem.clone()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Code;

    #[test]
    fn only_the_applications_workloads_are_named() {
        let all = "StatefulSet notes/db, Deployment other/notes";
        let problem = Problem::new(Code::FragileOneNode, "reworded").at(all);
        let own = within(problem.clone(), &["notes".to_owned()]).unwrap();
        assert_eq!(own.what, "all replicas on one node: StatefulSet notes/db");
        assert_eq!(within(problem, &["db".to_owned()]), None);
    }
}
