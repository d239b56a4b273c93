//! Lists and changes a cluster's certificates.

use crate::support::fleets::{CLUSTER, FORM, MEMBERS, hosts};
use anyhow::{Context, Result, ensure};
use quorate_tests::product::Fleet;
use quorate_tests::product::load::{Access, serves_as};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// Serial numbers of the renewable certificates, by node and path. Fails unless all certificates are ok.
pub fn certificate_serials(
    fleet: &Fleet,
    cluster: &str,
) -> Result<BTreeMap<(String, String), String>> {
    let shown = fleet.json(&["certificates", cluster])?;
    let all = shown["certificates"].as_array().context("none")?;
    let mut serials = BTreeMap::new();
    for one in all {
        ensure!(one["state"] == "ok", "{one}");
        let certificate = &one["certificate"];
        if certificate["renewable"] == true {
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let key = (text(&one["node"]), text(&certificate["place"]));
            serials.insert(key, text(&certificate["serial"]));
        }
    }
    ensure!(!serials.is_empty(), "nothing can be renewed: {shown}");
    Ok(serials)
}

/// Checks that every serial number has changed.
pub fn ensure_all_renewed(
    before: &BTreeMap<(String, String), String>,
    after: &BTreeMap<(String, String), String>,
) -> Result<()> {
    for (location, serial) in before {
        let now = after
            .get(location)
            .with_context(|| format!("{location:?} is gone"))?;
        ensure!(now != serial, "{location:?} was not renewed");
    }
    Ok(())
}

pub fn change_certificates(fleet: &Fleet, words: &[&str]) -> Result<()> {
    let mut command = vec!["certificates"];
    command.extend(words);
    command.extend(["--cluster", CLUSTER, "--yes"]);
    fleet.succeeds(&command, FORM).map(drop)
}

pub fn ensure_san(fleet: &Fleet, access: &Access, name: &str, wanted: bool) -> Result<()> {
    for member in hosts(fleet, &MEMBERS)? {
        let at = SocketAddr::from((member.ip(), access.port()));
        ensure!(
            serves_as(&fleet.lab, access, at, name)? == wanted,
            "{member} serves {name}: expected {wanted}"
        );
    }
    Ok(())
}
