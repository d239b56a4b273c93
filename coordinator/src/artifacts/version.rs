pub use quorate_proto::debian::version::compare; // TEMP
