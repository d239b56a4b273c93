//! Reads the local member's backend quota from its options.

use super::standalone::environment_file;
use crate::host::files;
use crate::paths::Paths;

/// etcd's default quota.
const DEFAULT: u64 = 2 * 1024 * 1024 * 1024;
/// The option in an environment file and in a static pod manifest.
const OPTIONS: [&str; 2] = ["ETCD_QUOTA_BACKEND_BYTES=", "--quota-backend-bytes="];

pub fn local_quota(paths: &Paths) -> u64 {
    let files = [environment_file(paths), paths.etcd_manifest()];
    let texts = files.iter().filter_map(|file| files::read_text(file).ok());
    texts
        .into_iter()
        .find_map(|text| parse_quota(&text))
        .unwrap_or(DEFAULT)
}

fn parse_quota(text: &str) -> Option<u64> {
    let value = |option: &str| Some(text.split_once(option)?.1);
    let value = OPTIONS.into_iter().find_map(value)?;
    let value = value
        .split(|c: char| c != '-' && !c.is_ascii_digit())
        .next()?;
    match value.parse::<i64>().ok()? {
        0 => None,
        // A negative value disables the quota.
        bytes => Some(u64::try_from(bytes).unwrap_or(u64::MAX)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::temp_paths;

    #[test]
    fn reads_the_quota_from_the_manifest_or_the_environment_file() {
        let (_root, paths) = temp_paths();
        assert_eq!(local_quota(&paths), DEFAULT);
        let pod = "    - etcd\n    - --quota-backend-bytes=4294967296\n    - --name=n1\n";
        files::write_atomic(&paths.etcd_manifest(), pod.as_bytes(), 0o600).unwrap();
        assert_eq!(local_quota(&paths), 4 << 30);
        let unit = b"ETCD_NAME=n1\nETCD_QUOTA_BACKEND_BYTES=8589934592\nETCD_PRE_VOTE=true\n";
        files::write_atomic(&environment_file(&paths), unit, 0o600).unwrap();
        assert_eq!(local_quota(&paths), 8 << 30);
        for (text, expected) in [
            ("--quota-backend-bytes=-1\n", Some(u64::MAX)),
            ("--quota-backend-bytes=0\n", None),
            ("--quota-backend-bytes=many\n", None),
        ] {
            assert_eq!(parse_quota(text), expected, "{text}");
        }
    }
}
