//! The changes that the console offers. Each first shows its plan and the equivalent command, and starts once that is confirmed.

mod request;

use super::page::{Page, PageError, Shown};
use super::session::{Session, answer};
use super::view::*;
use askama::Template;
use axum::extract::{Form, Path, Query};
use axum::response::{IntoResponse, Redirect, Response};
use quorate_proto::v1::*;
use quorate_text::group_by;
use request::{Action, Call, Fields};

#[derive(Default)]
struct Plan {
    cluster: String,
    revision: u64,
    /// What happens, if the API has no plan for it or the plan's steps do not say.
    summary: Vec<String>,
    stages: Vec<PlanStage>,
    quorum: Vec<QuorumEffect>,
    warnings: Vec<String>,
    refusals: Vec<Problem>,
    nothing_to_do: bool,
}

#[derive(Template)]
#[template(path = "action.html")]
struct Confirmation {
    action: Action,
    fields: Fields,
    /// `None` until the user has filled in what the action needs.
    plan: Option<Plan>,
    /// Empty for an action on a node or an operation.
    current: ClusterStatus,
    session: Session,
}

impl Confirmation {
    /// The steps of a stage, with the nodes of equal steps together.
    fn grouped(stage: &PlanStage) -> Vec<(&PlanStep, Vec<&str>)> {
        let groups = group_by(&stage.steps, |&it| (&it.action, &it.detail)).into_iter();
        let rows = groups.map(|(_, all)| (all[0], all.iter().map(|it| it.node.as_str()).collect()));
        rows.collect()
    }
}

pub async fn plan(
    session: Session,
    Path(action): Path<Action>,
    Query(fields): Query<Fields>,
) -> Shown {
    let current = match fields.cluster.as_str() {
        "" => ClusterStatus::default(),
        name => session.cluster(name).await?.0,
    };
    let planned = match action.call(&fields) {
        _ if !action.is_complete(&fields) => None,
        Ok(call) => Some(describe(&session, call).await),
        Err(problem) => Some(Err(problem.into())),
    };
    let plan = planned.map(|it| {
        it.unwrap_or_else(|PageError(problem)| Plan {
            refusals: vec![problem],
            ..Plan::default()
        })
    });
    let page = Confirmation {
        action,
        fields,
        plan,
        current,
        session,
    };
    Page::new(&action.title(&page.fields), &page)
}

async fn describe(session: &Session, call: Call) -> Result<Plan, PageError> {
    macro_rules! plan {
        ($response:ident, { $($field:ident),* }) => {
            Plan { $($field: $response.$field,)* ..Plan::default() }
        };
    }
    let said = |cluster, lines: &[&str]| Plan {
        cluster,
        summary: lines.iter().map(|it| (*it).to_owned()).collect(),
        ..Plan::default()
    };
    let mut api = session.api();
    Ok(match call {
        Call::Maintenance(request) => {
            let it = answer(api.plan_maintenance(request)).await?;
            Plan {
                nothing_to_do: it.nodes.is_empty(),
                ..plan!(it, { cluster, stages, warnings, refusals })
            }
        }
        Call::Removal(request) => {
            let it = answer(api.plan_removal(request)).await?;
            plan!(it, { cluster, stages, quorum, warnings, refusals })
        }
        Call::EndpointRotation(request) => {
            let it = answer(api.plan_rotation(request)).await?;
            plan!(it, { cluster, revision, stages, warnings, refusals, nothing_to_do })
        }
        Call::Upgrade(request) => {
            let it = answer(api.plan(request)).await?;
            Plan {
                summary: it.changes,
                ..plan!(it, { cluster, revision, stages, quorum, warnings, refusals, nothing_to_do })
            }
        }
        Call::Repair(request) => {
            let it = answer(api.plan_repair(request)).await?;
            Plan {
                nothing_to_do: it.repairs.is_empty(),
                ..plan!(it, { cluster, stages, warnings, refusals })
            }
        }
        Call::Coordinators(mut request) => {
            request.dry_run = true;
            let it = answer(api.change_coordinators(request)).await?;
            Plan {
                nothing_to_do: it.changes.is_empty(),
                summary: it.changes,
                ..plan!(it, { warnings })
            }
        }
        Call::Renewal(request) => said(
            request.cluster,
            &[
                "This renews the certificates. The CAs and SANs do not change.",
                "Nodes are renewed one at a time, and the affected components restart.",
            ],
        ),
        Call::Snapshot(request) => said(
            request.cluster,
            &["This saves a snapshot of etcd on up to two members. The cluster keeps serving."],
        ),
        Call::Cancellation(request) => {
            let shown = answer(api.show_operation(ShowOperationRequest { id: request.id })).await?;
            let operation = shown.operation.unwrap_or_default();
            let lines = [
                "Waits and retries stop, and no further step starts.",
                "Steps that cannot be interrupted finish first. Nothing is undone.",
            ];
            Plan {
                nothing_to_do: operation.finished_unix_ms != 0,
                ..said(operation.cluster, &lines)
            }
        }
    })
}

pub async fn run(
    session: Session,
    Path(action): Path<Action>,
    Form(fields): Form<Fields>,
) -> Result<Response, PageError> {
    if fields.is_destructive() && fields.typed != fields.node {
        return Err(Problem::new(
            Code::InvalidConfirmation,
            "the typed name is not the node's; nothing was changed",
        )
        .into());
    }
    let mut api = session.api();
    let to = |kind: &str, name: &str| Redirect::to(&format!("/{kind}/{name}")).into_response();
    let started = match action.call(&fields)? {
        Call::Maintenance(request) => api.maintain_nodes(request).await?,
        Call::Removal(request) => api.remove_node(request).await?,
        Call::EndpointRotation(request) => api.rotate_endpoint(request).await?,
        Call::Upgrade(plan) => {
            api.apply(ApplyRequest {
                plan: Some(plan),
                expected_revision: fields.revision,
            })
            .await?
        }
        Call::Repair(request) => api.repair(request).await?.map(|it| ApplyResponse {
            operation: it.operation,
            ..Default::default()
        }),
        Call::Coordinators(request) => {
            api.change_coordinators(request).await?;
            return Ok(Redirect::to("/").into_response());
        }
        Call::Renewal(request) => api.renew_cluster_certificates(request).await?,
        Call::Snapshot(request) => {
            let problem = answer(api.create_snapshot(request)).await?.problems.pop();
            return match problem {
                Some(it) => Err(Problem::new(
                    Code::SnapshotIncomplete,
                    "the snapshot was saved, but one of its copies failed",
                )
                .because(it.reason())
                .next(it.next)
                .into()),
                None => Ok(to("clusters", &fields.cluster)),
            };
        }
        Call::Cancellation(request) => {
            api.cancel_operation(request).await?;
            return Ok(to("operations", &fields.operation));
        }
    };
    Ok(match started.into_inner().operation.as_str() {
        "" => Redirect::to("/operations").into_response(),
        id => to("operations", id),
    })
}
