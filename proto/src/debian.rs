//! Debian package versions and relations, with the semantics of dpkg.

pub mod relation;
pub mod version;
