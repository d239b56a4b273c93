//! Decides whether a cluster may go from the versions that it runs to the file's (pure).

use crate::observe::versions::{Running, Versions};
use crate::operations::refusals::wrong_version;
use quorate_proto::releases::{Minor, parse_version};
use quorate_proto::v1::Problem;
use quorate_text::names::named;

/// A kubelet may be this many minor versions older than the API servers.
const KUBELET_SKEW: u32 = 3;

pub fn lowest(running: &[Running]) -> Option<&Running> {
    running.iter().min_by_key(|it| parse_version(&it.version))
}

/// `snapshot` is the version and the ID of the snapshot from before the last update.
pub fn refusal(
    versions: &Versions,
    target: &str,
    snapshot: Option<&(String, String)>,
) -> Option<Problem> {
    let wanted = Minor::parse(target)?;
    let Running { node, version, .. } = lowest(&versions.servers)?;
    let has = Minor::parse(version)?;
    let refused = |cause: String, next: String| {
        let what = format!("the version cannot be changed from {version} to {target}");
        Some(wrong_version(what).because(cause).next(next))
    };
    let kubelets = |is_wrong: &dyn Fn(Minor) -> bool| {
        let wrong = versions
            .kubelets
            .iter()
            .filter(|it| Minor::parse(&it.version).is_some_and(is_wrong));
        named(&Vec::from_iter(wrong.map(|it| it.node.as_str())))
    };
    if wanted.0 != has.0 {
        let cause = "quorate does not change the major version".to_owned();
        return refused(cause, format!("keep {version} in the file"));
    }
    if wanted.1 > has.1.saturating_add(1) {
        // The list is for reading, and the target may be any number.
        let between = (has.1 + 1..wanted.1)
            .take(20)
            .map(|it| format!("{}.{it}", has.0));
        let between = Vec::from_iter(between).join(", then ");
        let cause = format!("{node} runs {version}, and an upgrade cannot skip a minor version");
        return refused(cause, format!("upgrade to {between} first"));
    }
    if wanted < has {
        let cause = format!(
            "all servers run {has} or later and have written its data, so there is no way back by apply"
        );
        let earlier = match snapshot.filter(|(of, _)| Minor::parse(of) == Some(wanted)) {
            Some((of, id)) => format!("the snapshot {id} has the data of {of}"),
            None => "quorate snapshot list shows the snapshots of earlier data".to_owned(),
        };
        return refused(cause, format!("keep {version} in the file; {earlier}"));
    }
    let newer = kubelets(&|it| it > wanted);
    if !newer.is_empty() {
        let cause = format!("the kubelet on {newer} would be newer than the API servers");
        return refused(cause, "set the version that those kubelets run".to_owned());
    }
    let older = kubelets(&|it| wanted > has && it.1.saturating_add(KUBELET_SKEW) < wanted.1);
    if !older.is_empty() {
        let cause = format!(
            "the kubelet on {older} would be more than {KUBELET_SKEW} minor versions older than the API servers"
        );
        let next = "bring those nodes back and apply the current file, or remove them: quorate node remove NAME --dead";
        return refused(cause, next.to_owned());
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_skew_rules_follow_the_running_versions() {
        let running = |versions: &str| {
            let one = |version: &str| Running {
                node: "n".to_owned(),
                version: version.to_owned(),
                by_hand: false,
            };
            versions.split(' ').map(one).collect()
        };
        let snapshot = ("v1.32.3".to_owned(), "S1".to_owned());
        for (servers, kubelets, target, said) in [
            ("v1.32.3", "v1.32.3", "v1.33.4", None),
            ("v1.32.3", "v1.32.3", "v1.32.1", None),
            ("v1.33.4 v1.32.3", "v1.32.3", "v1.32.3", None),
            (
                "v1.33.4 v1.32.3",
                "v1.32.3",
                "v1.34.0",
                Some("to 1.33 first"),
            ),
            ("v1.31.0", "v1.31.0", "v1.34.0", Some("1.32, then 1.33")),
            ("v1.33.4", "v1.32.3", "v1.32.3", Some("snapshot S1")),
            (
                "v1.33.4 v1.32.3",
                "v1.33.4",
                "v1.32.3",
                Some("would be newer"),
            ),
            ("v1.33.4", "v1.31.0", "v1.34.0", None),
            (
                "v1.34.0",
                "v1.31.0",
                "v1.35.0",
                Some("minor versions older"),
            ),
        ] {
            let versions = Versions {
                servers: running(servers),
                kubelets: running(kubelets),
            };
            let problem = refusal(&versions, target, Some(&snapshot));
            let text = problem.map(|it| format!("{it:?}"));
            assert_eq!(
                text.is_some(),
                said.is_some(),
                "{servers} {target} {text:?}"
            );
            assert!(
                text.unwrap_or_default().contains(said.unwrap_or_default()),
                "{said:?}"
            );
        }
    }
}
