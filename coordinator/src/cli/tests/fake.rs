//! An operator service that answers from samples and remembers what it was asked.

mod diagnosis;
mod nodes;
mod plans;
mod service;

use super::listener::{authority, leaf};
use crate::cli::samples;
use prost::Message;
use quorate_pki::{Authority, Role};
use quorate_proto::v1::*;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;
use tonic::{Code, Response, Status};

pub type Events = Vec<Result<OperationEvent, Status>>;
type Answer<T> = Result<Response<T>, Status>;

pub struct Fake {
    pub ca: Authority,
    pub plan: Mutex<PlanResponse>,
    pub status: Mutex<StatusResponse>,
    pub rotation: Mutex<PlanRotationResponse>,
    pub removal: Mutex<PlanRemovalResponse>,
    pub recovery_refusals: Mutex<Vec<Problem>>,
    /// The last operation, if that was a drill.
    pub drilled: Mutex<Option<OperationInfo>>,
    /// The state in which an operation is that is to be cancelled.
    pub found: Mutex<&'static str>,
    pub endpoint: Mutex<ShowEndpointResponse>,
    pub certificates: Mutex<ShowCertificatesResponse>,
    /// What each successive watch is told; after the last one a watch stays silent.
    pub watches: Mutex<VecDeque<Events>>,
    pub artifacts: Mutex<Vec<ArtifactRef>>,
    /// Refuses every call that changes something.
    pub refuses: Mutex<Option<Problem>>,
    /// Whether another operation is in the way, for each of the next plans and calls; after the last one none is.
    pub busy: Mutex<VecDeque<bool>>,
    /// Names of calls, with what matters of them.
    pub calls: Mutex<Vec<String>>,
    pub planned: Mutex<Option<PlanRequest>>,
    /// Chunks of the next one.
    pub backup: Mutex<Vec<Vec<u8>>>,
    /// So many instead of the samples.
    pub nodes: Mutex<usize>,
    /// What the next watcher of the status is told.
    pub moves: Mutex<Vec<Result<StatusEvent, Status>>>,
}

impl Fake {
    pub fn new() -> Arc<Self> {
        Arc::new(Fake {
            ca: authority("quorate"),
            plan: Mutex::new(samples::plan()),
            status: Mutex::new(samples::status()),
            rotation: Mutex::new(samples::rotation_plan()),
            removal: Mutex::new(samples::removal_plan()),
            recovery_refusals: Mutex::default(),
            drilled: Mutex::default(),
            found: Mutex::new("running"),
            endpoint: Mutex::new(samples::endpoint()),
            certificates: Mutex::new(samples::certificates()),
            watches: Mutex::default(),
            artifacts: Mutex::default(),
            refuses: Mutex::default(),
            busy: Mutex::default(),
            calls: Mutex::default(),
            planned: Mutex::default(),
            backup: Mutex::default(),
            nodes: Mutex::default(),
            moves: Mutex::default(),
        })
    }

    pub fn calls(&self) -> Vec<String> {
        self.calls.lock().unwrap().clone()
    }

    fn called(&self, what: impl Into<String>) {
        self.calls.lock().unwrap().push(what.into());
    }

    fn changing(&self, what: impl Into<String>) -> Result<(), Status> {
        self.called(what);
        if let Some(problem) = self.in_the_way() {
            return Err(refusal(&problem));
        }
        match self.refuses.lock().unwrap().as_ref() {
            None => Ok(()),
            Some(problem) => Err(refusal(problem)),
        }
    }

    fn in_the_way(&self) -> Option<Problem> {
        let busy = self.busy.lock().unwrap().pop_front();
        let problem = || Problem::new("refused-busy", "the endpoint is being moved").at("prod");
        busy.unwrap_or_default().then(problem)
    }

    /// An operation, unless it is refused.
    fn started(&self, what: impl Into<String>) -> Answer<ApplyResponse> {
        self.changing(what)?;
        ok(ApplyResponse {
            operation: "01k9".into(),
            nothing_to_do: false,
        })
    }

    fn sign(&self, csr_pem: &str, name: &str) -> String {
        let leaf = leaf(Role::Viewer, name);
        self.ca
            .sign_request(csr_pem, &leaf, SystemTime::now())
            .unwrap()
            .cert_pem
    }
}

pub fn refusal(problem: &Problem) -> Status {
    Status::with_details(
        Code::FailedPrecondition,
        "see details",
        problem.encode_to_vec().into(),
    )
}

fn ok<T>(answer: T) -> Answer<T> {
    Ok(Response::new(answer))
}
