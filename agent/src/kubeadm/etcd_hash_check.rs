//! Makes etcd's leader compare the members' data after each compaction. If one differs, etcd raises the CORRUPT alarm. kubeadm enables
//! only the check at startup, so a member that runs for a year could serve wrong data for as long.

use super::etcd_manifest::{self, arguments_mut, parse, to_yaml};
use crate::host::version::parse_version;
use quorate_proto::releases::Version;
use quorate_proto::v1::Problem;
use serde_json::json;

const IN_3_5: &str = "--experimental-compact-hash-check-enabled=true";
/// etcd adds up repeated `--feature-gates` flags, so kubeadm's own stays.
const SINCE_3_6: &str = "--feature-gates=CompactHashCheck=true";
pub const FLAGS: [&str; 2] = [IN_3_5, SINCE_3_6];

/// `None` if this version has no such check.
pub fn flag(version: Version) -> Option<&'static str> {
    match version >= (3, 6, 0) {
        true => Some(SINCE_3_6),
        false => (version >= (3, 5, 5)).then_some(IN_3_5),
    }
}

/// Whether a manifest or a kubeadm configuration turns the check on or off.
pub fn is_set(text: &str) -> bool {
    text.contains("compact-hash-check-enabled") || text.contains("CompactHashCheck")
}

/// The manifest with the check turned on. `None` if it sets the check already, or if its etcd is not known to have one.
pub fn added(manifest: &str) -> Result<Option<String>, Problem> {
    let image = etcd_manifest::image(manifest)?;
    let tag = image.split('@').next().and_then(|it| it.rsplit_once(':'));
    let flag = tag.and_then(|it| parse_version(it.1)).and_then(flag);
    let Some(flag) = flag.filter(|_| !is_set(manifest)) else {
        return Ok(None);
    };
    let mut pod = parse(manifest)?;
    arguments_mut(&mut pod)?.push(json!(flag));
    to_yaml(&pod).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd_manifest::SAMPLE;

    #[test]
    fn each_version_gets_its_own_flag_and_the_users_choice_stays() {
        for (tag, expected) in [
            ("3.5.4-0", None),
            ("3.5.24-0", Some(IN_3_5)),
            ("3.6.5-0", Some(SINCE_3_6)),
            ("latest", None),
        ] {
            let text = added(&SAMPLE.replace("3.5.24-0", tag))
                .unwrap()
                .unwrap_or_default();
            assert_eq!(
                FLAGS.into_iter().find(|it| text.contains(it)),
                expected,
                "{tag}"
            );
        }
        let off = SAMPLE.replace(
            "--name=n2",
            "--experimental-compact-hash-check-enabled=false",
        );
        assert_eq!(added(&off).unwrap(), None);
    }
}
