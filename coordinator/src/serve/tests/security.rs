//! Security tests against real listeners with real TLS. SECURITY.md lists the others.

mod certificates;
mod floods;
mod permissions;
mod roles;
mod secrets;
mod storms;
mod tokens;
mod uploads;
