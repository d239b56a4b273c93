//! Holds the charts and add-ons to an installer's limit, which is lower than that of the cluster files whose code reads them.

use quorate_installer::{MAX_RELEASE_BYTES, too_large};
use quorate_proto::v1::{Code, PlanRequest, Problem};
use quorate_text::units::bytes;

pub fn check(request: &PlanRequest) -> Result<(), Problem> {
    let sizes = request
        .attachments
        .iter()
        .map(|(path, content)| (content.len(), path));
    let total: usize = sizes.clone().map(|(size, _)| size).sum();
    match sizes.max().filter(|_| total > MAX_RELEASE_BYTES) {
        Some((size, path)) => {
            let size = bytes(size as u64);
            Err(too_large(format!("the largest file is {path} ({size})")))
        }
        None => Ok(()),
    }
}

/// Gives a refusal for a cluster file's limit the installer's limit instead.
pub fn restate(problem: &mut Problem) {
    if problem.code == Code::FileTooLarge {
        let cause = match problem.cause.is_empty() {
            true => problem.what.clone(),
            false => problem.cause.clone(),
        };
        *problem = too_large(cause).at(problem.r#where.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attachments;

    #[test]
    fn every_oversized_chart_is_named_with_the_limit_of_the_manual() {
        let manual = include_str!("../../../../../docs/installer.md");
        assert!(manual.contains("must fit in 3 MiB"));
        let folder = tempfile::tempdir().unwrap();
        for (kibibytes, fits) in [(2000, true), (2500, false), (3500, false), (5000, false)] {
            std::fs::write(folder.path().join("big.tgz"), vec![0; kibibytes << 10]).unwrap();
            let text = "{name: c, distribution: kubeadm, nodes: [], kubernetes: {addons: [{chart: big.tgz}]}}"
                .to_owned();
            let collected = attachments::collect(text, folder.path(), "installer.yaml");
            let collected = collected.map_err(|mut problems| {
                restate(&mut problems[0]);
                problems.remove(0)
            });
            let refusal = collected.and_then(|request| check(&request)).err();
            assert_eq!(refusal.is_none(), fits, "{kibibytes}");
            if let Some(problem) = refusal {
                assert!(problem.what.contains("3 MiB"), "{problem}");
                assert!(problem.cause.contains("big.tgz"), "{problem}");
                assert!(!problem.to_string().contains("limit is"), "{problem}");
            }
        }
    }
}
