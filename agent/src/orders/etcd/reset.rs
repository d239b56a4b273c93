//! Stops this node's etcd member and removes its data, environment file and certificates. The systemd drop-in stays: without the
//! environment file the unit does nothing, so the package cannot start its default etcd.

use crate::context::{Context, Done, Outcome};
use crate::etcd::DISCARDED_DATA;
use crate::etcd::standalone::{data_folder, environment_file, unit};
use crate::host::{files, service};
use crate::paths::Paths;
use crate::state::{markers, next_keys};
use quorate_proto::v1::{Problem, Reset};

pub async fn run(context: &Context, order: &Reset) -> Done {
    context.say(format!("resetting etcd on this node: {}", order.reason));
    let paths = &context.paths;
    let ours = [
        environment_file(paths),
        data_folder(paths).join("member"),
        paths.etcd_pki().join("ca.key"),
    ];
    // If none of these exists, a running etcd does not belong to quorate.
    if ours.iter().any(|it| it.exists()) {
        service::stop_and_disable(unit::name()).await?;
    }
    remove_files(paths)?;
    // Clear the markers last, so that the node still reports its cluster after an interrupted reset.
    markers::update(paths, markers::forget_cluster)?;
    Ok(Outcome::done())
}

/// Both directories may be mount points or links, and may hold the administrator's files.
pub fn remove_files(paths: &Paths) -> Result<(), Problem> {
    // The environment file goes first, because etcd does not start without it.
    files::remove(&environment_file(paths))?;
    files::remove_tree(&data_folder(paths).join("member"))?;
    files::remove_tree(&data_folder(paths).join(DISCARDED_DATA))?;
    files::remove_if_empty(&data_folder(paths));
    files::remove_entries(&paths.etcd_pki(), |name| {
        let parts = name.split_once('.');
        matches!(
            parts,
            Some(("ca" | "server" | "peer" | "client", "crt" | "key"))
        ) || name == next_keys::FILE
            || name.starts_with(files::TEMP_PREFIX)
    })?;
    files::remove_if_empty(&paths.etcd_pki());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::temp_paths;

    #[test]
    fn a_linked_data_directory_loses_only_the_members_data() {
        let (_root, paths) = temp_paths();
        let ours = ["/disk/member/snap/db", "/etc/quorate/etcd/pki/ca.key"];
        let others = [
            "/disk/lost+found/#12",
            "/var/lib/etcd/default/member/snap/db",
            "/etc/quorate/etcd/pki/backup.crt",
        ];
        for file in ours.iter().chain(&others) {
            files::testing::touch(&paths.at(file));
        }
        std::os::unix::fs::symlink(paths.at("/disk"), data_folder(&paths)).unwrap();
        remove_files(&paths).unwrap();
        assert!(ours.iter().all(|file| !paths.at(file).exists()));
        assert!(others.iter().all(|file| paths.at(file).exists()));
        assert!(data_folder(&paths).is_symlink());
    }
}
