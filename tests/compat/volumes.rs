//! The volumes of 0.5.0, their local copies and their backups stay known.

use crate::outputs::{resembles, undecorate};
use crate::release::{Release, V0_5, json, program, run};
use anyhow::{Context, Result, anyhow, ensure};
use quorate_agent::paths::Paths;
use quorate_agent::volumes::directories;
use quorate_proto::v1::{NodeReport, VolumeDirectory};
use quorate_setup::backup::catalog::Catalog;
use quorate_setup::backup::source::{Source, Vault};
use serde_json::{from_str, from_value};
use std::fs;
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
        let archive = vault.read_volume(&data.archive, |archive| {
            let mut content = Vec::new();
            archive.read_to_end(&mut content).map(|_| content)
        })?;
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
