//! Runs whole commands against the coordinator in this process, over TLS on the loopback interface. Its nodes are modelled.

mod apply;
mod backup;
mod busy;
mod certificates;
mod cluster;
mod connection;
mod credentials;
mod drill;
mod endpoint;
mod harness;
mod installer;
mod logs;
mod paging;
mod queries;
mod recover;
mod removal;
mod uninstall;
