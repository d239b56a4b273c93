//! What the whole process has one of, and reaches without a handle: the clock, the file system and the instruments.

pub mod clock;
pub mod files;
pub mod instruments;
