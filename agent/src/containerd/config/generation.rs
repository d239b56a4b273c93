//! How the configuration differs between containerd's releases.

use crate::containerd::config_versions::{CRI_V1, IMAGES_V2, RUNTIME_V2};
use crate::host::version::parse_version;

/// Which tables a containerd reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Generation {
    /// 1.x: configuration version 2.
    One,
    /// 2.x: configuration version 3. From 2.1 on, CNI plugins may be in several directories.
    Two { many_cni_folders: bool },
}

impl Generation {
    /// Parses the output of `containerd --version`, whose third word is the version.
    pub fn parse(text: &str) -> Option<Self> {
        Self::of(parse_version(text.split_whitespace().nth(2)?)?)
    }

    pub fn of((major, minor, _): (u32, u32, u32)) -> Option<Self> {
        match major {
            0 => None,
            1 if minor < 6 => None,
            1 => Some(Generation::One),
            2.. => Some(Generation::Two {
                many_cni_folders: major > 2 || minor >= 1,
            }),
        }
    }

    pub(super) fn config_version(self) -> i64 {
        match self {
            Generation::One => 2,
            Generation::Two { .. } => 3,
        }
    }

    /// The plugin that has the runtime and CNI settings.
    pub(super) fn runtime_plugin(self) -> &'static str {
        match self {
            Generation::One => CRI_V1,
            Generation::Two { .. } => RUNTIME_V2,
        }
    }

    /// The plugin that has the registry settings.
    pub fn images_plugin(self) -> &'static str {
        match self {
            Generation::One => CRI_V1,
            Generation::Two { .. } => IMAGES_V2,
        }
    }

    /// Such a containerd reads several CNI directories, and pulls through the transfer service.
    pub fn is_2_1_or_later(self) -> bool {
        matches!(
            self,
            Generation::Two {
                many_cni_folders: true
            }
        )
    }

    /// Tables that this generation does not read.
    pub(super) fn foreign_tables(self) -> &'static [&'static str] {
        match self {
            Generation::One => &[RUNTIME_V2, IMAGES_V2],
            Generation::Two { .. } => &[CRI_V1],
        }
    }
}
