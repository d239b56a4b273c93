//! The text of a kubeconfig.

use super::yaml::to_yaml;
use data_encoding::BASE64;
use quorate_pki::KeyRequest;
use quorate_proto::v1::{Code, Problem, SignUserResponse};
use serde_json::{Value, json};
use zeroize::Zeroizing;

/// A user's credentials for a cluster.
#[derive(Clone, Default)]
pub struct Credentials {
    pub cluster: String,
    pub user: String,
    pub server: String,
    pub ca_pem: String,
    pub certificate_pem: String,
    pub key_pem: Zeroizing<String>,
}

impl Credentials {
    /// Combines a key with the certificate that the cluster has signed for it.
    pub fn new(user: String, key: KeyRequest, signed: SignUserResponse) -> Result<Self, Problem> {
        if !quorate_pki::pair_matches(&signed.certificate_pem, &key.key_pem) {
            let what = "the signed certificate does not match the generated key";
            return Err(Problem::new(Code::CertificateForeign, what).at(signed.cluster));
        }
        let endpoint = signed.endpoint.map(|it| it.to_string()).unwrap_or_default();
        Ok(Credentials {
            cluster: signed.cluster,
            user,
            server: format!("https://{endpoint}"),
            ca_pem: signed.ca_pem,
            certificate_pem: signed.certificate_pem,
            key_pem: key.key_pem,
        })
    }

    /// Includes the user, because one file can hold several users of a cluster.
    fn user_entry(&self) -> String {
        format!("{}@{}", self.user, self.cluster)
    }

    pub fn entries(&self) -> [(&'static str, Value); 3] {
        [
            (
                "clusters",
                json!({"name": self.cluster, "cluster": {
                    "certificate-authority-data": BASE64.encode(self.ca_pem.as_bytes()),
                    "server": self.server,
                }}),
            ),
            (
                "users",
                json!({"name": self.user_entry(), "user": {
                    "client-certificate-data": BASE64.encode(self.certificate_pem.as_bytes()),
                    "client-key-data": BASE64.encode(self.key_pem.as_bytes()),
                }}),
            ),
            (
                "contexts",
                json!({"name": self.cluster, "context": {
                    "cluster": self.cluster,
                    "user": self.user_entry(),
                }}),
            ),
        ]
    }
}

/// A standalone kubeconfig.
pub fn text(credentials: &Credentials) -> String {
    let mut config = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "preferences": {},
        "current-context": credentials.cluster,
    });
    for (list, entry) in credentials.entries() {
        config[list] = json!([entry]);
    }
    to_yaml(&config)
}
