//! Checks today's code against files and outputs of the releases. Needs neither root nor hosts. See README.md.

mod application;
mod ca_rotation;
mod console;
mod coordinator;
mod files;
mod interfaces;
mod migrations;
mod outputs;
mod release;
mod unchanged;
mod volumes;
