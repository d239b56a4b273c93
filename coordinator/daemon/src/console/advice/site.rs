//! Where a note is shown, and to whom. Any template can show a note, so this is kept for the request's task rather than passed to each.

use axum::http::Uri;
use quorate_pki::Role;
use quorate_proto::v1::Problem;
use quorate_state::node_index::NodePlacements;
use serde::Deserialize;
use std::sync::Arc;

tokio::task_local! {
    static SITE: Site;
}

pub struct Site {
    path: String,
    about: About,
    role: Role,
    /// The cluster of a vendor's application.
    application: Option<String>,
    nodes: Arc<NodePlacements>,
}

/// What the page's address names.
#[derive(Default, Deserialize)]
struct About {
    cluster: Option<String>,
    node: Option<String>,
}

/// What the buttons of one problem act on.
pub struct Place<'a> {
    pub path: &'a str,
    pub role: Role,
    pub cluster: Option<&'a str>,
    pub node: Option<&'a str>,
    /// The node whose page this is.
    pub shown_node: Option<&'a str>,
    /// The name of the finding that has a repair.
    pub repair: Option<&'a str>,
    /// The cluster is an application's, so its user has neither a cluster file nor kubectl.
    pub is_customer: bool,
}

impl Site {
    pub fn new(
        address: &Uri,
        role: Role,
        application: Option<String>,
        nodes: Arc<NodePlacements>,
    ) -> Self {
        let path = address.path();
        let named = |prefix| Some(path.strip_prefix(prefix)?.split('/').next()?.to_owned());
        let query = address.query().unwrap_or_default();
        let query: About = serde_urlencoded::from_str(query).unwrap_or_default();
        let about = About {
            cluster: named("/clusters/").or(query.cluster),
            node: named("/nodes/").or(query.node),
        };
        Site {
            path: path.to_owned(),
            about,
            role,
            application,
            nodes,
        }
    }

    /// The notes that `work` makes are worded for this site.
    pub async fn enter<T>(self, work: impl Future<Output = T>) -> T {
        SITE.scope(self, work).await
    }

    /// Returns `None` outside a request with a session.
    pub(super) fn with<T>(read: impl FnOnce(&Site) -> T) -> Option<T> {
        SITE.try_with(read).ok()
    }

    pub(super) fn place_of<'a>(
        &'a self,
        problem: &'a Problem,
        repair: Option<&'a str>,
    ) -> Place<'a> {
        let is_node = |name: &&str| self.nodes.contains_key(*name);
        let is_cluster = |name: &&str| self.nodes.values().any(|it| it.cluster == *name);
        // The name may be followed by a path. In a list of nodes it is followed by a comma, and so is no node's.
        let named = problem.r#where.split(' ').next();
        let shown_node = self.about.node.as_deref().filter(is_node);
        let node = named.filter(is_node).or(shown_node);
        let home = node.and_then(|name| self.nodes.get(name));
        let cluster = (self.about.cluster.as_deref())
            .or(home.map(|it| it.cluster.as_str()))
            .or(named.filter(is_cluster))
            .or(self.application.as_deref());
        let is_application = cluster.is_some() && cluster == self.application.as_deref();
        Place {
            path: &self.path,
            role: self.role,
            cluster,
            node,
            shown_node,
            repair,
            is_customer: is_application || self.path.starts_with("/application"),
        }
    }
}
