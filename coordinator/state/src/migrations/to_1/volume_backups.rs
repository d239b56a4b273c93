//! 0.5.0 stored its default interval of volume backups like one that the file had asked for.

use quorate_spec::file;
use quorate_spec::volumes::VolumeBackups;
use quorate_store::{Copy, Key};
use serde_json::{Value, json};

/// The cluster with today's default, if its file names no interval.
pub fn follow_the_default(cluster: &Value, old: &Copy) -> Option<Value> {
    let stored = cluster["spec"]["volume_backups"].as_object()?;
    let key = Key::source(cluster["name"].as_str()?);
    let text: String = old.read(&key).ok()??;
    let section = file::parse(&text).ok()?.backups?.volumes?.settings()?;
    if section.every.is_some() || stored.contains_key("is_thinned") {
        return None;
    }
    let default = VolumeBackups::default();
    let mut cluster = cluster.clone();
    let settings = &mut cluster["spec"]["volume_backups"];
    settings["every_seconds"] = json!(default.every_seconds);
    settings["is_thinned"] = json!(default.is_thinned);
    Some(cluster)
}
