//! A customer's machine, `n1`, with the installer of an ordinary chart.
//!
//! The chart is in `wiki/source`, and becomes the Helm release `chart` in the namespace `wiki`. The Deployment `web` shows its title and version behind
//! a LoadBalancer Service on port 8080, and behind an Ingress for [`HOSTNAME`]. The pod `store-0` of a StatefulSet appends a line each second to
//! `/data/lines`, on the claim [`CLAIM`] of the default class. The Job `migration` runs before each update.
//!
//! # Add a step
//!
//! A step is a function that takes `&Wiki`. Write it in the file of its topic in `one_control_plane/safe_defaults`, and list it in that file's
//! `add`:
//!
//! ```text
//! pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
//!     steps.each(steps![a_marker_outlasts_an_update])
//! }
//!
//! fn a_marker_outlasts_an_update(wiki: &Wiki) -> Result<()> {
//!     wiki.write_marker("before")?;
//!     let file = wiki.build(&wiki.next_release())?;
//!     wiki.sh(&format!("./{file} --yes"))?;
//!     wiki.await_marker("before")
//! }
//! ```
//!
//! All steps share the machine. A step therefore leaves the wiki ready and without a draft, and removes what it has added. It assumes
//! neither which version is installed, nor that backups are off.

pub mod release;

pub use release::Release;

use crate::support::backups::{LOCATION, Offsite};
use crate::support::expect::ensure_says;
use crate::support::fleets::{FORM, SOON};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, Lab, Output, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::runner::Subject;
use serde_json::Value;
use std::borrow::Borrow;

/// The name of the application, of its cluster and of its namespace.
pub const NAME: &str = "wiki";
pub const CLAIM: &str = "wiki/data-store-0";
pub const HOSTNAME: &str = "wiki.lab.test";
pub const TITLE: &str = "Pages of the workshop";
/// The setting `adminPassword`, which is a secret.
pub const PASSWORD: &str = "only-for-the-lab";
pub const FIRST_VERSION: &str = "1.0.0";
/// The key of the backups. Like the installers, it is in the storage that all hosts share, where commands are typed.
pub const KEY_FILE: &str = "wiki-key.txt";
/// Exports the bucket's `AWS_` variables on the machines that have it.
const BUCKET_PROFILE: &str = "/root/bucket.sh";
const MARKER_FILE: &str = "/data/marker";

pub struct Wiki {
    /// Its coordinator is the wiki's machine.
    pub fleet: Fleet,
}

impl Borrow<Fleet> for Wiki {
    fn borrow(&self) -> &Fleet {
        &self.fleet
    }
}

impl Subject for Wiki {
    fn on(fleet: Fleet) -> Result<Self> {
        Ok(Wiki { fleet })
    }
}

/// The first step of a test that starts from [`Wiki::bare`].
pub fn installs(wiki: &Wiki) -> Result<()> {
    wiki.install(&Release::new(FIRST_VERSION))
}

impl Wiki {
    /// A machine on which nothing is installed yet.
    pub fn bare() -> Result<Self> {
        Self::on(Fleet::of_hosts(Lab::open()?, &["n1"])?)
    }

    pub fn lab(&self) -> &Lab {
        &self.fleet.lab
    }

    pub fn machine(&self) -> &Host {
        &self.fleet.coordinator
    }

    // ---- commands

    /// Types a line of shell on the wiki's machine. A non-zero exit code is not an error.
    pub fn types(&self, line: &str) -> Result<Output> {
        self.types_on(self.machine(), line)
    }

    /// The line runs in the directory of the installers, with the bucket's variables if the host has them.
    pub fn types_on(&self, host: &Host, line: &str) -> Result<Output> {
        let storage = Lab::STORAGE;
        let script =
            format!("cd {storage}; [ ! -e {BUCKET_PROFILE} ] || . {BUCKET_PROFILE}; {line}");
        let output = host.run_within(FORM, ["sh", "-ec", &script])?;
        println!("{host}# {line}\n{}", output.printed());
        Ok(output)
    }

    /// Types a line that must succeed, and returns its standard output.
    pub fn sh(&self, line: &str) -> Result<String> {
        self.types(line)?.or_fail(line)
    }

    /// Runs `quorate`, which must succeed, and returns its standard output.
    pub fn quorate(&self, words: &str) -> Result<String> {
        self.sh(&format!("quorate {words}"))
    }

    /// Runs `quorate`, which must exit with this code and print each of the texts.
    pub fn says(&self, words: &str, status: i32, texts: &[&str]) -> Result<()> {
        ensure_says(&self.types(&format!("quorate {words}"))?, status, texts)
    }

    /// What `quorate` prints with `-o json`. Exit code 3, for something unhealthy, is accepted.
    pub fn json(&self, words: &str) -> Result<Value> {
        self.fleet.report(&Vec::from_iter(words.split(' ')))
    }

    /// Runs in the wiki's namespace, unless the arguments name another.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        kubectl(self.machine(), &[&["-n", NAME], arguments].concat())
    }

    /// Applies a manifest. An object without a namespace goes into `default`.
    pub fn apply(&self, manifest: &str) -> Result<()> {
        let file = self.fleet.write_file("manifest.yaml", manifest)?;
        kubectl(self.machine(), &["apply", "-f", &file]).map(drop)
    }

    pub fn await_ready(&self) -> Result<()> {
        eventually(SOON, "the wiki to be ready", || {
            let status = self.machine().run(["quorate", "application", "status"])?;
            status.or_fail("its status").map(|_| Some(()))
        })
    }

    // ---- versions

    /// The unchanged chart, under a higher version than all that were built so far.
    pub fn next_release(&self) -> Release {
        let mut minor = 1;
        loop {
            let release = Release::new(&format!("1.{minor}.0"));
            if !release.is_built(self.lab()) {
                return release;
            }
            minor += 1;
        }
    }

    /// Returns the installer's name, so that `./NAME --yes` updates the wiki. The file has a gigabyte, and an update takes over a minute.
    pub fn build(&self, release: &Release) -> Result<String> {
        release.installer(self.lab())
    }

    /// Installs the wiki with a host name, for which quorate issues a certificate.
    pub fn install(&self, release: &Release) -> Result<()> {
        let file = self.build(release)?;
        self.lab().alias(HOSTNAME, &[self.machine().ip().into()])?;
        let values = format!("title: {TITLE}\nadminPassword: {PASSWORD}\n");
        self.machine().write("/root/values.yaml", values, 0o600)?;
        let line = format!("./{file} --hostname {HOSTNAME} --values /root/values.yaml --yes");
        ensure_says(&self.types(&line)?, 0, &["is ready."])
    }

    // ---- data

    /// Runs a script in the pod that has the volume at `/data`.
    pub fn in_store(&self, script: &str) -> Result<String> {
        self.kubectl(&["exec", "store-0", "--", "sh", "-ec", script])
    }

    /// Waits for the pod, and replaces the marker in its volume. The text must have no single quote.
    pub fn write_marker(&self, text: &str) -> Result<()> {
        let write = format!("printf %s '{text}' >{MARKER_FILE}");
        eventually(SOON, "the marker to be written", || {
            self.in_store(&write).map(|_| Some(()))
        })
    }

    /// Waits for the pod. The text is empty if its volume has no marker.
    pub fn marker(&self) -> Result<String> {
        let read = format!("[ ! -e {MARKER_FILE} ] || cat {MARKER_FILE}");
        eventually(SOON, "the store's pod", || self.in_store(&read).map(Some))
    }

    pub fn await_marker(&self, text: &str) -> Result<()> {
        eventually(SOON, &format!("the marker {text:?}"), || {
            let marker = self.marker()?;
            ensure!(marker == text, "it is {marker:?}");
            Ok(Some(()))
        })
    }

    // ---- backups

    /// Starts the bucket on the host `s3`, and sends the backups to [`LOCATION`], unless an earlier step has done so.
    pub fn turn_on_backups(&self) -> Result<Offsite> {
        if self.lab().storage().join(KEY_FILE).exists() {
            return Offsite::of(&self.fleet);
        }
        let offsite = Offsite::start(&self.fleet)?;
        offsite.create_bucket()?;
        give_credentials(&offsite, self.machine())?;
        self.quorate(&format!(
            "application backups {LOCATION} --key {KEY_FILE} --yes"
        ))?;
        Ok(offsite)
    }

    /// Boots a bare machine that has the installers, the key and the bucket's variables. Backups must be on.
    pub fn spare(&self, name: &str) -> Result<Host> {
        let offsite = Offsite::of(&self.fleet).context("backups are off")?;
        let spare = self.lab().host(name)?;
        give_credentials(&offsite, &spare)?;
        Ok(spare)
    }

    /// Makes this host the wiki's machine, after the site was restored on it.
    pub fn move_to(&mut self, host: Host) -> Result<()> {
        self.lab().alias(HOSTNAME, &[host.ip().into()])?;
        self.fleet.nodes = vec![host.clone()];
        self.fleet.coordinator = host;
        Ok(())
    }

    // ---- visitors, who come from `Lab::GATEWAY`

    /// What a visitor's curl prints. [`HOSTNAME`] leads to the wiki's machine on every port. A failed connection is an error.
    pub fn curl(&self, arguments: &[&str]) -> Result<String> {
        let route = format!("--connect-to {HOSTNAME}::{}:", self.machine().ip());
        let curl = format!("curl --silent --show-error --max-time 10 --noproxy * {route}");
        let mut command = Vec::from_iter(curl.split(' '));
        command.extend(arguments);
        self.lab().run_beside_hosts(&command)
    }
}

fn give_credentials(offsite: &Offsite, host: &Host) -> Result<()> {
    let profile = format!("export {}\n", offsite.variables_for(host)?);
    host.write(BUCKET_PROFILE, profile, 0o600)
}
