//! Parses the version number that a program prints.

pub use quorate_proto::releases::parse_version;
