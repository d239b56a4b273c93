//! Writes a control plane's certificates and kubeconfigs where kubeadm does.

use anyhow::Result;
use base64::prelude::{BASE64_STANDARD, Engine};
use quorate_agent::host::files;
use quorate_agent::paths::Paths;
use quorate_pki::{Ca, Leaf, Name, Usage};
use std::fs;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

const VALIDITY: Duration = Duration::from_secs(24 * 3600);

pub fn write(paths: &Paths, api_server: SocketAddr) -> Result<()> {
    let now = SystemTime::now();
    let ca = Ca::create("kubernetes", 2 * VALIDITY, now)?;
    let server = Leaf {
        names: vec![Name::parse(&api_server.ip().to_string())?],
        ..Leaf::new("kube-apiserver", Usage::Server, VALIDITY)
    };
    let server = ca.issue(&server, now)?;
    let pki = paths.pki();
    fs::create_dir_all(&pki)?;
    fs::write(pki.join("ca.crt"), ca.cert_pem())?;
    fs::write(pki.join("apiserver.crt"), &server.issued.cert_pem)?;
    fs::write(pki.join("apiserver.key"), server.key_pem.as_bytes())?;

    let admin = Leaf {
        organization: vec!["system:masters".to_owned()],
        ..Leaf::new("kubernetes-admin", Usage::Client, VALIDITY)
    };
    let admin = ca.issue(&admin, now)?;
    let kubeconfig = serde_json::json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": {
            "server": format!("https://{api_server}"),
            "certificate-authority-data": BASE64_STANDARD.encode(ca.cert_pem()),
        }}],
        "users": [{"name": "admin", "user": {
            "client-certificate-data": BASE64_STANDARD.encode(&admin.issued.cert_pem),
            "client-key-data": BASE64_STANDARD.encode(admin.key_pem.as_bytes()),
        }}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    });
    let kubeconfig = serde_saphyr::to_string(&kubeconfig)?;
    for name in ["admin.conf", "controller-manager.conf"] {
        files::write_atomic(&paths.kubernetes(name), kubeconfig.as_bytes(), 0o600)?;
    }
    Ok(())
}
