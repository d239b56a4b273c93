//! Which charts get the company's CAs and proxy, and the add-ons that bring their objects (pure).

use super::{Attachments, Deployment};
use crate::inputs::{self, Inputs};
use crate::outbound::objects::{self, Object};
use quorate_proto::v1::ApplicationChart;
use quorate_spec::APPLICATION;
use quorate_spec::file::Addon;

impl Deployment {
    pub(super) fn objects(&self) -> [Object; 2] {
        let public = self.release.attachments.get(objects::PUBLIC_CAS);
        [
            Object::of_cas(public.map_or("", String::as_str), &self.outbound.ca_pem()),
            Object::of_proxy(&self.outbound, &self.no_proxy().unwrap_or_default()),
        ]
    }

    /// Returns the add-on with those of the objects that the charts of the namespace name.
    pub(super) fn attach_objects(
        &self,
        name: &str,
        objects: &[Object],
        attachments: &mut Attachments,
    ) -> Addon {
        let is_named = |object: &&Object| {
            let mut charts = self.release.charts.iter();
            charts.any(|chart| namespace(chart) == name && object.is_named_by(chart))
        };
        let named = Vec::from_iter(objects.iter().filter(is_named));
        let others = attachments
            .iter()
            .filter(|(path, _)| !inputs::belongs_to_charts(path));
        let manifest = objects::manifest(name, &named, others.map(|(_, text)| text));
        let path = format!("{APPLICATION}/outbound-{name}.yaml");
        attachments.insert(path.clone(), manifest);
        Addon {
            name: Some(format!("quorate-outbound-{name}")),
            path: Some(path),
            ..Addon::default()
        }
    }

    pub(super) fn no_proxy(&self) -> Option<String> {
        let hostname = self.https.as_ref().map(|site| site.hostname.as_str());
        self.outbound.exceptions(&self.release, hostname)
    }

    pub fn takes_cas(&self) -> bool {
        self.release.charts.iter().any(|chart| {
            objects::is_named_by(objects::CA, chart)
                || !Inputs::of(&self.release, chart).ca.is_empty()
        })
    }

    pub fn takes_proxy(&self) -> bool {
        self.release.charts.iter().any(|chart| {
            objects::is_named_by(objects::PROXY, chart)
                || !Inputs::of(&self.release, chart).proxy.is_empty()
        })
    }
}

pub(super) fn namespace(chart: &ApplicationChart) -> &str {
    chart.chart.as_ref().map_or("", |packed| &packed.namespace)
}
