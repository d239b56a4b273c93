//! Says why a check has its result, where a decision needs more than the problem's code. No decision reads a problem's text.

use strum_macros::{Display, EnumString};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString)]
#[strum(serialize_all = "kebab-case")]
pub enum Reason {
    DiskPressure,
    ImagePull,
    NetworkPluginMissing,
    NotInstalled,
}

impl Reason {
    /// Reads the kubelet's message in a Node's `Ready` condition.
    pub fn of_unready_node(message: &str) -> Option<Self> {
        let lacks_plugin = message.contains("NetworkReady=false");
        lacks_plugin.then_some(Reason::NetworkPluginMissing)
    }
}
