//! Debian's docker-registry on a lab host, with its own CA and a password, and an HTTP proxy beside it.

use crate::lab::{Host, Lab, eventually};
use anyhow::{Context, Result};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

pub const USER: &str = "me";
pub const PASSWORD: &str = "hunter2";
const PASSWORD_HASH: &str = "$2b$04$3pfRkTxd1NUeRnuvKbAiDuAuoWpc4zJANL4ZLWJkB5pbySlU1FYsa";
/// The CA's certificate on the registry's host.
pub const CA: &str = "/etc/docker/registry/ca.crt";

const CONFIG: &str = "\
version: 0.1
storage: {filesystem: {rootdirectory: /var/lib/docker-registry}}
auth: {htpasswd: {realm: lab, path: /etc/docker/registry/htpasswd}}
http:
  addr: :5000
  tls: {certificate: /etc/docker/registry/tls.crt, key: /etc/docker/registry/tls.key}
";
const MAKE_CERTIFICATES: &str = r#"cd /etc/docker/registry
new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
$new -subj /CN=ca -keyout ca.key -out ca.crt
$new -subj /CN=registry -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key \
    -addext "subjectAltName=IP:$1" -addext basicConstraints=CA:FALSE
chown docker-registry tls.key"#;
const PROXY_CONFIG: &str =
    "Port 8888\nSyslog On\nLogLevel Connect\nPidFile \"/run/tinyproxy/tinyproxy.pid\"\n";

pub struct Registry {
    host: Host,
    /// `IP:PORT`
    pub address: String,
    pub proxy: String,
}

pub(super) const PACKAGES: [&str; 4] =
    ["ca-certificates", "docker-registry", "skopeo", "tinyproxy"];

impl Registry {
    pub fn start(lab: &Lab, host: &Host) -> Result<Self> {
        let debs = lab.debs(&PACKAGES)?;
        host.install_folder(&debs)?;
        let ip = host.ip().to_string();
        host.ok(["sh", "-ec", MAKE_CERTIFICATES, "sh", &ip])?;
        let users = format!("{USER}:{PASSWORD_HASH}\n");
        host.write("/etc/docker/registry/htpasswd", users, 0o644)?;
        host.write("/etc/docker/registry/config.yml", CONFIG, 0o644)?;
        host.write("/etc/tinyproxy/tinyproxy.conf", PROXY_CONFIG, 0o644)?;
        host.ok(["systemctl", "restart", "docker-registry", "tinyproxy"])?;
        eventually(Duration::from_secs(20), "the registry to listen", || {
            host.ok(["bash", "-c", ": </dev/tcp/127.0.0.1/5000"])
                .map(Some)
        })?;
        Ok(Registry {
            host: host.clone(),
            address: format!("{ip}:5000"),
            proxy: format!("http://{ip}:8888"),
        })
    }

    /// Pushes each image archive of a folder under its own name, without the name's registry.
    pub fn push_all(&self, folder: &Path) -> Result<()> {
        const FILE: &str = "/var/tmp/image.tar";
        for entry in std::fs::read_dir(folder)? {
            self.host.push(&entry?.path(), FILE, 0o644)?;
            let manifest = self.host.ok(["tar", "-xOf", FILE, "manifest.json"])?;
            let manifest: Value = serde_json::from_str(&manifest)?;
            let name = manifest[0]["RepoTags"][0].as_str();
            let (_, path) = name.and_then(|it| it.split_once('/')).context("no name")?;
            self.copy(&format!("docker-archive:{FILE}"), path)?;
        }
        Ok(())
    }

    /// Gives an image another name.
    pub fn tag(&self, from: &str, to: &str) -> Result<()> {
        self.copy(&format!("docker://{}/{from}", self.address), to)
    }

    fn copy(&self, source: &str, path: &str) -> Result<()> {
        let login = format!("{USER}:{PASSWORD}");
        let target = format!("docker://{}/{path}", self.address);
        let mut command = vec!["skopeo", "--insecure-policy", "copy", "--quiet"];
        command.extend(["--src-tls-verify=false", "--src-creds", &login]);
        command.extend(["--dest-tls-verify=false", "--dest-creds", &login]);
        command.extend([source, &target]);
        self.host.ok(command).map(drop)
    }

    pub fn proxy_log(&self) -> Result<String> {
        self.host
            .ok(["journalctl", "--no-pager", "--unit=tinyproxy"])
    }
}
