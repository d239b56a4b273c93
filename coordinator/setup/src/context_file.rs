//! The context file, which holds the coordinator's address and the user's credentials.

use quorate_pki::{Identity, Role, TlsMaterial};
use quorate_proto::v1::{Code, Problem};
use quorate_system::clock;
use quorate_text::{clean, units};
use serde::{Deserialize, Deserializer, Serialize};
use serde_saphyr::DoubleQuoted;
use std::fmt;
use zeroize::Zeroizing;

/// The CLI warns when less than 1/N of a certificate's lifetime is left: five weeks of a year, or three days of a
/// month.
const WARN_FRACTION: i64 = 10;

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContextFile {
    #[serde(default)]
    pub name: String,
    /// `host:port` of the operator API.
    pub server: String,
    pub ca_pem: String,
    pub cert_pem: String,
    #[serde(deserialize_with = "zeroizing")]
    pub key_pem: Zeroizing<String>,
}

fn zeroizing<'de, D: Deserializer<'de>>(source: D) -> Result<Zeroizing<String>, D::Error> {
    String::deserialize(source).map(Zeroizing::new)
}

impl fmt::Debug for ContextFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ContextFile")
            .field("name", &self.name)
            .field("server", &self.server)
            .finish_non_exhaustive()
    }
}

impl ContextFile {
    pub fn material(&self) -> TlsMaterial {
        TlsMaterial {
            cert_chain_pem: self.cert_pem.clone(),
            key_pem: self.key_pem.clone(),
            ca_bundle_pem: self.ca_pem.clone(),
        }
    }

    /// The user name in the certificate, such as `root`, or an empty string.
    pub fn user(&self) -> String {
        self.identity()
            .map(|identity| identity.id)
            .unwrap_or_default()
    }

    pub fn is_admin(&self) -> bool {
        self.identity()
            .is_some_and(|identity| identity.role == Role::Admin)
    }

    fn identity(&self) -> Option<Identity> {
        let certificate = quorate_pki::inspect_pem(&self.cert_pem).unwrap_or_default();
        let uri = certificate.first().and_then(|info| info.uris.first());
        uri.and_then(|uri| Identity::from_uri(uri).ok())
    }

    /// Rejects an expired certificate locally, with a clearer error than the TLS handshake would give.
    pub fn check_expiry(&self, now_ms: i64) -> Result<(), Problem> {
        let certificates = quorate_pki::inspect_pem(&self.cert_pem)
            .map_err(|error| Problem::new(Code::ContextUnreadable, error.to_string()))?;
        let Some(end) = certificates.first().map(|info| info.not_after) else {
            return Ok(());
        };
        let end_ms = units::ms(clock::to_unix(end));
        if end_ms > now_ms {
            return Ok(());
        }
        let when = units::rfc3339(end_ms);
        Err(
            Problem::new(Code::CertificateExpired, format!("your certificate expired at {when}"))
                .because("it was not renewed in time, or this machine's clock is wrong")
                .next("ask an admin for a new one: quorate user create NAME --role ROLE -o context.yaml\nif no admin has a valid certificate, see quorate-recovery(7)"),
        )
    }

    /// Warns while the certificate can still issue its successor, because a sole admin has no one to ask afterwards.
    pub fn expiry_warning(&self, now_ms: i64) -> Option<String> {
        let certificates = quorate_pki::inspect_pem(&self.cert_pem).ok()?;
        let leaf = certificates.first()?;
        let [begin, end] =
            [leaf.not_before, leaf.not_after].map(|at| units::ms(clock::to_unix(at)));
        let left = end.saturating_sub(now_ms);
        (left < end.saturating_sub(begin) / WARN_FRACTION).then(|| {
            format!(
                "warning: your certificate expires {}; an admin can renew it: quorate user create {} --role ROLE -o FILE --force",
                units::relative(now_ms, end),
                clean(&self.user())
            )
        })
    }

    pub fn to_file_text(&self) -> Zeroizing<String> {
        // The fields are borrowed, so that the key is not copied into memory that is never zeroized.
        #[derive(Serialize)]
        struct File<'a> {
            ca_pem: &'a str,
            cert_pem: &'a str,
            name: &'a str,
            server: DoubleQuoted<&'a str>,
            key_pem: &'a str,
        }
        let file = File {
            ca_pem: &self.ca_pem,
            cert_pem: &self.cert_pem,
            name: &self.name,
            server: DoubleQuoted(&self.server),
            key_pem: &self.key_pem,
        };
        let mut text = Zeroizing::new(String::new());
        serde_saphyr::to_fmt_writer(&mut *text, &file).expect("strings always serialize");
        text
    }
}
