//! What `installer build` warns of: what the cluster will not give the charts, and what an update does to the previous version (pure).

mod addresses;
mod apis;
mod cluster;
mod commands;
mod deletions;
mod difference;
mod finding;
mod form;
mod images;
mod immutable;
mod installation;
mod link;
mod local_class;
mod pod_security;
mod pod_standards;
mod retagged;
pub mod services;
mod storage;
mod update;

pub use cluster::Cluster;
pub use finding::{Finding, warnings};
pub use local_class::LocalClass;
pub use retagged::{ImageIds, check as of_tags};

use crate::download::render::Rendered;
use installation::{Addon, Installation};
use quorate_installer::commands::rules::Mistake;
use quorate_proto::releases::{self, Date};
use quorate_proto::v1::{ApplicationCommand, ApplicationRelease};
use quorate_spec::charts;
use std::collections::BTreeSet;
use update::Update;

#[derive(Clone, Copy)]
enum Size {
    OneMachine,
    HighlyAvailable,
}

/// Customers are warned of this too, and only the vendor can mend it.
pub fn of_support(cluster: &Cluster, today: Date) -> Option<Finding> {
    let minor = cluster.kubernetes;
    releases::support_has_ended(minor, today).then(|| {
        Finding::of_whole(
            "cluster file, version".to_owned(),
            format!("Kubernetes {minor} gets no more security fixes"),
            "raise the version; an update can raise it by one minor version",
        )
    })
}

/// A chart with `haValues` is twice among the `rendered` add-ons: first without them, and then with them.
pub fn of_installation(
    release: &ApplicationRelease,
    rendered: &[Rendered],
    cluster: &Cluster,
) -> Vec<Finding> {
    let packed = BTreeSet::from_iter(
        release
            .artifacts
            .iter()
            .flat_map(|archive| archive.images.clone()),
    );
    let mut findings = at_each_size(|size| {
        let installation = installation(rendered, size);
        let mut findings = apis::check(&installation, cluster);
        findings.extend(pod_security::check(&installation, cluster));
        findings.extend(storage::check(&installation, cluster.provides));
        findings.extend(addresses::check(&installation, cluster.provides));
        findings.extend(images::check(&installation, &packed));
        findings
    });
    findings.extend(form::check(release));
    findings.extend(link::check(release));
    findings
}

/// The previous add-ons are rendered before the next ones, and after them as a later revision. That shows what is random, what is a time,
/// and what only an installation has.
pub fn of_update(
    [before, after]: [&[Rendered]; 2],
    next: &[Rendered],
    cluster: &Cluster,
) -> Vec<Finding> {
    at_each_size(|size| {
        let update = Update {
            previous: &installation(before, size),
            previous_again: &installation(after, size),
            next: &installation(next, size),
        };
        let mut findings = immutable::check(&update, cluster);
        findings.extend(deletions::check(&update));
        findings
    })
}

/// Gives the command the full names of its workload and its container, which may exist only at one of the two sizes.
pub fn place_command(
    command: &mut ApplicationCommand,
    release: &ApplicationRelease,
    rendered: &[Rendered],
) -> Result<(), Mistake> {
    let at = |size| commands::placed(command, release, &installation(rendered, size));
    let placed = at(Size::OneMachine).or_else(|mistake| at(Size::HighlyAvailable).or(Err(mistake)));
    *command = placed?;
    Ok(())
}

fn at_each_size(check: impl Fn(Size) -> Vec<Finding>) -> Vec<Finding> {
    let mut findings = check(Size::OneMachine);
    let mut further = check(Size::HighlyAvailable);
    further.retain(|finding| !findings.contains(finding));
    for finding in &mut further {
        finding.owner += " under high availability";
    }
    findings.extend(further);
    findings
}

fn installation(rendered: &[Rendered], size: Size) -> Installation {
    let by_name = rendered.chunk_by(|one, other| one.addon.name == other.addon.name);
    let chosen = by_name.filter_map(|renderings| match size {
        Size::OneMachine => renderings.first(),
        Size::HighlyAvailable => renderings.last(),
    });
    let chosen = Vec::from_iter(chosen);
    let addons = chosen.iter().map(|rendered| &rendered.addon);
    let titles = charts::titles(
        addons.filter_map(|addon| Some((addon.name.as_str(), addon.chart.as_ref()?))),
    );
    let titled = |rendered: &Rendered| {
        let name = &rendered.addon.name;
        Addon::new(rendered, titles.get(name).unwrap_or(name))
    };
    Installation(chosen.into_iter().map(titled).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Manifest;

    #[test]
    fn a_warning_stands_once_with_each_of_its_places() {
        let rendered = |names: &[&str]| {
            let service = |name| {
                format!(
                    "\n---\n{{apiVersion: v1, kind: Service, metadata: {{name: {name}}}, spec: {{type: LoadBalancer}}}}"
                )
            };
            let addon = Manifest {
                name: "app".to_owned(),
                chart: Some(Default::default()),
                ..Manifest::default()
            };
            Rendered::read(addon, &String::from_iter(names.iter().map(service)))
        };
        let both = [rendered(&["web"]), rendered(&["web", "replica"])];
        let warnings = warnings(&of_installation(
            &ApplicationRelease::default(),
            &both,
            &Cluster::of_minor(34),
        ));
        let places = Vec::from_iter(warnings.into_iter().map(|warning| warning.r#where));
        assert_eq!(
            places,
            ["chart app, Service web\nchart app under high availability, Service replica"]
        );
    }
}
