//! Security tests against real listeners with real TLS. docs/security.md has the roles and the threat model.

mod certificates;
mod floods;
mod permissions;
mod roles;
mod secrets;
mod storms;
mod tokens;
mod uploads;
