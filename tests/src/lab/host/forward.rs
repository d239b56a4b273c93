//! Lets programs of this machine, such as a browser, reach a host's port. The lab's network is otherwise closed to them.

use super::Host;
use crate::lab::network;
use anyhow::Result;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;
use std::{io, thread};

impl Host {
    /// Forwards the listener's connections until this host is removed.
    pub fn forward(&self, listener: TcpListener, port: u16) {
        let host = self.clone();
        thread::spawn(move || {
            for outside in listener.incoming().flatten() {
                let host = host.clone();
                thread::spawn(move || host.relay(&outside, port));
            }
        });
        while self.dir().exists() {
            thread::sleep(Duration::from_millis(500));
        }
    }

    fn relay(&self, outside: &TcpStream, port: u16) -> Result<()> {
        let connect = || {
            TcpStream::connect_timeout(&SocketAddr::from((self.ip(), port)), Duration::from_secs(5))
        };
        let inside = network::on_switch(&self.shared().layout, connect)??;
        thread::scope(|scope| {
            for (mut from, mut to) in [(outside, &inside), (&inside, outside)] {
                scope.spawn(move || {
                    let _ = to
                        .set_nodelay(true)
                        .and_then(|()| io::copy(&mut from, &mut to));
                    to.shutdown(Shutdown::Both)
                });
            }
        });
        Ok(())
    }
}
