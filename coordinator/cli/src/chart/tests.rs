use super::*;
use crate::fixtures::assert_contains;
use crate::{attachments, outside_files};
use quorate_spec::charts;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::process::Command;
use tempfile::TempDir;

const CLUSTER_FILE: &str =
    "{name: c, distribution: kubeadm, nodes: [], kubernetes: {addons: [{chart: app}]}}";

/// The API tests check the same cases against `helm package`.
const CASES: &str = "tests/api/packed_files.yaml";

#[derive(Deserialize)]
struct Case {
    name: String,
    script: String,
    packed: Option<BTreeSet<String>>,
    error: Option<String>,
}

#[derive(Deserialize)]
struct Cases {
    prelude: String,
    cases: Vec<Case>,
}

fn cases() -> Cases {
    let folders = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let mut texts = folders.filter_map(|folder| fs::read_to_string(folder.join(CASES)).ok());
    quorate_proto::yaml::from_str(&texts.next().unwrap()).unwrap()
}

/// A directory with the chart `app`, in which the script has run.
fn chart_after(script: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let mut shell = Command::new("sh");
    shell.arg("-ec").arg(cases().prelude + script);
    assert!(shell.current_dir(&folder).status().unwrap().success());
    folder
}

/// The paths in the archive that a cluster file in this directory sends.
fn sent(folder: &Path) -> Result<BTreeSet<String>, String> {
    let request = attachments::collect(CLUSTER_FILE.to_owned(), folder, "cluster.yaml");
    let request = request.map_err(|problems| problems[0].to_string())?;
    let files = charts::texts(&request.attachments["app"]).into_iter();
    Ok(files
        .map(|(path, _)| path.replacen("chart/", "", 1))
        .collect())
}

#[test]
fn a_directory_is_packed_with_the_files_that_helm_packs() {
    for case in cases().cases {
        let outcome = sent(chart_after(&case.script).path());
        match case.error {
            Some(expected) => assert_contains(&outcome.expect_err(&case.name), &expected),
            None => assert_eq!(outcome, Ok(case.packed.unwrap()), "{}", case.name),
        }
    }
}

#[test]
fn a_chart_with_nothing_to_ignore_has_the_archive_of_0_4_0() {
    let folder = chart_after(
        "ignore '*.bak' .git/; chart charts/db
         files a/z a.txt B charts/db/.helmignore .git/config; ln -s a.txt link",
    );
    let chart = folder.path().join("app");
    let paths = "B Chart.yaml a/z a.txt charts/db/Chart.yaml link".split(' ');
    let mut expected = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for path in paths {
        let content = fs::read(chart.join(path)).unwrap();
        let name = format!("chart/{path}");
        bundle::append(&mut expected, &name, content.len() as u64, &content[..]).unwrap();
    }
    let expected = expected.into_inner().unwrap().finish().unwrap();
    assert_eq!(read(&chart), Ok(expected));
}

/// The digest is from the releases of tar and flate2 in quorate 0.4.0.
#[test]
fn newer_libraries_pack_a_chart_into_the_same_bytes() {
    use sha2::{Digest, Sha256};
    let folder = chart_after("seq 50000 >numbers");
    let archive = pack(&folder.path().join("app"), &["numbers".into()]).unwrap();
    assert_eq!(
        hex::encode(Sha256::digest(archive)),
        "4e2d2f6f1383d7671d6e2fc676f1712ce8d4947e2a9b00d7c2d74805be468853"
    );
}

#[test]
fn an_ignored_link_may_be_broken() {
    let folder = chart_after("ignore '.#*'; ln -s nowhere .#values.yaml");
    assert_eq!(sent(folder.path()), Ok(["Chart.yaml".to_owned()].into()));
}

#[test]
fn a_malformed_pattern_that_helm_overlooks_is_refused() {
    let error = sent(chart_after("ignore 'secret*[0-9'").path()).unwrap_err();
    assert_contains(&error, ".helmignore, line 1");
}

#[test]
fn a_chart_that_is_too_large_is_not_read() {
    let error = sent(chart_after("truncate -s 1G disk.img").path()).unwrap_err();
    assert_contains(&error, "disk.img: the chart is larger than 100 MiB");
}

#[test]
fn hidden_and_outside_files_are_named_only_if_they_are_packed() {
    for (script, is_named) in [
        ("files .env", true),
        ("files .env; ignore .env", false),
        ("ln -s \"$(command -v sh)\" tool", true),
        ("ln -s \"$(command -v sh)\" tool; ignore tool", false),
    ] {
        let folder = chart_after(script);
        let export = outside_files::with_note(CLUSTER_FILE, "another user", folder.path());
        assert_eq!(export != CLUSTER_FILE, is_named, "{script}");
    }
}
