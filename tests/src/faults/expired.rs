//! An agent whose certificate has expired. It renews it by itself.

use super::names::AGENT;
use super::outage::Cleanup;
use super::relay::ca;
use super::testbed::Testbed;
use crate::lab::{Host, eventually};
use anyhow::{Context, Result, anyhow, ensure};
use quorate_agent::paths::Paths;
use quorate_agent::state::identity::{AgentIdentity, IssuedCertificate};
use quorate_pki::{Identity, Leaf, Role, Usage};
use quorate_proto::v1::Problem;
use std::time::{Duration, SystemTime};

/// The shortest possible validity, which ends before the agent has started.
const VALIDITY: Duration = Duration::from_secs(1);
const REPORTED: Duration = Duration::from_secs(60);

pub fn inject(testbed: &Testbed, host: &Host) -> Result<Cleanup> {
    host.ok(["systemctl", "stop", AGENT])?;
    expire(testbed, host)?;
    eventually(REPORTED, "the certificate to have expired", || {
        let status = status(host)?;
        Ok(status.contains("EXPIRED").then_some(()))
    })?;
    host.ok(["systemctl", "start", AGENT])?;
    eventually(REPORTED, &format!("{host} to renew it"), || {
        let status = status(host)?;
        ensure!(!status.contains("EXPIRED"), "{status}");
        Ok(Some(()))
    })?;
    Ok(Cleanup::new(|_| Ok("renewed".to_owned())))
}

/// The output of `quorate-agent status`, which fails if the agent is disconnected.
fn status(host: &Host) -> Result<String> {
    Ok(host.run(["quorate-agent", "status"])?.printed())
}

/// Replaces the agent's certificate by one for the same identity that expires immediately.
fn expire(testbed: &Testbed, host: &Host) -> Result<()> {
    let paths = Paths::under(host.disk());
    let to_error = |problem: Problem| anyhow!("{host}: {problem}");
    let identity = AgentIdentity::load(&paths).map_err(to_error)?;
    let identity = identity.context("the node has no identity")?;
    let ca = ca(&testbed.fleet)?;
    let leaf = Leaf {
        common_name: identity.node_name.clone(),
        organization: Vec::new(),
        names: Vec::new(),
        uri: Some(Identity::new(Role::Agent, &identity.node_id)?.to_uri()),
        usage: Usage::Client,
        validity: VALIDITY,
    };
    let issued = ca.issue(&leaf, SystemTime::now())?;
    let granted = IssuedCertificate {
        certificate_pem: issued.issued.cert_pem,
        ca_bundle_pem: identity.material.ca_bundle_pem.clone(),
    };
    let expired = AgentIdentity::assemble(
        identity.node_id,
        identity.node_name,
        identity.endpoints,
        issued.key_pem,
        granted,
    );
    expired.and_then(|it| it.save(&paths)).map_err(to_error)
}
