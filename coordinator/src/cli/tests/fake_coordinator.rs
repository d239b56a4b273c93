//! An operator API that responds from fixtures and records the calls that it receives.

mod responses;
mod service;
pub mod tls;

use crate::cli::fixtures;
use prost::Message;
use quorate_pki::{Ca, Role};
use quorate_proto::v1::*;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;
use tonic::{Code, Status};

pub struct Fake {
    pub ca: Ca,
    pub state: Mutex<State>,
}

#[derive(Default)]
pub struct State {
    pub plan: PlanResponse,
    pub status: StatusResponse,
    pub rotation: PlanRotationResponse,
    pub endpoint: ShowEndpointResponse,
    pub certificates: ShowCertificatesResponse,
    pub operations: ListOperationsResponse,
    pub artifacts: Vec<ArtifactRef>,
    /// The refusals in every plan.
    pub refusals: Vec<Problem>,
    /// The error of every call that changes something.
    pub error: Option<Problem>,
    /// Whether the cluster is busy, for each of the next plans and changes. After the last entry it is idle.
    pub busy: VecDeque<bool>,
    /// The state of the operation that is cancelled.
    pub state_at_cancel: &'static str,
    /// The events of each successive watch. After the last entry, a watch stays silent.
    pub watches: VecDeque<Vec<Result<OperationEvent, Status>>>,
    /// The events of the next status watch.
    pub status_events: Vec<Result<StatusEvent, Status>>,
    /// The chunks of the next backup or snapshot.
    pub download: Vec<Vec<u8>>,
    /// The number of generated nodes. With 0, the fixture is returned as by a coordinator that does not page.
    pub node_count: usize,
    pub calls: Vec<String>,
    pub planned: Option<PlanRequest>,
    pub exported: Option<quorate_proto::v1::ExportClusterResponse>,
}

impl Fake {
    pub fn new() -> Arc<Self> {
        let state = State {
            plan: fixtures::plan(),
            status: fixtures::status(),
            rotation: fixtures::rotation_plan(),
            endpoint: fixtures::endpoint(),
            certificates: fixtures::certificates(),
            operations: fixtures::operations(),
            state_at_cancel: "running",
            ..State::default()
        };
        let (ca, state) = (tls::new_ca("quorate"), Mutex::new(state));
        Arc::new(Fake { ca, state })
    }

    fn sign(&self, csr_pem: &str, name: &str) -> String {
        let leaf = tls::leaf(Role::Viewer, name);
        let issued = self.ca.sign_request(csr_pem, &leaf, SystemTime::now());
        issued.unwrap().cert_pem
    }
}

impl State {
    /// Records a call that changes something, and fails it if the test says so.
    fn change(&mut self, call: String) -> Result<(), Status> {
        self.calls.push(call);
        match self.next_busy().or(self.error.clone()) {
            Some(problem) => Err(error(Code::FailedPrecondition, &problem)),
            None => Ok(()),
        }
    }

    fn start(&mut self, call: String) -> Result<ApplyResponse, Status> {
        self.change(call)?;
        Ok(ApplyResponse {
            operation: "01k9".into(),
            nothing_to_do: false,
        })
    }

    fn next_busy(&mut self) -> Option<Problem> {
        let problem = || Problem::new("refused-busy", "the endpoint is rotating").at("prod");
        self.busy.pop_front().unwrap_or_default().then(problem)
    }

    fn plan_refusals(&mut self) -> Vec<Problem> {
        let busy = self.next_busy();
        self.refusals.iter().cloned().chain(busy).collect()
    }
}

fn error(code: Code, problem: &Problem) -> Status {
    Status::with_details(code, "see details", problem.encode_to_vec().into())
}
