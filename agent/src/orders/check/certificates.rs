//! Checks the expiry of the certificates on this node's disk.

use crate::findings::ok;
use crate::host::files;
use crate::kubernetes::kubeconfig::Kubeconfig;
use crate::net::tls_probe::unix;
use crate::observe::certificates::CertificateCache;
use crate::paths::Paths;
use quorate_pki::inspect_pem;
use quorate_proto::v1::{CertificateInfo, CheckName, Code, Finding, Problem, RepairKind};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Leaves enough time to renew certificates by hand.
const EXPIRY_WARNING: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// Directory levels to search, which covers subdirectories such as pki/etcd.
const DEPTH: usize = 3;
/// Directories with certificate files.
const FOLDERS: [&str; 2] = ["/etc/kubernetes/pki", "/etc/quorate/etcd/pki"];
const KUBELET: &str = "/var/lib/kubelet/pki/kubelet-client-current.pem";
/// Kubeconfigs with an embedded client certificate.
const KUBECONFIGS: [&str; 4] = ["admin", "super-admin", "controller-manager", "scheduler"];

#[derive(Debug, Clone, PartialEq, Eq)]
struct Certificate {
    location: String,
    /// The earliest expiry in the file's chain, or why the file cannot be read.
    expiry: Result<SystemTime, String>,
}

pub fn check(paths: &Paths, now: SystemTime) -> Vec<Finding> {
    let mut certificates = Vec::new();
    for folder in FOLDERS {
        for file in certificate_files(&paths.at(folder), DEPTH) {
            certificates.push(certificate(&file, files::read_text(&file)));
        }
    }
    let kubelet = paths.at(KUBELET);
    if kubelet.exists() {
        certificates.push(certificate(&kubelet, files::read_text(&kubelet)));
    }
    for name in KUBECONFIGS {
        let file = paths.kubernetes_folder().join(format!("{name}.conf"));
        if file.exists() {
            let pem = Kubeconfig::read(&file).map(|it| it.certificate_pem);
            certificates.push(certificate(&file, pem));
        }
    }
    let known = CertificateCache::default().view(paths);
    let overdue = Vec::from_iter(
        known
            .iter()
            .filter(|it| it.is_overdue_for_kubelet(unix(now))),
    );
    let is_at =
        |info: &CertificateInfo, location: &str| paths.at(&info.location) == Path::new(location);
    certificates.retain(|it| !overdue.iter().any(|info| is_at(info, &it.location)));
    let with_repair = |mut finding: Finding| {
        let is_renewable = |problem: &&mut Problem| {
            known
                .iter()
                .any(|it| it.renewable && it.problem.is_none() && is_at(it, &problem.r#where))
        };
        match finding.problem.as_mut().filter(is_renewable) {
            Some(problem) => problem.next.clear(),
            None => return finding,
        }
        finding.with_repair(RepairKind::RenewCertificates)
    };
    let findings = evaluate(&certificates, now).into_iter().map(with_repair);
    findings
        .chain(
            overdue
                .into_iter()
                .map(|it| evaluate_kubelet(it, unix(now))),
        )
        .collect()
}

/// An API server does not verify a self-signed serving certificate, so only other clients notice its expiry.
fn evaluate_kubelet(certificate: &CertificateInfo, now: i64) -> Finding {
    let file = certificate.location.rsplit('/').next().unwrap_or_default();
    let left = certificate.not_after_unix - now;
    let what = match left > 0 {
        true => format!(
            "{file} expires in {} days",
            left.unsigned_abs() / DAY.as_secs()
        ),
        false => format!("{file} has expired"),
    };
    let problem = Problem::new(Code::Certificate, what)
        .at(&certificate.location)
        .because("the kubelet never renews this certificate, or was not running when it was due");
    let locks_out = left <= 0 && certificate.kind == "kubelet-client";
    problem
        .fatal_if(locks_out, CheckName::Certificate.of(file))
        .with_repair(RepairKind::RenewKubeletCertificates)
}

/// Returns the sorted paths of the `.crt` files below `folder`.
fn certificate_files(folder: &Path, depth: usize) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in files::readable_entries(folder).map(|entry| entry.path()) {
        if path.is_dir() && depth > 1 {
            files.extend(certificate_files(&path, depth - 1));
        } else if path.extension().is_some_and(|ending| ending == "crt") && !is_hidden(&path) {
            files.push(path);
        }
    }
    files.sort();
    files
}

/// Hidden files are staged certificates that are not in use yet.
fn is_hidden(path: &Path) -> bool {
    path.file_name()
        .is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}

fn certificate(path: &Path, pem: Result<String, Problem>) -> Certificate {
    Certificate {
        location: path.display().to_string(),
        expiry: earliest_expiry(pem),
    }
}

fn earliest_expiry(pem: Result<String, Problem>) -> Result<SystemTime, String> {
    let pem = pem.map_err(|problem| problem.what)?;
    let chain = inspect_pem(&pem).map_err(|error| error.to_string())?;
    let expiries = chain.iter().map(|certificate| certificate.not_after);
    expiries
        .min()
        .ok_or_else(|| "the file contains no certificate".to_owned())
}

/// Returns one finding for all valid certificates, and one for each certificate with a problem.
fn evaluate(certificates: &[Certificate], now: SystemTime) -> Vec<Finding> {
    let mut findings: Vec<Finding> = certificates
        .iter()
        .filter_map(|certificate| evaluate_one(certificate, now))
        .collect();
    let good = certificates.len() - findings.len();
    let first = certificates
        .iter()
        .filter_map(|one| one.expiry.as_ref().ok())
        .min();
    if let (true, Some(first)) = (good > 0, first) {
        let left = first
            .duration_since(now)
            .map_or(0, |left| left.as_secs() / DAY.as_secs());
        findings.insert(
            0,
            ok(
                CheckName::Certificates,
                format!("{good} valid; the earliest expiry is in {left} days"),
            ),
        );
    }
    findings
}

fn evaluate_one(certificate: &Certificate, now: SystemTime) -> Option<Finding> {
    let file = certificate.location.rsplit('/').next().unwrap_or_default();
    let (what, cause) = match certificate
        .expiry
        .as_ref()
        .map(|end| end.duration_since(now))
    {
        Ok(Ok(left)) if left >= EXPIRY_WARNING => return None,
        Ok(Ok(left)) => {
            let days = left.as_secs() / DAY.as_secs();
            (format!("expires in {days} days"), "it has not been renewed")
        }
        Ok(Err(_)) => (
            "has expired".to_owned(),
            "it has not been renewed, or this node's clock is wrong",
        ),
        Err(reason) => ("cannot be read".to_owned(), reason.as_str()),
    };
    let problem = Problem::new(Code::Certificate, format!("{file} {what}"))
        .at(&certificate.location)
        .because(cause)
        .next("quorate certificates shows how to renew each certificate");
    let has_expired = certificate.expiry.as_ref().is_ok_and(|end| *end < now);
    Some(problem.fatal_if(has_expired, CheckName::Certificate.of(file)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::{assert_explained, severities, write_at, write_file};
    use crate::testing::temp_root::temp_paths;
    use quorate_pki::Ca;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};

    #[test]
    fn expiry_within_thirty_days_is_a_warning() {
        let now = SystemTime::UNIX_EPOCH + 20_000 * DAY;
        let of = |expiry| Certificate {
            location: "/pki/apiserver.crt".into(),
            expiry,
        };
        for (expiry, expected) in [
            (Ok(now + 365 * DAY), vec![Good]),
            (Ok(now + 30 * DAY), vec![Good]),
            (Ok(now + 29 * DAY), vec![Warning]),
            (Ok(now - DAY), vec![Fatal]),
            (Err("not PEM".to_owned()), vec![Warning]),
        ] {
            let findings = evaluate(&[of(expiry.clone())], now);
            assert_eq!(severities(&findings), expected, "{expiry:?}");
            for finding in findings.iter().filter(|one| one.severity() != Good) {
                assert_explained(finding.problem.as_ref().expect("problem"));
            }
        }
        assert!(evaluate(&[], now).is_empty());
        let mixed = evaluate(&[of(Ok(now + 90 * DAY)), of(Ok(now + DAY))], now);
        assert_eq!(mixed.len(), 2);
        let what = mixed[0].problem.clone().expect("problem").what;
        assert_eq!(what, "1 valid; the earliest expiry is in 1 days");
    }

    #[test]
    fn real_certificates_are_found_in_their_folders() {
        let (_root, paths) = temp_paths();
        let now = SystemTime::now();
        let write = |path: &str, days: u32| {
            let ca = Ca::create("x", days * DAY, now).expect("CA");
            write_at(&paths, path, ca.cert_pem());
        };
        write("/etc/kubernetes/pki/ca.crt", 3650);
        write("/etc/kubernetes/pki/etcd/server.crt", 10);
        write("/etc/quorate/etcd/pki/peer.crt", 365);
        write("/etc/quorate/etcd/pki/.quorate-next.peer.crt", 1);
        write_file(&paths.at("/etc/kubernetes/pki/sa.key"), "key", 0o600);
        let findings = check(&paths, now);
        let seen: Vec<_> = findings
            .iter()
            .map(|one| (one.name.as_str(), one.severity()))
            .collect();
        assert_eq!(
            seen,
            [("Certificates", Good), ("Certificate-server.crt", Warning)]
        );
    }
}
