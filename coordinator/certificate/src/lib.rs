//! The HTTPS certificate of a web site: reads the files that people have, puts them in order, or issues one.
//!
//! The crate does no I/O and does not read the clock.

mod asn1;
mod assemble;
mod certificate;
mod chain;
mod error;
mod file;
mod issued;
mod item;
mod key;
mod parsed;
mod password;
mod pem;
mod pkcs12;
mod site;
mod traditional;
mod trusted;

pub use assemble::assemble;
pub use certificate::{Certificate, Summary};
pub use error::Error;
pub use file::to_pem;
pub use issued::Issued;
pub use trusted::{TrustedCa, trusted_cas};
