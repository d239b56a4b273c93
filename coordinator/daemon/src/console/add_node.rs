//! Adds nodes: asks for their role, shows the line to paste, and follows the machines that use it.

use super::page::{Page, PageError, Shown};
use super::session::{Session, answer};
use super::view::*;
use askama::Template;
use axum::extract::{Form, Path};
use axum::http::StatusCode;
use quorate_access::auth::MAX_COUNT;
use quorate_proto::v1::*;
use quorate_spec::is_label_value;
use serde::Deserialize;
use std::collections::BTreeSet;

#[derive(Template)]
#[template(path = "add_node.html")]
struct Choose {
    cluster: ClusterStatus,
    choice: Choice,
    session: Session,
}

impl Choose {
    /// The roles as the cluster file names them, their label, and what they are for.
    fn roles(&self) -> Vec<(&str, &str, &str)> {
        let ClusterStatus {
            nodes,
            load_balancers,
            ..
        } = &self.cluster;
        let kubernetes = self.cluster.is_kubernetes();
        let balanced = !load_balancers.is_empty();
        let own_etcd = !kubernetes || nodes.iter().any(|node| node.roles.contains("etcd"));
        let all = [
            (kubernetes, ("worker", "Worker", "Runs your pods.")),
            (
                kubernetes,
                (
                    "control-plane",
                    "Control plane",
                    "Runs an API server. Control planes join one at a time.",
                ),
            ),
            (
                kubernetes && balanced,
                (
                    "control-plane,load-balancer",
                    "Control plane and load balancer",
                    "Also serves the cluster's endpoint.",
                ),
            ),
            (
                own_etcd,
                (
                    "etcd",
                    "etcd member",
                    "Joins as a learner, and then becomes a voter.",
                ),
            ),
            (
                balanced,
                (
                    "load-balancer",
                    "Load balancer",
                    "Only serves the cluster's endpoint.",
                ),
            ),
        ];
        all.into_iter().filter(|it| it.0).map(|it| it.1).collect()
    }

    /// The first role stands in for one that the cluster does not have.
    fn is_chosen(&self, value: &str) -> bool {
        let roles = self.roles();
        let chosen = roles.iter().find(|role| role.0 == self.choice.roles);
        chosen.or(roles.first()).is_some_and(|role| role.0 == value)
    }

    fn zones(&self) -> BTreeSet<&String> {
        self.cluster
            .nodes
            .iter()
            .map(|it| &it.zone)
            .filter(|it| !it.is_empty())
            .collect()
    }
}

pub async fn form(session: Session, Path(name): Path<String>) -> Shown {
    let choice = Choice {
        count: "1".to_owned(),
        ..Choice::default()
    };
    show(session, &name, choice).await
}

async fn show(session: Session, cluster: &str, choice: Choice) -> Shown {
    let page = Choose {
        cluster: session.cluster(cluster).await?.0,
        choice,
        session,
    };
    Page::new("Add node", &page)
}

/// The fields are text, so that the form can show again whatever was entered.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Choice {
    roles: String,
    zone: String,
    count: String,
}

impl Choice {
    fn is_zone_valid(&self) -> bool {
        is_label_value(self.zone.trim())
    }

    fn valid_count(&self) -> Option<u32> {
        let count = self.count.trim().parse().ok();
        count.filter(|count| (1..=MAX_COUNT).contains(count))
    }
}

#[derive(Template)]
#[template(path = "add_node_line.html")]
struct Line {
    cluster: String,
    token: CreateTokenResponse,
    command: String,
}

pub async fn create(
    session: Session,
    Path(cluster): Path<String>,
    Form(choice): Form<Choice>,
) -> Result<(StatusCode, Page), PageError> {
    let Some(count) = choice.valid_count().filter(|_| choice.is_zone_valid()) else {
        let form = show(session, &cluster, choice).await?;
        return Ok((StatusCode::BAD_REQUEST, form));
    };
    let (roles, zone) = (&choice.roles, choice.zone.trim());
    let request = CreateTokenRequest {
        cluster: cluster.clone(),
        roles: roles.split(',').map(str::to_owned).collect(),
        zone: zone.to_owned(),
        count,
        ..CreateTokenRequest::default()
    };
    let token = answer(session.api().create_token(request)).await?;
    // The coordinator has accepted each of these values, so none needs quoting.
    let mut command = format!("quorate token create --cluster {cluster} --role {roles}");
    command.extend((!zone.is_empty()).then(|| format!(" --zone {zone}")));
    command.extend((count > 1).then(|| format!(" --count {count}")));
    let page = Line {
        cluster,
        token,
        command,
    };
    Ok((StatusCode::OK, Page::new("Add node", &page)?))
}

#[derive(Template)]
#[template(path = "joins.html")]
struct Joins {
    token: TokenInfo,
    /// The name, the state and the current step of each machine that has used the token.
    machines: Vec<(String, State, String)>,
    operation: String,
}

pub async fn progress(session: Session, Path(id): Path<String>) -> Shown {
    let listed = answer(session.api().list_tokens(ListTokensRequest::default())).await?;
    let token = listed
        .tokens
        .into_iter()
        .find(|it| it.id == id)
        .ok_or_else(|| Problem::new(Code::MissingToken, "there is no such token"))?;
    let cluster = session.cluster(&token.cluster).await?.0;
    let machine = |name: &str| {
        let node = cluster.nodes.iter().find(|it| it.name == name);
        let (state, detail) = match (node, cluster.joins.iter().find(|it| it.r#where == name)) {
            (Some(node), _) => (node.badge(), node.detail.clone()),
            (None, Some(it)) => (State::new("warn", "not joined"), it.to_string()),
            (None, None) => (State::new("busy", "enrolled"), String::new()),
        };
        (name.to_owned(), state, detail)
    };
    let machines = token.used_by.split_terminator(',').map(machine).collect();
    let page = Joins {
        machines,
        operation: cluster.operation.clone(),
        token,
    };
    Page::live("Joining", &page)
}
