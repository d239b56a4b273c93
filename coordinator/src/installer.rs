//! A vendor's installer: one signed file with an application, its cluster and everything that they need.
//!
//! `format` writes and verifies the file, `manifest` is what it says about the application, and `key` signs it and each `licence`.

mod format;
mod key;
mod licence;
mod manifest;
#[cfg(test)]
pub mod testing;

pub use format::{Installer, Verifier};
pub use key::{SigningKey, VendorKey};
pub use licence::Licence;
pub use manifest::{Icon, Link, Manifest, Requirements, Scheme, parse_version};
