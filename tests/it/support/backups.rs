//! A bucket on a host of its own, and the loss of every other host.

use crate::support::expect::ensure_says;
use crate::support::fleets::{CLUSTER, FORM, SOON, sh};
use anyhow::{Context, Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, Output, each, eventually};
use quorate_tests::product::Fleet;
use std::net::Ipv4Addr;
use std::time::Instant;

pub const LOCATION: &str = "s3://backups/site-a";
pub const SECRET_KEY: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCY";
/// The ID of an access key that has the same secret, and may only read.
pub const READER: &str = "reader";
pub const KEY_FILE: &str = "/root/key.txt";
const HOST: &str = "s3";
const CA_FILE: &str = "/root/s3.crt";
const IDENTITIES: &str = r#"{"identities": [{"name": "quorate", "credentials": [{"accessKey": "quorate", "secretKey": "SECRET"}], "actions": ["Admin", "Read", "List", "Write"]},
    {"name": "reader", "credentials": [{"accessKey": "reader", "secretKey": "SECRET"}], "actions": ["Read", "List"]}]}"#;

/// What survives the site: SeaweedFS, and a key from age's own program.
pub struct Offsite {
    pub host: Host,
    pub recipient: String,
}

impl Offsite {
    pub fn start(fleet: &Fleet) -> Result<Self> {
        let host = fleet.lab.host(HOST)?;
        host.install_folder(&fleet.lab.debs(&["age"])?)?;
        host.ok(["age-keygen", "-o", KEY_FILE])?;
        host.push(&kit::weed()?, "/usr/local/bin/weed", 0o755)?;
        host.write(
            "/etc/s3.json",
            IDENTITIES.replace("SECRET", SECRET_KEY),
            0o600,
        )?;
        let certificate = format!(
            "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=s3 -addext subjectAltName=IP:{} -addext basicConstraints=CA:FALSE",
            host.ip()
        );
        sh(
            &host,
            &format!("{certificate} -keyout /root/s3.key -out {CA_FILE}"),
        )?;
        let flags = "-s3 -s3.config=/etc/s3.json -s3.key.file=/root/s3.key -s3.cert.file=/root/s3.crt -dir=/srv -master.telemetry=false -master.volumeSizeLimitMB=1024 -volume.max=60";
        sh(
            &host,
            &format!(
                "systemd-run --unit=weed weed server -ip={} {flags}",
                host.ip()
            ),
        )?;
        Self::of(fleet)
    }

    /// The one that an earlier step has started. It does not survive a power cut.
    pub fn of(fleet: &Fleet) -> Result<Self> {
        let host = fleet.lab.find(HOST)?;
        let recipient = host.ok(["age-keygen", "-y", KEY_FILE])?.trim().to_owned();
        Ok(Offsite { host, recipient })
    }

    /// Waits for SeaweedFS, which takes some seconds to start.
    pub fn create_bucket(&self) -> Result<()> {
        eventually(FORM, "the bucket", || {
            self.curl("-X PUT", "backups").map(Some)
        })
        .map(drop)
    }

    /// Calls S3 independently of quorate.
    pub fn curl(&self, flags: &str, path: &str) -> Result<String> {
        let login = format!(
            "--aws-sigv4 aws:amz:us-east-1:s3 --user quorate:{SECRET_KEY} -H x-amz-content-sha256:UNSIGNED-PAYLOAD"
        );
        let command = format!(
            "curl -sSf -m 30 --cacert {CA_FILE} {login} {flags} {}/{path}",
            self.endpoint()
        );
        sh(&self.host, &command)
    }

    /// The path of the first site's directory, with the bucket and a final slash.
    pub fn site_folder(&self) -> Result<String> {
        let sites = format!("site-a/{CLUSTER}/sites/");
        let query = format!("backups?prefix={}", sites.replace('/', "%2F"));
        let listed = self.curl("", &query)?;
        let below = listed.split_once(&format!("<Key>{sites}"));
        let site = below.and_then(|(_, rest)| rest.split('/').next());
        Ok(format!("backups/{sites}{}/", site.context("no site")?))
    }

    pub fn ca(&self) -> Result<String> {
        self.host.read_text(CA_FILE)
    }

    pub fn endpoint(&self) -> String {
        format!("https://{}:8333", self.host.ip())
    }

    /// The `backups` section.
    pub fn section(&self, fleet: &Fleet, secret_key: &str) -> Result<String> {
        fleet.write_file("s3-key", secret_key)?;
        fleet.write_file("s3.crt", &self.ca()?)?;
        let s3 = format!(
            "{{endpoint: '{}', accessKeyID: quorate, secretAccessKeyFile: s3-key, ca: s3.crt}}",
            self.endpoint()
        );
        Ok(format!(
            "backups: {{location: '{LOCATION}', recipient: {}, s3: {s3}}}\n",
            self.recipient
        ))
    }

    /// Gives the host the bucket's CA, and returns the variables with which a command reaches the bucket from there.
    pub fn variables_for(&self, host: &Host) -> Result<String> {
        host.copy_from(&self.host, CA_FILE)?;
        Ok(format!(
            "AWS_ENDPOINT_URL={} AWS_CA_BUNDLE={CA_FILE} AWS_ACCESS_KEY_ID=quorate AWS_SECRET_ACCESS_KEY={SECRET_KEY}",
            self.endpoint()
        ))
    }

    /// Runs `quorate` on the coordinator's host with the key and the bucket's credentials.
    pub fn quorate(&self, fleet: &Fleet, words: &str) -> Result<Output> {
        fleet.coordinator.copy_from(&self.host, KEY_FILE)?;
        let variables = self.variables_for(&fleet.coordinator)?;
        fleet
            .coordinator
            .run_within(FORM, ["sh", "-c", &format!("{variables} quorate {words}")])
    }

    /// Adds the flags with which a command reads the bucket.
    pub fn reading(words: &str) -> String {
        format!("{words} --from {LOCATION} --identity {KEY_FILE}")
    }

    /// Like [`Self::quorate`], for a command that reads a backup from the bucket and has to print each of the texts.
    pub fn with_backup(
        &self,
        fleet: &Fleet,
        words: &str,
        status: i32,
        texts: &[&str],
    ) -> Result<String> {
        let output = self.quorate(fleet, &Self::reading(words))?;
        println!("{}", output.printed());
        ensure_says(&output, status, texts).map(|()| output.printed())
    }

    /// Destroys the fleet's hosts, and restores the cluster on hosts with the same names and other addresses.
    pub fn rebuild(&self, fleet: &mut Fleet, flags: &str) -> Result<()> {
        self.replace_machines(fleet)?;
        self.restore_cluster(fleet, flags).map(drop)
    }

    /// Leaves a restored coordinator, and enrolled nodes from 10.77.0.21 on.
    pub fn replace_machines(&self, fleet: &mut Fleet) -> Result<()> {
        lose_machines(fleet)?;
        let start = Instant::now();
        self.with_backup(
            fleet,
            &format!("restore --advertise {}:7443", fleet.coordinator.ip()),
            0,
            &["Coordinator restored"],
        )?;
        println!("the coordinator was restored in {:.0?}", start.elapsed());
        self.with_backup(
            fleet,
            &restore(""),
            5,
            &["no machine is connected as", "quorate token create --node"],
        )?;
        fleet.enroll_all(&fleet.nodes)
    }

    /// Returns what the command has printed.
    pub fn restore_cluster(&self, fleet: &Fleet, flags: &str) -> Result<String> {
        let start = Instant::now();
        let printed = self.with_backup(fleet, &restore(flags), 0, &[])?;
        ensure!(
            ["no pod network", "lost pods", "resetting"]
                .iter()
                .all(|it| !printed.contains(it))
        );
        println!("the cluster was restored in {:.0?}", start.elapsed());
        fleet.wait_health(CLUSTER, "healthy", SOON)?;
        for host in &fleet.nodes {
            ensure!(
                !host
                    .disk()
                    .join("var/lib/quorate-agent/restored-keys")
                    .exists(),
                "{host} has kept the keys"
            );
        }
        Ok(printed)
    }

    /// The SHA-256 of the coordinator's package, taken out of a backup without quorate.
    pub fn package_digest(&self, id: &str) -> Result<String> {
        let entry = self.curl("", &format!("{}points/{id}.json", self.site_folder()?))?;
        let entry: serde_json::Value = serde_json::from_str(&entry)?;
        let path = entry["coordinator_packages"]
            .as_object()
            .and_then(|all| all.values().next()?.as_str());
        self.curl(
            "-o /root/package.age",
            &format!(
                "backups/site-a/{}",
                path.context("the backup names no package")?
            ),
        )?;
        sh(
            &self.host,
            &format!("age --decrypt -i {KEY_FILE} /root/package.age | sha256sum"),
        )
    }
}

/// Replaces the fleet's hosts by bare ones with the same names, from 10.77.0.21 on. The coordinator's gets its package.
pub fn lose_machines(fleet: &mut Fleet) -> Result<()> {
    let mut lost = fleet.nodes.clone();
    if lost.iter().all(|it| it.name() != fleet.coordinator.name()) {
        lost.push(fleet.coordinator.clone());
    }
    each(&lost, Host::down)?;
    let new = lost
        .iter()
        .zip(21..)
        .map(|(it, at)| fleet.lab.host_at(it.name(), Ipv4Addr::new(10, 77, 0, at)));
    let new: Vec<Host> = new.collect::<Result<_>>()?;
    fleet.coordinator = new
        .iter()
        .find(|it| it.name() == fleet.coordinator.name())
        .unwrap_or(&new[0])
        .clone();
    fleet.nodes = new[..fleet.nodes.len()].to_vec();
    fleet
        .coordinator
        .install_debs(&[&fleet.packages.coordinator])
}

pub fn restore(flags: &str) -> String {
    format!("cluster restore {CLUSTER} --yes --progress plain {flags}")
}

/// Takes a snapshot, waits until it has been uploaded, and returns its ID.
pub fn back_up(fleet: &Fleet) -> Result<String> {
    let earlier = fleet.quorate(&["snapshot", "list", "-o", "name"])?;
    fleet.quorate(&["snapshot", "create"])?;
    eventually(FORM, "the newest snapshot to be uploaded", || {
        let newest = fleet.quorate(&["snapshot", "list", "-o", "name"])?;
        let status = fleet.status(CLUSTER)?;
        let newest = newest.lines().next().unwrap_or_default();
        ensure!(
            status["backups"]["newest"]["id"] == newest && !earlier.contains(newest),
            "{}",
            status["backups"]
        );
        Ok(Some(newest.to_owned()))
    })
}
