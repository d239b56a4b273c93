//! Finds a link that leads customers to the application without encryption.

use super::finding::Finding;
use quorate_proto::v1::ApplicationRelease;

pub fn check(release: &ApplicationRelease) -> Option<Finding> {
    release.link.starts_with("http://").then(|| {
        Finding::of_whole(
            format!("link {}", release.link),
            "the link has no HTTPS, so its visitors send their passwords unencrypted",
            "give the chart an Ingress, add `ingress: traefik` to the cluster file, and write `link: https://{host}/`",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::{Cluster, of_installation};
    use super::*;

    #[test]
    fn the_build_warns_of_a_link_without_https() {
        for (link, warnings) in [
            ("http://{host}/", 1),
            ("http://{host}:8080/", 1),
            ("https://{host}/", 0),
            ("", 0),
        ] {
            let release = ApplicationRelease {
                link: link.to_owned(),
                ..ApplicationRelease::default()
            };
            let findings = of_installation(&release, &[], &Cluster::of_minor(34));
            assert_eq!(findings.len(), warnings, "{link}");
        }
    }
}
