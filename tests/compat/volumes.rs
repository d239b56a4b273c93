//! The volumes of 0.5.0, their local copies and their backups stay known.

use crate::outputs::{resembles, undecorate};
use crate::release::{Release, V0_5, json, program, run};
use anyhow::{Context, Result, anyhow, ensure};
use quorate_agent::paths::Paths;
use quorate_agent::volumes::directories;
use quorate_proto::v1::{NodeReport, VolumeDirectory};
use quorate_setup::backup::catalog::Catalog;
use quorate_setup::backup::source::volume::Sending;
use quorate_setup::backup::source::{Source, Vault};
use serde_json::{Value, from_str, from_value};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::sync::Arc;

/// quorate takes a directory without a valid record for somebody else's.
#[test]
fn agents_list_the_directories_that_they_have_reported() -> Result<()> {
    let release = Release::unpack(V0_5)?;
    for (stage, agent) in [("rolled-back", "n1-rolled-back"), ("final", "n1")] {
        let mut report = json(&release.path(format!("reports/{stage}/n1.json")))?;
        undecorate(&mut report);
        let report: NodeReport = from_value(report)?;
        let disk = report.volumes.context("no volumes")?;
        let watch = disk.watch.context("nothing is watched")?;
        let root = watch.roots.first().context("no root")?;
        let without_usage = |directory| VolumeDirectory {
            used_bytes: None,
            ..directory
        };
        let old = Vec::from_iter(disk.directories.into_iter().map(without_usage));
        ensure!(old.len() > 2, "{stage} has only {old:?}");

        let paths = Paths::under(release.path("agents").join(agent));
        let new = directories::list(&paths, root).map_err(|it| anyhow!("{it:?}"))?;
        ensure!(new == old, "{old:#?} became {new:#?}");
    }
    Ok(())
}

#[test]
fn a_location_is_listed_as_it_was() -> Result<()> {
    let release = Release::unpack(V0_5)?;
    let location = release.location()?;
    for (file, command) in [
        ("backups.json", ["backups", "list"]),
        ("volume-backups.json", ["volume", "backups"]),
    ] {
        let recorded = fs::read_to_string(release.path("listed").join(file))?;
        let old = recorded.replace("/media/storage/backups", &location.to_string_lossy());
        let mut list = program("quorate")?;
        list.args(command).args(["--cluster", "wiki", "-o", "json"]);
        let new = run(list.arg("--from").arg(&location))?;
        resembles(&from_str(&old)?, &from_str(&new)?, "", &[]).context(file)?;
    }
    Ok(())
}

#[test]
fn each_backup_is_a_restore_point_with_the_data_of_its_time() -> Result<()> {
    let release = Release::unpack(V0_5)?;
    let location = quorate_spec::backups::Location::Folder(release.location()?);
    let vault = Arc::new(Vault::open(&location, &release.path("location-key.txt"))?);
    let history = Catalog::read(&vault.storage, None)?.history;
    let mut found = Vec::new();
    for point in history.points() {
        let (_, data) = point.data().next().context("no data")?;
        let mut sent = Vec::new();
        let losses = vault.send_volume(data, &Sending::default(), &mut sent, &mut |_| {})?;
        ensure!(losses.is_empty(), "{:?} are lost", losses.files);
        ensure!(vault.verify_volume(data, &mut |_| {})?.is_empty());
        let archive = zstd::decode_all(sent.as_slice())?;
        let has_second_marker = archive.windows(7).any(|bytes| bytes == b"second\0");
        let source = Source {
            point: point.clone(),
            vault: Arc::clone(&vault),
        };
        let snapshot = source.read(|_, snapshot| std::io::copy(snapshot, &mut std::io::sink()));
        let is_whole = snapshot.is_ok_and(|bytes| bytes == point.snapshot.bytes);
        found.push((has_second_marker, point.snapshot.revision, is_whole));
    }
    // The first copy of the volume precedes every snapshot.
    let expected = [
        (false, 0, false),
        (false, 693, true),
        (true, 693, true),
        (true, 727, true),
    ];
    assert_eq!(found, expected);
    Ok(())
}

/// The first of the two full copies at the location.
const FIRST_COPY: &str = "01MBVNAS966F9B394711V8SJ1H";

/// `quorate backups ARGUMENTS`, with only the location and the key.
fn reading(release: &Release, arguments: &str) -> Result<Command> {
    let mut command = program("quorate")?;
    command.current_dir(release.path(""));
    command.env("QUORATE_CONTEXT", release.path("no-context"));
    command.arg("backups").args(arguments.split(' '));
    command.arg("--from").arg(release.location()?);
    command.args(["--identity", "location-key.txt"]);
    Ok(command)
}

/// The exit code and the standard error of a command that may fail.
fn outcome(mut command: Command) -> Result<(Option<i32>, String)> {
    let output = command.output()?;
    Ok((output.status.code(), String::from_utf8(output.stderr)?))
}

#[test]
fn the_files_of_a_full_copy_are_listed() -> Result<()> {
    let release = Release::unpack(V0_5)?;
    let list = |arguments: &str| run(&mut reading(&release, &format!("files {arguments}"))?);
    assert_eq!(list("-o name")?, "wiki/data-store-0\n");
    assert_eq!(list("data-store-0 -o name")?, ".\nlines\nmarker\n");
    let marker: Value = from_str(&list("wiki/data-store-0 /marker -o json")?)?;
    let expected = serde_json::json!({
        "path": "marker", "kind": "file", "bytes": 6, "mode": 0o644, "owner": 1001, "group": 1001,
        "modified": "2027-01-08T22:05:24Z",
    });
    resembles(&expected, &marker, "", &[])?;

    let (code, errors) = outcome(reading(&release, "files data-store-0 mark")?)?;
    assert_eq!(code, Some(1), "{errors}");

    let (reader, writer) = std::io::pipe()?;
    drop(reader);
    let mut unread = reading(&release, "files data-store-0 --quiet")?;
    unread.stdout(writer);
    assert_eq!(outcome(unread)?, (Some(0), String::new()));
    Ok(())
}

#[test]
fn the_files_of_a_full_copy_are_extracted_and_overwrite_nothing() -> Result<()> {
    let release = Release::unpack(V0_5)?;
    let extract = |arguments: &str| reading(&release, &format!("extract data-store-0 {arguments}"));
    let content = |path: &str| fs::read_to_string(release.path(path));
    run(&mut extract("--to all")?)?;
    assert_eq!(content("all/marker")?, "second");
    // The top of that volume is open to all.
    assert_eq!(fs::metadata(release.path("all"))?.mode() & 0o777, 0o700);
    let lines = fs::metadata(release.path("all/lines"))?;
    assert_eq!((lines.len(), lines.mode() & 0o7777), (1_653, 0o644));

    let earlier = format!("./marker --backup {FIRST_COPY} --to");
    run(&mut extract(&format!("{earlier} one"))?)?;
    assert_eq!(content("one/marker")?, "first");
    assert_eq!(release.list("one")?.len(), 1);

    let (code, errors) = outcome(extract(&format!("{earlier} all"))?)?;
    assert_eq!(code, Some(1), "{errors}");
    assert!(errors.contains("not an empty directory"), "{errors}");
    assert_eq!(content("all/marker")?, "second");
    Ok(())
}
