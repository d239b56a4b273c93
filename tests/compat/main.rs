//! Checks today's code against files and outputs of the released commit c6bafd5. Needs neither root nor hosts. See README.md.

mod coordinator;
mod files;
mod interfaces;
mod outputs;
mod release;
