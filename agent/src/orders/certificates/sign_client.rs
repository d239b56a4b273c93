//! Signs a client certificate for a user's key with the cluster's CA, on a node that holds the CA key.

use crate::context::{Context, Distro, Done, Outcome};
use crate::host::files;
use crate::state::next_keys::NextKeys;
use quorate_pki::{Ca, Leaf, Usage};
use quorate_proto::v1::{Code, Problem, SignClient};
use std::time::{Duration, SystemTime};
use zeroize::Zeroizing;

/// Kubernetes and etcd cannot revoke client certificates, so access ends only when they expire.
const MAX_VALIDITY: Duration = Duration::from_secs(365 * 24 * 3600);

pub async fn run(context: &Context, order: &SignClient) -> Done {
    let (folder, next_key) = match context.distro()? {
        Distro::Etcd => (context.paths.etcd_pki(), "etcd/ca.key"),
        Distro::Kubeadm => (context.paths.pki(), "ca.key"),
    };
    let certificate = files::read_text(&folder.join("ca.crt"))?;
    let next = if order.next_ca {
        NextKeys::load(&folder)?
    } else {
        None
    };
    let key = Zeroizing::new(match next.as_ref().and_then(|it| it.files.get(next_key)) {
        Some(key) => key.clone(),
        None => files::read_text(&folder.join("ca.key"))?,
    });
    let ca = Ca::load(&certificate, &key).map_err(|error| {
        Problem::new(
            Code::AuthorityUnusable,
            format!("cannot sign with the cluster CA: {error}"),
        )
        .at(folder.display().to_string())
    })?;
    let mut outcome = sign(&ca.of_cluster(), order, SystemTime::now())?;
    outcome.result.ca_pem = certificate;
    Ok(outcome)
}

fn sign(ca: &Ca, order: &SignClient, now: SystemTime) -> Done {
    let validity = Duration::from_secs(u64::from(order.validity_seconds));
    if validity > MAX_VALIDITY {
        return Err(Problem::new(
            Code::ValidityTooLong,
            format!(
                "the requested validity of {} s exceeds one year",
                order.validity_seconds
            ),
        )
        .because("client certificates cannot be revoked")
        .next("request a shorter validity, and renew the certificate before it expires"));
    }
    let leaf = Leaf {
        organization: order.organization.clone(),
        ..Leaf::new(&order.common_name, Usage::Client, validity)
    };
    let issued = ca
        .sign_request(&order.csr_pem, &leaf, now)
        .map_err(|error| {
            Problem::new(Code::NotSigned, error.to_string())
                .at(&order.common_name)
                .next("create a new key and certificate signing request")
        })?;
    Ok(Outcome::with(|result| {
        result.client_certificate_pem = issued.cert_pem
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_pki::{KeyRequest, inspect_pem, pair_matches, signed_by};

    #[test]
    fn signs_only_the_requested_identity_and_validity() {
        let now = SystemTime::now();
        let ca = Ca::create("ca", 10 * MAX_VALIDITY, now).unwrap();
        let request = KeyRequest::generate().unwrap();
        let mut order = SignClient {
            csr_pem: request.csr_pem.clone(),
            common_name: "alice".into(),
            organization: vec!["developers".into()],
            validity_seconds: 3600,
            next_ca: false,
        };
        let result = sign(&ca, &order, now).unwrap().result;
        let certificate = &result.client_certificate_pem;
        assert!(pair_matches(certificate, &request.key_pem));
        assert!(signed_by(certificate, ca.cert_pem()).unwrap());
        let info = inspect_pem(certificate).unwrap().remove(0);
        assert_eq!(info.common_name, "alice");
        assert_eq!(info.organization, ["developers"]);
        assert!(!info.is_ca && info.names.is_empty());
        assert!(info.not_after <= now + Duration::from_secs(3600));

        let valid = request.csr_pem.as_str();
        for (validity_seconds, csr_pem, code) in [
            (366 * 24 * 3600, valid, "validity-too-long"),
            (0, valid, "not-signed"),
            (3600, "nonsense", "not-signed"),
        ] {
            order.validity_seconds = validity_seconds;
            order.csr_pem = csr_pem.to_owned();
            let refused = sign(&ca, &order, now).err().unwrap();
            assert_eq!(refused.code, code);
        }
    }
}
