//! Unpacks the kubeadm that an update has downloaded, without installing it. Only that version knows which images it will run.

use super::packages::origin::Origin;
use super::{Inventory, binaries};
use crate::context::Context;
use crate::host::files::{self, TEMP_PREFIX};
use crate::host::tool::Tool;
use crate::kubeadm::command::KUBEADM;
use quorate_proto::v1::Problem;
use std::path::PathBuf;

/// /run and /var may be mounted without the right to execute.
const PARENT: &str = "/usr/local/lib";
const APT_CACHE: &str = "/var/cache/apt/archives";

/// The directory is removed on drop, and cleared on creation after a crash.
pub struct NextKubeadm(PathBuf);

impl NextKubeadm {
    /// Returns `None` if the installed kubeadm stays.
    pub(super) async fn unpack(
        context: &Context,
        inventory: &Inventory<'_>,
    ) -> Result<Option<Self>, Problem> {
        let folder = format!("{TEMP_PREFIX}{KUBEADM}");
        let next = NextKubeadm(context.paths.at(PARENT).join(folder));
        files::remove_tree(&next.0)?;
        let mut programs = inventory.changed_programs.iter();
        if let Some(binary) = programs.find(|it| it.name == KUBEADM) {
            let cached = context.artifacts.fetch(binary).await?;
            binaries::copy(&cached, next.program().as_ref())?;
            return Ok(Some(next));
        }
        let Some(deb) = package(context, inventory).await? else {
            return Ok(None);
        };
        files::make_folder(&next.0, 0o700)?;
        let paths = [&deb, &next.0].map(|it| it.display().to_string());
        Tool::new("dpkg-deb")
            .arg("--extract")
            .args(paths)
            .ok()
            .await?;
        Ok(Some(next))
    }

    pub fn program(&self) -> String {
        self.0.join("usr/bin").join(KUBEADM).display().to_string()
    }
}

impl Drop for NextKubeadm {
    fn drop(&mut self) {
        let _ = files::remove_tree(&self.0);
    }
}

/// The downloaded package of kubeadm. apt keeps none if it comes from a `file:` source in the host's own list.
async fn package(context: &Context, inventory: &Inventory<'_>) -> Result<Option<PathBuf>, Problem> {
    match inventory.plan.origins.get(KUBEADM) {
        Some(Origin::Artifact(digest)) => {
            match inventory.plan.files.iter().find(|it| it.digest == *digest) {
                Some(deb) => context.artifacts.fetch(deb).await.map(Some),
                None => Ok(None),
            }
        }
        Some(Origin::Source(_)) => {
            let version = context.cluster()?.version.trim_start_matches('v');
            let (cache, prefix) = (context.paths.at(APT_CACHE), format!("{KUBEADM}_{version}-"));
            let mut names = files::entries(&cache)?.into_iter();
            Ok(names
                .find(|it| it.starts_with(&prefix))
                .map(|it| cache.join(it)))
        }
        Some(Origin::Present | Origin::Binary | Origin::Missing(_)) | None => Ok(None),
    }
}
