//! A coordinator whose machine no longer has the address that it advertises.

use crate::config::Config;
use crate::coordinators::local;
use crate::init::config_files;
use quorate_proto::moves::{self, Moves};
use quorate_proto::v1::Problem;
use quorate_system::files::{read_text, write_atomic};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};

#[derive(Debug)]
pub struct LostAddress {
    pub advertised: SocketAddr,
    config_dir: PathBuf,
}

/// Whether an interface of this machine has the address. With nonlocal binds turned on, every address counts.
pub fn is_own(address: IpAddr) -> bool {
    let bound = UdpSocket::bind((address, 0));
    !bound.is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}

impl LostAddress {
    /// The address may also be that of a NAT in front of the machine. A coordinator with standbys is not moved, but removed and added again.
    pub fn find(config_dir: &Path) -> Option<Self> {
        let [file, _] = config_files(config_dir);
        let config = Config::load(&file).ok()?;
        let advertised: SocketAddr = config.advertise.parse().ok()?;
        let has_standbys = config.state_dir.join(local::FILE).exists();
        (!is_own(advertised.ip()) && !has_standbys).then(|| LostAddress {
            advertised,
            config_dir: config_dir.to_owned(),
        })
    }

    /// Changes root's context, and last the configuration, by which [`Self::find`] knows that this is done.
    pub fn replace(&self, address: IpAddr) -> Result<(), Problem> {
        let moves = Moves::from([(self.advertised.ip().to_string(), address)]);
        let [config, context] = config_files(&self.config_dir);
        for (file, mode) in [(context, 0o600), (config, 0o644)] {
            let text = zeroize::Zeroizing::new(read_text(&file)?);
            let moved = zeroize::Zeroizing::new(moves::apply(&text, &moves));
            write_atomic(&file, moved.as_bytes(), mode)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::init::initialize;

    #[tokio::test]
    async fn the_configuration_and_the_context_get_the_new_address() {
        let folder = tempfile::tempdir().unwrap();
        let state = folder.path().join("state");
        let etc = folder.path().join("etc");
        let lost = ["203.0.113.7:7443".to_owned()];
        let report = initialize(&state, &etc, &lost).await.unwrap();
        let found = LostAddress::find(&etc).unwrap();
        found.replace([127, 0, 0, 1].into()).unwrap();
        assert!(LostAddress::find(&etc).is_none());
        let config = Config::load(&report.config).unwrap();
        assert_eq!(config.advertise, "127.0.0.1:7443");
        let context = read_text(&report.context).unwrap();
        assert!(context.contains("127.0.0.1:7443") && !context.contains(&lost[0]));
    }
}
