//! Takes the parts that may hold a secret out of an order, so that neither side stores them with it, and puts them back for its execution.
//!
//! The order keeps their digest, by which the coordinator sees whether the cluster file still has the same ones.

use crate::v1::order::Action;
use crate::v1::{ApplyManifests, Install, NetworkAccess, Withheld};

/// The `USER:PASSWORD` of the first URL in the text, and the text without it.
pub fn split_login(text: &str) -> Option<(&str, String)> {
    let (before, rest) = text.split_once("://")?;
    let authority = rest.split(['/', ' ', '\t', '\n']).next()?;
    let (login, _) = authority.rsplit_once('@')?;
    Some((login, format!("{before}://{}", &rest[login.len() + 1..])))
}

impl NetworkAccess {
    /// The registries that have a login.
    pub fn logins(&self) -> Vec<String> {
        let all = self
            .registries
            .iter()
            .filter(|it| !it.1.username.is_empty());
        all.map(|it| it.0.clone()).collect()
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "most actions hold no secret"
)]
impl Action {
    /// The installation that this action includes.
    pub fn install(&self) -> Option<&Install> {
        match self {
            Action::Install(it) => Some(it),
            Action::PrepareUpdate(it) => it.install.as_ref(),
            Action::UpdateControlPlane(it) => it.install.as_ref(),
            Action::UpdateNode(it) => it.install.as_ref(),
            _ => None,
        }
    }

    fn install_mut(&mut self) -> Option<&mut Install> {
        match self {
            Action::Install(it) => Some(it),
            Action::PrepareUpdate(it) => it.install.as_mut(),
            Action::UpdateControlPlane(it) => it.install.as_mut(),
            Action::UpdateNode(it) => it.install.as_mut(),
            _ => None,
        }
    }

    /// The add-ons that this action includes.
    pub fn addons(&self) -> Option<&ApplyManifests> {
        match self {
            Action::ApplyManifests(addons) => Some(addons),
            Action::PreviewCharts(preview) => preview.addons.as_ref(),
            _ => None,
        }
    }

    fn addons_mut(&mut self) -> Option<&mut ApplyManifests> {
        match self {
            Action::ApplyManifests(addons) => Some(addons),
            Action::PreviewCharts(preview) => preview.addons.as_mut(),
            _ => None,
        }
    }

    /// The digest of the parts that the action lacks.
    pub fn withheld(&self) -> Option<&str> {
        let digest = match self.addons() {
            Some(addons) => &addons.withheld,
            None => &self.install()?.withheld,
        };
        (!digest.is_empty()).then_some(digest)
    }

    /// Removes the parts that may hold a secret, and leaves `digest` in their place.
    pub fn withhold(&mut self, digest: String) {
        if let Some(addons) = self.addons_mut() {
            addons.manifests.clear();
            addons.withheld = digest;
        } else if let Some(install) = self.install_mut() {
            install.withheld = digest;
            if let Some(containerd) = &mut install.containerd {
                containerd.drop_ins.clear();
            }
            if let Some(apt) = &mut install.apt
                && let Some((_, line)) = split_login(&apt.line)
            {
                apt.line = line;
            }
        }
    }

    /// Undoes [`Self::withhold`].
    pub fn restore(&mut self, parts: &Withheld) {
        if let Some(addons) = self.addons_mut() {
            addons.manifests.clone_from(&parts.manifests);
            addons.withheld.clear();
        } else if let Some(install) = self.install_mut() {
            install.withheld.clear();
            if let Some(containerd) = &mut install.containerd {
                containerd.drop_ins.clone_from(&parts.drop_ins);
            }
            if let Some(apt) = install.apt.as_mut().filter(|_| !parts.apt_login.is_empty()) {
                apt.line = apt
                    .line
                    .replacen("://", &format!("://{}@", parts.apt_login), 1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{AptSource, ContainerdConfig, UpdateNode};

    #[test]
    fn a_login_is_only_looked_for_in_the_authority() {
        let split = split_login("URIs: https://me:p@ss@host:81/a@b\n");
        assert_eq!(
            split,
            Some(("me:p@ss", "URIs: https://host:81/a@b\n".into()))
        );
        for text in ["https://host/a@b", "http://host\nSuites: a@b", "file:/a@b"] {
            assert_eq!(split_login(text), None, "{text}");
        }
    }

    #[test]
    fn what_is_withheld_from_an_installation_comes_back() {
        let parts = Withheld {
            apt_login: "me:hunter2".into(),
            drop_ins: [("auth".to_owned(), "password = 'hunter2'".to_owned())].into(),
            ..Withheld::default()
        };
        let mut install = Install::default();
        install.apt.get_or_insert_with(AptSource::default).line =
            "URIs: http://me:hunter2@host/\n".into();
        install.containerd = Some(ContainerdConfig {
            drop_ins: parts.drop_ins.clone(),
            ..ContainerdConfig::default()
        });
        let whole = Action::UpdateNode(UpdateNode {
            install: Some(install),
            ..UpdateNode::default()
        });
        let mut action = whole.clone();
        action.withhold("digest".into());
        assert_eq!(action.withheld(), Some("digest"));
        assert!(!serde_json::json!(action).to_string().contains("hunter2"));
        action.restore(&parts);
        assert_eq!(action, whole);
    }
}
