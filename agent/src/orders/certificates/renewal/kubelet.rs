//! Reissues the kubelet's client certificate after it has expired. The kubelet can no longer renew it through the API and exits at
//! startup, so on a control plane nothing would start etcd and the API server.

use super::reissue;
use crate::host::files;
use crate::kubeadm::kubelet::CURRENT;
use crate::kubeadm::pki::load_ca;
use crate::paths::Paths;
use quorate_pki::inspect_pem;
use quorate_proto::v1::Problem;
use std::fs;
use std::path::PathBuf;
use std::time::SystemTime;
use zeroize::Zeroizing;

/// Returns the path and new content of the certificate file if the current certificate has expired.
pub fn renew_if_expired(
    paths: &Paths,
    since: SystemTime,
) -> Result<Option<(PathBuf, Zeroizing<String>)>, Problem> {
    let link = paths.kubelet("pki").join(CURRENT);
    let Some(both) = files::read_secret(&link)? else {
        return Ok(None);
    };
    // A certificate that cannot be parsed is left to the kubelet.
    let all = inspect_pem(&both).unwrap_or_default();
    if all.iter().all(|it| it.not_after > SystemTime::now()) {
        return Ok(None);
    }
    // Keep the symbolic link, because the kubelet does not renew a regular file.
    let file =
        fs::canonicalize(&link).map_err(files::cannot("resolve the symbolic link", &link))?;
    let new = reissue(&load_ca(paths, "ca")?, &both, &both, None, since)?;
    // The kubelet exits if any certificate in the file has expired, so only the key stays.
    let blocks = both.split_inclusive("-----END CERTIFICATE-----\n");
    let key = blocks.filter_map(|it| it.split("-----BEGIN CERTIFICATE-----").next());
    let text = key.fold(new.issued.cert_pem, |text, it| text + it);
    Ok(Some((file, Zeroizing::new(text))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::{store_ca, write_file};
    use crate::testing::fixtures::{DAY, leaf};
    use crate::testing::temp_root::temp_paths;
    use quorate_pki::{Leaf, Usage, pair_matches};
    use std::os::unix::fs::symlink;

    #[test]
    fn renews_only_an_expired_certificate() {
        let (_root, paths) = temp_paths();
        let now = SystemTime::now();
        assert!(
            renew_if_expired(&paths, now).unwrap().is_none(),
            "no certificate exists"
        );

        let ca = store_ca(&paths, "ca", now - 400 * DAY);
        let folder = paths.kubelet("pki");
        let file = folder.join("kubelet-client-1.pem");
        let leaf = Leaf {
            organization: vec!["system:nodes".into()],
            ..leaf("system:node:n1", &[], Usage::Client, 365 * DAY)
        };
        for (age, expired) in [(364, false), (366, true)] {
            let pair = ca.issue(&leaf, now - age * DAY).unwrap();
            let both = format!("{}{}", pair.issued.cert_pem, pair.key_pem.as_str());
            write_file(&file, &both, 0o600);
            if age == 364 {
                symlink(&file, folder.join(CURRENT)).unwrap();
            }
            let new = renew_if_expired(&paths, now).unwrap();
            assert_eq!(new.is_some(), expired, "{age} days old");
            let Some((location, text)) = new else {
                continue;
            };
            assert_eq!(location, fs::canonicalize(&file).unwrap(), "not the link");
            assert!(pair_matches(&text, &text));
            let [info] =
                <[_; 1]>::try_from(inspect_pem(&text).unwrap()).expect("no old certificate");
            assert!(info.not_after > now + 300 * DAY);
            assert_eq!(info.common_name, "system:node:n1");
        }
    }
}
