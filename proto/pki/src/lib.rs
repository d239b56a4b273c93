//! Keys, certificates and TLS configurations. All of quorate creates them through this crate.
//!
//! The crate does no I/O and does not read the clock. Callers pass in PEM and the current time, so every rule can be
//! tested with any date.

mod ca;
mod capture;
mod cipher;
mod csr;
mod der;
mod error;
mod identity;
mod inspect;
mod key;
mod leaf;
mod name;
mod openpgp;
mod pem;
mod pinned;
mod renewal;
mod request;
mod revoked;
mod tls;

pub use ca::{Ca, spki_pin_of_cert_der, spki_pin_of_cert_pem};
pub use capture::{CapturedCertificate, capture_config};
pub use cipher::Cipher;
pub use csr::{CsrContents, inspect_request};
pub use error::{PkiError, Result};
pub use identity::{Identity, Role};
pub use inspect::{
    CertificateInfo, SKEW, der_signed_by, inspect_der, inspect_pem, pair_matches, signed_by,
};
pub use key::key_as_pkcs8;
pub use leaf::{Issued, IssuedWithKey, Leaf, Usage};
pub use name::Name;
pub use openpgp::Keyring;
pub use renewal::{is_due, renew_at};
pub use request::KeyRequest;
pub use tls::{
    OPERATOR, TlsMaterial, client_config, enroll_server_config, https_server_config,
    install_provider, mutual_server_config, pinned_client_config, plain_https_client_config,
    provider, serve_name,
};
