//! A vendor's installer: one signed file with an application, its cluster and everything that they need.
//!
//! `format` writes and verifies the file, and `key` signs it and each [`licence`]. A [`form`] has the settings of one chart, and a
//! [`deployment`] is a release with the customer's settings and licence. [`inputs`] has what the vendor says about a chart's values, each by its [`path`].
//! [`commands`] are what the vendor lets an admin run in a pod.

pub mod commands;
pub mod deployment;
pub mod form;
mod format;
pub mod inputs;
mod key;
pub mod licence;
pub mod outbound;
pub mod path;
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used)]
pub mod testing;

pub use format::{Installer, MAGIC, MAX_RELEASE_BYTES, head, open, too_large, verify, verify_head};
pub use key::SigningKey;
pub use licence::Licence;

use prost::Message;
use quorate_proto::v1::{ApplicationRelease, Code, Problem};
use ring::digest::{SHA256, digest};

/// Identifies a file's content, because the release has the digests of its artifacts.
pub fn release_digest(release: &ApplicationRelease) -> String {
    hex::encode(digest(&SHA256, &release.encode_to_vec()))
}

pub fn parse_version(text: &str) -> Option<semver::Version> {
    text.strip_prefix('v').unwrap_or(text).parse().ok()
}

pub fn check_vendor(release: &ApplicationRelease, vendor_key: &str) -> Result<(), Problem> {
    if release.vendor_key == vendor_key {
        return Ok(());
    }
    Err(Problem::new(
        Code::RefusedInstaller,
        "the installer is from another vendor",
    )
    .because(format!(
        "it is signed with {}, not with {vendor_key}",
        release.vendor_key
    ))
    .next("get the file from the application's vendor; nothing was changed"))
}

/// Whether a release may take the place of the installed one. The same version may.
pub fn check_succeeds(
    new: &ApplicationRelease,
    installed: &ApplicationRelease,
) -> Result<(), Problem> {
    check_vendor(new, &installed.vendor_key)?;
    let ApplicationRelease { name, version, .. } = installed;
    let what = if new.name != *name {
        format!("the installer is for another application, {}", new.name)
    } else if parse_version(&new.version) < parse_version(version) {
        format!("the installer has an older version, {}", new.version)
    } else {
        return check_updates(new, version);
    };
    Err(Problem::new(Code::RefusedInstaller, what).next(format!(
        "use an installer of {name} {version} or later; nothing was changed"
    )))
}

/// Refuses to skip a version that the vendor requires, as for its migration.
pub fn check_updates(new: &ApplicationRelease, installed: &str) -> Result<(), Problem> {
    let oldest = &new.updates_from;
    if parse_version(installed) >= parse_version(oldest) {
        return Ok(());
    }
    let what = format!(
        "version {} cannot update {installed}, which is installed",
        new.version
    );
    Err(Problem::new(Code::RefusedInstaller, what).next(format!(
        "first update to {oldest}, and then run this file again; nothing was changed"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_vendors_application_succeeds_and_never_an_older_one() {
        let release = |fields: [&str; 3]| {
            let [vendor_key, name, version] = fields.map(str::to_owned);
            ApplicationRelease {
                vendor_key,
                name,
                version,
                ..Default::default()
            }
        };
        let succeeds = |installed| {
            check_succeeds(&release(["a", "notes", "1.10.0"]), &release(installed)).is_ok()
        };
        for version in ["1.9.0", "1.10.0-rc.1", "v1.10.0"] {
            assert!(succeeds(["a", "notes", version]));
        }
        assert!(!succeeds(["a", "notes", "1.10.1"]));
        let after_a_migration = ApplicationRelease {
            updates_from: "1.9.0".to_owned(),
            ..release(["a", "notes", "1.10.0"])
        };
        let updates =
            |version| check_succeeds(&after_a_migration, &release(["a", "notes", version])).is_ok();
        assert_eq!(["1.8.3", "1.9.0"].map(updates), [false, true]);
        assert!(!succeeds(["a", "shop", "1.0.0"]) && !succeeds(["b", "notes", "1.0.0"]));
    }
}
