//! Runs whole commands against a fake coordinator in this process, over TLS on the loopback interface.

mod apply;
mod backup;
mod busy;
mod certificates;
mod cluster;
mod connection;
mod credentials;
mod drill;
mod endpoint;
mod fake_coordinator;
mod harness;
mod logs;
mod paging;
mod queries;
mod recover;
mod removal;
