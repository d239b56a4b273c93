//! A temporary etcd with its own CA on loopback addresses. It reads the data of a member that has lost its quorum, and serves the tests.

use super::Client;
use quorate_pki::{Ca, Leaf, Name, PkiError, TlsMaterial, Usage};
use quorate_proto::v1::{Code, Problem};
use quorate_system::files::{problem, write_atomic};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

const VALIDITY: Duration = Duration::from_secs(3_600);

/// The members are killed on drop.
pub struct Scratch {
    pub members: Vec<Child>,
    pub endpoints: Vec<String>,
    pub material: TlsMaterial,
}

impl Scratch {
    /// The members run as the owner of `folder`. Member N has its data in the directory `folder/N`.
    pub fn start(
        program: &Path,
        folder: &Path,
        size: usize,
        more: &[&str],
    ) -> Result<Self, Problem> {
        let fail = |error| problem("run", program, &error);
        // With an address of its own, no other program takes the ports between here and etcd's start.
        let address = Ipv4Addr::from_bits(0x7fe0_0000 | rand::random_range(1..0xffff));
        let material =
            material(address).map_err(|error| Problem::new(Code::Authority, error.to_string()))?;
        for (name, text) in [
            ("ca", &material.ca_bundle_pem),
            ("crt", &material.cert_chain_pem),
            ("key", &material.key_pem),
        ] {
            write_atomic(&folder.join(name), text.as_bytes(), 0o600)?;
        }
        let listeners: Result<Vec<_>, _> = (0..2 * size)
            .map(|_| TcpListener::bind((address, 0)))
            .collect();
        let addresses: Result<Vec<_>, _> = listeners
            .map_err(fail)?
            .iter()
            .map(|it| Ok(it.local_addr()?.to_string()))
            .collect();
        let mut endpoints = addresses.map_err(fail)?;
        let peers = endpoints.split_off(size);
        let initial = Vec::from_iter(
            peers
                .iter()
                .enumerate()
                .map(|(at, it)| format!("{at}=http://{it}")),
        )
        .join(",");
        let mut scratch = Scratch {
            members: Vec::new(),
            endpoints,
            material,
        };
        for (at, (client, peer)) in scratch.endpoints.iter().zip(peers).enumerate() {
            let flags = format!(
                "--name {at} --data-dir {at} --initial-cluster {initial} --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{peer} \
                 --listen-client-urls https://{client} --advertise-client-urls https://{client} --cert-file crt --key-file key \
                 --trusted-ca-file ca --client-cert-auth"
            );
            let mut etcd = as_owner_of(folder, program)?;
            etcd.args(flags.split_whitespace())
                .args(more)
                .env("ETCD_UNSUPPORTED_ARCH", "arm64");
            etcd.stderr(Stdio::null());
            scratch.members.push(etcd.spawn().map_err(fail)?);
        }
        Ok(scratch)
    }

    pub fn client(&self, prefix: &str) -> Client {
        let material = self.material.clone();
        Client::new(
            &self.endpoints,
            Arc::new(move || Ok(material.clone())),
            prefix,
        )
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        for process in &mut self.members {
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}

/// Runs a program in a directory as its owner, who could otherwise lead root astray with a link.
pub fn as_owner_of(folder: &Path, program: &Path) -> Result<Command, Problem> {
    let owner = folder
        .metadata()
        .map_err(|error| problem("use", folder, &error))?;
    let mut command = quorate_proto::environment::command(program);
    command
        .uid(owner.uid())
        .gid(owner.gid())
        .current_dir(folder);
    Ok(command)
}

fn material(address: Ipv4Addr) -> Result<TlsMaterial, PkiError> {
    let now = quorate_system::clock::now();
    let ca = Ca::create("etcd", VALIDITY, now)?;
    let mut leaf = Leaf::new("member", Usage::Both, VALIDITY);
    leaf.names = vec![Name::Ip(address.into())];
    let pair = ca.issue(&leaf, now)?;
    Ok(pair.trusting(ca.cert_pem()))
}
