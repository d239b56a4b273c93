//! Pure text formatting: escaping, units, tables, JSON, YAML, kubeconfigs and lists of causes.

pub mod activity;
pub mod causes;
pub mod escape;
pub mod json;
pub mod kubeconfig;
pub mod readiness;
pub mod style;
pub mod table;
pub mod units;
pub mod yaml;

pub use escape::{clean, clean_path, one_line};
pub use style::{Style, Tone};
pub use table::{Cell, Column, Table};
