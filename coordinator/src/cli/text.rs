//! Pure text formatting: escaping, units, tables, JSON and YAML.

pub mod escape;
pub mod json;
pub mod style;
pub mod table;
pub mod units;
pub mod yaml;

pub use escape::{clean, clean_path, one_line};
pub use style::{Style, Tone};
pub use table::{Cell, Column, Table};
