//! Resolves `loadBalancer.services` and `ingress`, and fits the stored add-on of Traefik to the present cluster.

#[cfg(test)]
mod tests;

use super::{Resolver, Spec, SpecNode};
use crate::file::Role;
use crate::https::Https;
use crate::traefik::settings::Settings;
use crate::traefik::{self, Layout, redirect, version};
use quorate_planner::model::{PodNetworkSources, Publishing};
use quorate_proto::entrances::{TRAEFIK, TRAEFIK_CRDS, TRAEFIK_PORTS};
use quorate_proto::v1::Manifest;

impl Resolver<'_> {
    pub(super) fn publishing(&mut self) -> Publishing {
        let publishing = self.file.publishing();
        if publishing != Publishing::Off && !self.file.distribution.has_kubernetes() {
            let field = match publishing {
                Publishing::All => "loadBalancer.services",
                Publishing::OwnClass | Publishing::Off => "ingress",
            };
            let what = "a standalone etcd cluster has no Services; remove the field";
            self.report(field, what);
        }
        publishing
    }

    /// Whether the control planes are the load balancers, because Services need some and no node has the role.
    pub(super) fn implies_balancers(&self) -> bool {
        let mut nodes = self.file.nodes.iter();
        self.file.publishing() != Publishing::Off
            && !nodes.any(|node| node.roles.contains(&Role::LoadBalancer))
    }

    /// `taken` are the other ports of the load balancers, each with its field.
    pub(super) fn check_traefik_ports(&mut self, taken: &[(&str, u32)]) {
        let is_traefiks = |port: u32| TRAEFIK_PORTS.map(u32::from).contains(&port);
        for (field, port) in taken.iter().filter(|it| is_traefiks(it.1)) {
            if self.file.has_traefik() {
                self.report("ingress", format!("Traefik needs port {port} of the load balancers, which {field} uses; change one of the two"));
            }
        }
    }

    pub(super) fn with_traefik(
        &mut self,
        addons: Vec<Manifest>,
        nodes: &[SpecNode],
        pod_subnet: &str,
        https: Option<&Https>,
        settings: &Settings,
    ) -> Vec<Manifest> {
        let is_reserved = |name: &str| name == TRAEFIK_CRDS || name == TRAEFIK;
        if !self.file.has_traefik() {
            return addons;
        }
        if let Some(own) = addons.iter().find(|addon| is_reserved(&addon.name)) {
            let name = &own.name;
            self.report(
                "ingress",
                format!("kubernetes.addons has an add-on named {name} too; remove one of the two"),
            );
        }
        let layout = Layout::new(nodes.iter().map(|node| &node.config), pod_subnet, None);
        traefik::around(addons, &layout, https, settings)
    }
}

impl Spec {
    /// For the present nodes, which may not be those that the manifest was made for.
    pub fn traefik_layout(&self, sources: Option<&PodNetworkSources>) -> Option<Layout> {
        let nodes = self.nodes.iter().map(|node| &node.config);
        let layout = || Layout::new(nodes, &self.cluster.pod_subnet, sources);
        self.has_traefik.then(layout)
    }

    /// The add-ons as they are applied now. Traefik's stored layout would undo what the nodes that joined or left since have changed.
    pub fn manifests_to_apply(&self, sources: Option<&PodNetworkSources>) -> Vec<Manifest> {
        let mut manifests = self.manifests.clone();
        if let Some((traefik, layout)) = manifests.last_mut().zip(self.traefik_layout(sources)) {
            traefik.yaml = layout.rewrite(&traefik.yaml);
        }
        manifests
    }

    pub fn traefik_image(&self) -> Option<&str> {
        let traefik = self.manifests.last().filter(|_| self.has_traefik)?;
        version::image_in(&traefik.yaml)
    }

    /// Replaces the pinned image of a file that names no version with [the implied one](version::implied). A version that the file no
    /// longer names is not kept, because it may be a mistake.
    pub fn choose_traefik_image(&mut self, old: Option<&Spec>, in_artifacts: &[&str]) {
        if self.ingress.version.is_some() || self.traefik_image() != Some(version::PINNED) {
            return;
        }
        let old = old.filter(|old| old.ingress.version.is_none());
        let image = version::implied(in_artifacts, old.and_then(Spec::traefik_image));
        if let Some(traefik) = self.manifests.last_mut() {
            traefik.yaml = traefik.yaml.replacen(version::PINNED, image, 1);
        }
        self.images
            .retain(|it| it != version::PINNED && it != image);
        self.images.push(image.to_owned());
        self.images.sort();
    }

    /// Keeps the stored add-on of Traefik unless there is a reason to apply it again. Its layout has followed the nodes that joined or left
    /// since the last apply, and one that was stored without the redirect may wait for it. The higher requests alone replace no pod.
    pub fn keep_traefik_of(&mut self, old: &Spec) {
        let may_wait = !self.begins_redirect(old);
        let Some((new, stored)) = self.manifests.last_mut().zip(old.manifests.last()) else {
            return;
        };
        let Some(layout) = old.traefik_layout(None) else {
            return;
        };
        let redirect = redirect::objects(self.https.as_ref(), &self.ingress);
        if may_wait
            && !redirect::has_objects(&stored.yaml)
            && let Some(without) = new.yaml.strip_suffix(&redirect)
        {
            new.yaml = without.to_owned();
        }
        let present = layout.rewrite(&stored.yaml);
        if new.yaml == present || traefik::with_earlier_requests(&new.yaml) == present {
            new.yaml.clone_from(&stored.yaml);
        }
    }

    /// Whether this change is the one that gives a running site its redirect. Its visitors may not trust its certificate, or may come through
    /// a proxy that ends TLS, so no routine change does.
    fn begins_redirect(&self, old: &Spec) -> bool {
        let [new, old] = [self, old].map(|spec| {
            let site = spec.https.as_ref()?;
            Some((&site.hostname, site.redirect))
        });
        new != old
    }

    /// The host name whose visitors Traefik sends from port 80 to HTTPS.
    pub fn redirected_host(&self) -> Option<&str> {
        let traefik = self.manifests.last().filter(|_| self.has_traefik)?;
        let host = redirect::host(self.https.as_ref())?;
        redirect::is_in(&traefik.yaml, host).then_some(host)
    }
}
