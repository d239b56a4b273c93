//! Debian package versions and relations, with the semantics of dpkg, and the addresses of apt repositories.

pub mod relation;
pub mod repository;
pub mod version;
