//! What the whole process has one of, and reaches without a handle: the clock, the file system, the instruments and the log.

pub mod clock;
pub mod files;
pub mod instruments;
pub mod log;
