//! The crate's error type.

use std::fmt::Display;

/// What went wrong, and with which input.
///
/// Messages may be logged and sent to a peer, so no variant carries key material. Errors from key parsers are replaced
/// by fixed text, because they may quote the offending line.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PkiError {
    /// A request, a name, an identity, a time or the description of a certificate is refused.
    #[error("{0}")]
    Refused(String),
    /// A key, a certificate, a revocation list or a pin cannot be used, or a library has failed.
    #[error("{0}")]
    Unusable(String),
    /// The server's chain has no certificate with the pinned key.
    #[error(
        "no certificate of the server's chain has the pinned key {pin} (seen: {seen}); \
         this is another cluster's server, or its CA was replaced since the token was made"
    )]
    PinMismatch { pin: String, seen: String },
}

/// Result of everything in this crate.
pub type Result<T> = std::result::Result<T, PkiError>;

impl PkiError {
    pub(crate) fn refused(what: impl Display, reason: impl Display) -> Self {
        Self::Refused(format!("{what}: {reason}"))
    }

    /// Quotes the start of a refused value, which may be of any length.
    pub(crate) fn value(kind: &str, value: &str, reason: impl Display) -> Self {
        let start = String::from_iter(value.chars().take(300));
        Self::refused(format!("{kind} {start:?}"), reason)
    }

    pub(crate) fn request(reason: &str) -> Self {
        Self::refused("certificate request", reason)
    }

    pub(crate) fn unusable(what: impl Display, reason: impl Display) -> Self {
        Self::Unusable(format!("{what}: {reason}"))
    }

    pub(crate) fn certificate(what: impl Display, reason: impl Display) -> Self {
        Self::unusable(format!("certificate {what}"), reason)
    }

    pub(crate) fn tls(what: &str, reason: impl Display) -> Self {
        Self::unusable(format!("TLS configuration, {what}"), reason)
    }
}
