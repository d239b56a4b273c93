//! Takes this node's etcd member down and removes its data, options and certificates. The drop-in stays: without options the unit
//! does nothing, and so the package cannot start an etcd of its own here.

use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::{data_folder, environment_file, unit};
use crate::host::{files, service};
use crate::paths::Paths;
use crate::state::markers;
use quorate_proto::v1::{Problem, Reset};

pub async fn run(context: &Context, order: &Reset) -> Done {
    context.say(format!("taking this node's etcd down: {}", order.reason));
    let paths = &context.paths;
    let ours = [
        environment_file(paths),
        data_folder(paths).join("member"),
        paths.etcd_pki().join("ca.key"),
    ];
    // Where there is none of these, an etcd that runs is somebody else's.
    if ours.iter().any(|it| it.exists()) {
        service::stop_and_disable(unit::NAME).await?;
    }
    remove_files(paths)?;
    // Last, so that a reset that was cut short is still seen as a node with a cluster on it.
    markers::update(paths, markers::forget_cluster)?;
    Ok(Outcome::done())
}

/// Both directories may be mount points or links, and may hold the administrator's files.
fn remove_files(paths: &Paths) -> Result<(), Problem> {
    // The options go first, because etcd does not start without them.
    files::remove(&environment_file(paths))?;
    files::remove_tree(&data_folder(paths).join("member"))?;
    files::remove_if_empty(&data_folder(paths));
    files::remove_entries(&paths.etcd_pki(), |name| {
        let parts = name.split_once('.');
        matches!(
            parts,
            Some(("ca" | "server" | "peer" | "client", "crt" | "key"))
        ) || name.starts_with(files::TEMPORARY)
    })?;
    files::remove_if_empty(&paths.etcd_pki());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_linked_data_directory_loses_only_the_members_data() {
        let root = tempfile::tempdir().unwrap();
        let paths = Paths::under(root.path());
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
