//! The addresses of a node.

use crate::v1::NodeConfig;

impl NodeConfig {
    /// The node's address, and with dual stack that of the other IP family.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        let both = [self.address.as_str(), self.secondary_address.as_str()];
        both.into_iter().filter(|it| !it.is_empty())
    }

    /// The addresses as the kubelet's `--node-ip` and the cluster file have them.
    pub fn address_list(&self) -> String {
        Vec::from_iter(self.addresses()).join(",")
    }
}
