//! Checks against `helm package` the cases with which the coordinator tests how it packs a chart's directory.

use crate::support::helm::{self, EACH_HELM};
use anyhow::{Result, ensure};
use flate2::read::GzDecoder;
use quorate_tests::kit::programs;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;
use std::process::Command;

#[derive(Deserialize)]
struct Cases {
    prelude: String,
    cases: Vec<Case>,
}

#[derive(Deserialize)]
struct Case {
    name: String,
    script: String,
    /// `None` if the directory is refused.
    packed: Option<BTreeSet<String>>,
}

fn files_in(archive: &Path) -> Result<BTreeSet<String>> {
    let mut files = BTreeSet::new();
    for entry in tar::Archive::new(GzDecoder::new(File::open(archive)?)).entries()? {
        let path = entry?.path()?.strip_prefix("app")?.to_owned();
        if !path.ends_with(".helmignore") {
            files.insert(path.display().to_string());
        }
    }
    Ok(files)
}

#[test]
fn helm_packs_the_same_files_as_quorate() -> Result<()> {
    let programs = programs::fetch()?;
    let Cases { prelude, cases } =
        quorate_proto::yaml::from_str(include_str!("../packed_files.yaml"))?;
    for Case {
        name,
        script,
        packed,
    } in cases
    {
        let folder = tempfile::tempdir()?;
        let mut shell = Command::new("sh");
        shell.arg("-ec").arg(format!("{prelude}{script}"));
        ensure!(shell.current_dir(&folder).status()?.success(), "{name}");
        for helm in EACH_HELM {
            let found = match helm::run_in(folder.path(), &programs, helm, &["package", "app"]) {
                Ok(_) => Some(files_in(&folder.path().join("app-1.0.0.tgz"))?),
                Err(_) => None,
            };
            assert_eq!(found, packed, "with Helm {helm:?}: {name}");
        }
    }
    Ok(())
}
