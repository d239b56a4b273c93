//! Forms a cluster once, and gives each test a copy of its machines. They boot as after a power cut.

use super::Fleet;
use super::fleet::COORDINATOR;
use super::packages::{Packages, packages};
use crate::lab::{Host, Lab, cache};
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

const RECORD: &str = "fleet.json";

#[derive(Serialize, Deserialize)]
struct Record {
    hosts: Vec<(String, Ipv4Addr)>,
    coordinator: String,
    nodes: Vec<String>,
    tokens: Vec<String>,
}

/// A copy of the fleet that `form` makes. It is made again when the packages or `key` have changed.
pub fn fleet(
    name: &str,
    key: &[&str],
    packages: &Packages,
    form: impl FnOnce(Lab) -> Result<Fleet>,
) -> Result<Fleet> {
    if is_attached() {
        return kept();
    }
    if std::env::var_os("QUORATE_LAB_SAVE").is_some_and(|value| value == "0") {
        return form(Lab::open()?);
    }
    let mut digest = Sha256::new();
    for package in [&packages.agent, &packages.coordinator] {
        digest.update(fs::read(package)?);
    }
    let digest = hex::encode(digest.finalize());
    let key = [key, &[digest.as_str()]].concat();
    let folder = cache::only_folder(name, &key, |folder| {
        save(&form(Lab::open_beside_one()?)?, folder)
    })?;

    let record: Record = serde_json::from_slice(&fs::read(folder.join(RECORD))?)?;
    let lab = Lab::open()?;
    let hosts = lab.restore(&record.hosts, &folder)?;
    let host = |name: &String| {
        let found = hosts.iter().find(|it| it.name() == name);
        found
            .cloned()
            .with_context(|| format!("{name} was not saved"))
    };
    Ok(Fleet {
        coordinator: host(&record.coordinator)?,
        nodes: record.nodes.iter().map(host).collect::<Result<_>>()?,
        packages: packages.clone(),
        tokens: record.tokens.into(),
        lab,
    })
}

fn is_attached() -> bool {
    std::env::var_os("QUORATE_LAB_ATTACH").is_some_and(|value| value == "1")
}

/// The [`kept`] hosts if `QUORATE_LAB_ATTACH` asks for them, and otherwise new ones.
pub fn kept_or(new: impl FnOnce() -> Result<Fleet>) -> Result<Fleet> {
    if is_attached() { kept() } else { new() }
}

/// The hosts that an earlier test has kept, with power and on the network. They are kept again.
pub fn kept() -> Result<Fleet> {
    let mut lab = Lab::attach()?;
    lab.keep();
    let mut nodes = lab.all();
    for host in &nodes {
        if !host.running() {
            host.boot()?;
        }
        host.heal()?;
        host.set_silent(false)?;
    }
    let first = nodes.first().cloned();
    nodes.retain(|host| host.name() != COORDINATOR);
    Ok(Fleet {
        coordinator: first.context("the lab has no hosts; keep some with QUORATE_LAB_KEEP=1")?,
        nodes,
        packages: packages()?.clone(),
        tokens: Vec::new().into(),
        lab,
    })
}

fn save(fleet: &Fleet, folder: &Path) -> Result<()> {
    let hosts = fleet.lab.all();
    fleet.lab.save(folder)?;
    let name = |host: &Host| host.name().to_owned();
    let record = Record {
        hosts: hosts.iter().map(|it| (name(it), it.ip())).collect(),
        coordinator: name(&fleet.coordinator),
        nodes: fleet.nodes.iter().map(name).collect(),
        tokens: fleet.tokens(),
    };
    Ok(fs::write(
        folder.join(RECORD),
        serde_json::to_vec(&record)?,
    )?)
}
