//! Loads one page in a Chromium that verifies certificates, which the [browser](super::browser) does not.

use super::web;
use crate::lab::Lab;
use anyhow::Result;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;
use std::net::Ipv4Addr;

/// Chromium reads policies only from /etc, so it gets a mount of its own there.
const LOAD: &str = r#"mount -t tmpfs policies /etc/chromium
mkdir -p /etc/chromium/policies/managed
printf %s "$1" >/etc/chromium/policies/managed/ca.json
HOME=$2 TMPDIR=$2 exec chromium --headless --no-sandbox --no-proxy-server --disable-gpu --disable-dev-shm-usage --user-data-dir="$2" \
    --host-resolver-rules="MAP $3 $4, MAP * ~NOTFOUND" --dump-dom "https://$3/""#;

/// The document that `https://NAME/` shows to a user who has installed the CA. It is Chromium's own after an error.
pub fn front_page(lab: &Lab, name: &str, at: Ipv4Addr, ca: &str) -> Result<String> {
    let policy = json!({"CACertificates": [BASE64_STANDARD.encode(web::der(ca)?)]}).to_string();
    let profile = tempfile::tempdir()?;
    let home = profile.path().to_string_lossy();
    let at = at.to_string();
    let shell = [
        "timeout", "90", "unshare", "--mount", "sh", "-ec", LOAD, "sh",
    ];
    lab.run_beside_hosts(&[&shell[..], &[&policy, &home, name, &at]].concat())
}
