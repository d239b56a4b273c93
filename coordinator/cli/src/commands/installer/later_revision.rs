//! Makes `helm template` render a chart as a later revision of its release.
//!
//! Helm has no flag for the revision's number, and with `--is-upgrade` many charts fail because they cannot look up their passwords.

use super::repack;
use quorate_proto::v1::Chart;
use regex::Regex;
use std::io;
use std::sync::LazyLock;

static REVISION: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"[$\w.]*\.Release\.Revision\b").expect("a valid pattern"));

pub fn pretend(chart: &mut Chart) -> io::Result<()> {
    repack::chart(chart, |path| path.contains("/templates/"), &mut edited)
}

/// `IsUpgrade` is false in `helm template`.
fn edited(template: &str) -> String {
    let numbered = REVISION.replace_all(template, "2");
    numbered.replace(".Release.IsInstall", ".Release.IsUpgrade")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_sees_neither_an_installation_nor_the_first_revision() {
        let template = "{{ if $.Release.IsInstall }}{{ .Release.Revision }}{{ int $top.context.Release.Revision }}";
        assert_eq!(
            edited(template),
            "{{ if $.Release.IsUpgrade }}{{ 2 }}{{ int 2 }}"
        );
    }
}
