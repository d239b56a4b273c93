//! Unpacks the kubeadm and the kubelet that an update has downloaded, without installing them. Only they know their images and flags.

use super::Inventory;
use super::packages::apt_progress::APT_CACHE;
use super::packages::origin::Origin;
use crate::context::Context;
use crate::host::files;
use crate::host::tool;
use crate::kubeadm::command::KUBEADM;
use quorate_proto::v1::Problem;
use std::path::PathBuf;

pub const KUBELET: &str = "kubelet";

/// The directory is removed on drop, and cleared on creation after a crash.
pub struct NextPrograms(PathBuf);

impl NextPrograms {
    pub(super) async fn unpack(
        context: &Context,
        inventory: &Inventory<'_>,
    ) -> Result<Self, Problem> {
        let next = NextPrograms(context.paths.own_programs().join("next"));
        files::remove_tree(&next.0)?;
        for name in [KUBEADM, KUBELET] {
            if let Some(binary) = inventory.changed_programs.iter().find(|it| it.name == name) {
                let cached = context.artifacts.fetch(binary).await?;
                files::install_binary(&cached, &next.file(name))?;
            } else if let Some(deb) = package(context, inventory, name).await? {
                files::make_folder(&next.0, 0o700)?;
                let [deb, folder] = [&deb, &next.0].map(|it| it.display().to_string());
                tool::stdout("dpkg-deb", &["--extract", &deb, &folder]).await?;
            }
        }
        Ok(next)
    }

    /// The unpacked program, or else the installed one.
    pub fn program(&self, name: &str) -> String {
        let file = Some(self.file(name)).filter(|it| it.exists());
        file.map_or(name.to_owned(), |it| it.display().to_string())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.join("usr/bin").join(name)
    }
}

impl Drop for NextPrograms {
    fn drop(&mut self) {
        let _ = files::remove_tree(&self.0);
    }
}

/// The downloaded package of a program. apt keeps none if it comes from a `file:` source in the host's own list.
async fn package(
    context: &Context,
    inventory: &Inventory<'_>,
    name: &str,
) -> Result<Option<PathBuf>, Problem> {
    match inventory.plan.origins.get(name) {
        Some(Origin::Artifact(digest)) => {
            match inventory.plan.files.iter().find(|it| it.digest == *digest) {
                Some(deb) => context.artifacts.fetch(deb).await.map(Some),
                None => Ok(None),
            }
        }
        Some(Origin::Source(_)) => {
            let version = context.cluster()?.version.trim_start_matches('v');
            let cache = context.paths.at(APT_CACHE);
            let prefix = format!("{name}_{version}-");
            let mut names = files::entries(&cache)?.into_iter();
            Ok(names
                .find(|it| it.starts_with(&prefix))
                .map(|it| cache.join(it)))
        }
        Some(Origin::Present | Origin::Binary | Origin::Missing(_)) | None => Ok(None),
    }
}
