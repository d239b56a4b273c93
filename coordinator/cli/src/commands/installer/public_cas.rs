//! Packs the public CAs for charts that mount quorate's bundle, which takes the place of their images' own.

use quorate_installer::outbound::objects::{self, CA, PUBLIC_CAS};
use quorate_proto::v1::{ApplicationRelease, Code, Problem};
use quorate_system::files::problem;
use std::path::Path;

/// The package ca-certificates has Mozilla's CAs here. The machine's own bundle may have the vendor's private ones too.
pub const FOLDER: &str = "/usr/share/ca-certificates/mozilla";

pub fn ship(release: &mut ApplicationRelease, folder: &Path) -> Result<(), Problem> {
    if !release
        .charts
        .iter()
        .any(|chart| objects::is_named_by(CA, chart))
    {
        return Ok(());
    }
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut files = Vec::from_iter(entries.map(|entry| entry.path()));
    files.retain(|file| file.extension().is_some_and(|extension| extension == "crt"));
    files.sort();
    if files.is_empty() {
        let what = format!("this machine lacks the public CAs for the ConfigMap {CA}");
        let problem = Problem::new(Code::FileUnreadable, what).at(folder.display().to_string());
        return Err(problem.next("apt-get install ca-certificates"));
    }
    let mut bundle = String::new();
    for file in files {
        let text =
            std::fs::read_to_string(&file).map_err(|error| problem("read", &file, &error))?;
        bundle.extend([text.trim_end(), "\n"]);
    }
    release.attachments.insert(PUBLIC_CAS.to_owned(), bundle);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::ApplicationChart;

    #[test]
    fn only_a_release_that_names_the_bundle_needs_and_gets_the_cas() {
        let folder = tempfile::tempdir().unwrap();
        let mut release = ApplicationRelease::default();
        ship(&mut release, folder.path()).unwrap();
        assert!(release.attachments.is_empty());

        release.charts.push(ApplicationChart {
            ha_values: "configMap: quorate-ca".to_owned(),
            ..ApplicationChart::default()
        });
        let refusal = ship(&mut release, folder.path()).unwrap_err();
        assert!(refusal.next.contains("ca-certificates"));
        for (name, text) in [("b.crt", "second"), ("a.crt", "first\n"), ("README", "no")] {
            std::fs::write(folder.path().join(name), text).unwrap();
        }
        ship(&mut release, folder.path()).unwrap();
        assert_eq!(release.attachments[PUBLIC_CAS], "first\nsecond\n");
    }
}
