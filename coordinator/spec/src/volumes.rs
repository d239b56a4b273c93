//! `storage.local`, the class of local volumes, and `backups.volumes`, the backups of their data.

use super::FieldError;
use super::duration::{DAY, HOUR, MINUTE, seconds_in};
use super::file;
use quorate_proto::volumes::DEFAULT_DIRECTORY;
use serde::{Deserialize, Serialize};
use std::path::{Component, Path};

const DEFAULT_KEEP_SECONDS: u32 = 7 * DAY;
pub const DEFAULT_PAUSE_SECONDS: u32 = 10;
/// In a request, this word removes `every` from the file.
pub const DEFAULT_INTERVAL: &str = "default";
/// Data ages from the start of its backup, and a first backup or a large change can take hours.
const DEFAULT_STALE_SECONDS: u32 = 6 * HOUR;
/// What is lost at a reboot, what a reset or a purge empties, and what the agent's sandbox hides.
const UNFIT_DIRECTORIES: [&str; 12] = [
    "/dev",
    "/proc",
    "/run",
    "/sys",
    "/tmp",
    "/var/run",
    "/var/tmp",
    "/var/lib/containerd",
    "/var/lib/etcd",
    "/var/lib/kubelet",
    "/var/lib/quorate",
    "/var/lib/quorate-agent",
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalVolumes {
    pub directory: String,
    /// How long the data of a deleted claim stays.
    pub keep_seconds: u32,
}

/// A cluster without the class has these settings for the volumes that it restores.
impl Default for LocalVolumes {
    fn default() -> Self {
        LocalVolumes {
            directory: DEFAULT_DIRECTORY.to_owned(),
            keep_seconds: DEFAULT_KEEP_SECONDS,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeBackups {
    pub every_seconds: u32,
    pub max_pause_seconds: u32,
    /// The file names no interval, so older restore points are thinned out.
    #[serde(default, skip_serializing_if = "quorate_proto::is_default")]
    pub is_thinned: bool,
}

impl Default for VolumeBackups {
    fn default() -> Self {
        VolumeBackups {
            every_seconds: HOUR,
            max_pause_seconds: DEFAULT_PAUSE_SECONDS,
            is_thinned: true,
        }
    }
}

impl VolumeBackups {
    /// The age from which the newest backup is overdue.
    pub fn stale_after_ms(&self) -> u64 {
        let seconds = match self.is_thinned {
            true => DEFAULT_STALE_SECONDS,
            false => 2 * self.every_seconds,
        };
        1_000 * u64::from(seconds)
    }
}

pub fn local(
    section: &file::Storage,
    kubernetes: bool,
) -> Result<Option<LocalVolumes>, FieldError> {
    let Some(settings) = section.local.as_ref().and_then(file::Switch::settings) else {
        return Ok(None);
    };
    ensure_kubernetes("storage.local", kubernetes)?;
    let mut local = LocalVolumes::default();
    if let Some(text) = &settings.directory {
        local.directory = directory(text).map_err(|what| ("storage.local.directory", what))?;
    }
    if let Some(text) = &settings.keep_deleted {
        let range = MINUTE..=3_650 * DAY;
        local.keep_seconds =
            seconds_in("storage.local.keepDeleted", text, range, "from 1m to 3650d")?;
    }
    Ok(Some(local))
}

/// Returns the path in its plain form, or what is wrong with it.
pub fn directory(text: &str) -> Result<String, String> {
    let path = std::path::PathBuf::from_iter(Path::new(text).components());
    let goes_up = path.components().any(|part| part == Component::ParentDir);
    if !path.is_absolute() || goes_up || path.parent().is_none() || text.contains(char::is_control)
    {
        return Err(format!(
            "{text:?} is not the absolute path of a directory, such as /data/volumes"
        ));
    }
    match UNFIT_DIRECTORIES.iter().find(|it| path.starts_with(it)) {
        Some(unfit) => Err(format!(
            "data does not last in {unfit}; choose another directory, such as {DEFAULT_DIRECTORY}"
        )),
        None => Ok(path.display().to_string()),
    }
}

/// `None` if the file has no settings for them. They are made unless it says no, which [`crate::Spec::volume_schedule`] knows.
pub fn backups(
    section: Option<&file::Switch<file::VolumeBackups>>,
    kubernetes: bool,
) -> Result<Option<VolumeBackups>, FieldError> {
    let Some(section) = section.and_then(file::Switch::settings) else {
        return Ok(None);
    };
    ensure_kubernetes("backups.volumes", kubernetes)?;
    let every = |text| {
        let range = 10 * MINUTE..=30 * DAY;
        seconds_in("backups.volumes.every", text, range, "from 10m to 30d")
    };
    let pause = |text| seconds_in("backups.volumes.maxPause", text, 1..=120, "from 1s to 2m");
    let default = VolumeBackups::default();
    Ok(Some(VolumeBackups {
        every_seconds: (section.every.as_deref()).map_or(Ok(default.every_seconds), every)?,
        max_pause_seconds: (section.max_pause.as_deref())
            .map_or(Ok(default.max_pause_seconds), pause)?,
        is_thinned: section.every.is_none(),
    }))
}

fn ensure_kubernetes(field: &'static str, kubernetes: bool) -> Result<(), FieldError> {
    let wrong = "volumes need Kubernetes, but this is a standalone etcd cluster; remove the field";
    kubernetes.then_some(()).ok_or((field, wrong.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(yaml: &str) -> Result<Option<LocalVolumes>, String> {
        let section: file::Storage =
            quorate_proto::yaml::from_str(yaml).map_err(|it| it.to_string())?;
        local(&section, true).map_err(|(field, what)| format!("{field}: {what}"))
    }

    #[test]
    fn the_class_is_off_unless_the_file_asks_for_it() {
        for off in ["{}", "local: false"] {
            assert_eq!(resolved(off), Ok(None), "{off}");
        }
        for on in ["local: {}", "local: true", "local:"] {
            assert_eq!(resolved(on), Ok(Some(LocalVolumes::default())), "{on}");
        }
        let chosen = resolved("local: {directory: /data//my volumes/, keepDeleted: 1h}");
        let expected = LocalVolumes {
            directory: "/data/my volumes".to_owned(),
            keep_seconds: HOUR,
        };
        assert_eq!(chosen, Ok(Some(expected)));
    }

    #[test]
    fn an_interval_in_the_file_keeps_its_stored_form_and_its_limit() {
        let stored = r#"{"every_seconds":3600,"max_pause_seconds":10}"#;
        let section = quorate_proto::yaml::from_str("every: 1h").unwrap();
        let chosen = backups(Some(&file::Switch::Settings(section)), true);
        let chosen = chosen.unwrap().unwrap();
        assert_eq!(serde_json::to_string(&chosen).unwrap(), stored);
        assert_eq!(
            chosen,
            serde_json::from_str::<VolumeBackups>(stored).unwrap()
        );
        assert_eq!(chosen.stale_after_ms(), 2 * 3_600_000);
        assert_eq!(VolumeBackups::default().stale_after_ms(), 6 * 3_600_000);
    }

    #[test]
    fn a_mistake_is_named() {
        for (yaml, expected) in [
            ("local: {directory: data}", "not the absolute path"),
            ("local: {directory: /}", "not the absolute path"),
            ("local: {directory: /data/../tmp}", "not the absolute path"),
            ("local: {directory: /var/lib/quorate/a}", "does not last"),
            ("local: {keepDeleted: 0s}", "keepDeleted"),
            ("local: {path: /data}", "directory"),
        ] {
            let error = resolved(yaml).expect_err(yaml);
            assert!(error.contains(expected), "{error}");
        }
    }
}
