//! Lists the certificates of every node for `quorate certificates`.

use super::Engine;
use crate::agents::AgentState;
use crate::observe::certificates::{AGENT, classify};
use crate::pagination;
use crate::shared::Shared;
use quorate_access::auth::{AGENT_VALIDITY, NodeRecord};
use quorate_proto::v1::{
    CertificateInfo, CertificateState, NodeCertificate, Problem, ShowCertificatesRequest,
    ShowCertificatesResponse,
};
use quorate_state::{COORDINATOR, ClusterRecord};
use quorate_store::Key;

impl Engine {
    pub async fn show_certificates(
        &self,
        _caller: &str,
        request: ShowCertificatesRequest,
    ) -> Result<ShowCertificatesResponse, Problem> {
        let records = self.shared.clusters_named(&request.cluster)?;
        let after = pagination::parse_token(&request.page_token);
        let size = pagination::size(request.page_size, pagination::CERTIFICATES);
        let now = self.shared.now().unix();
        let mut certificates = Vec::new();
        let mut last = String::new();
        for record in &records {
            let mut names = Vec::from_iter(record.spec.nodes.iter().map(|it| &*it.config.name));
            names.sort_unstable();
            names.retain(|name| {
                (&*record.name, *name) > after && pagination::matches_pattern(&request.node, name)
            });
            for name in names {
                if certificates.len() >= size {
                    return Ok(ShowCertificatesResponse {
                        certificates,
                        next_page_token: last,
                    });
                }
                let Some(agent) = self.shared.agents.get(name) else {
                    continue;
                };
                let found = node_certificates(&self.shared, record, &agent, now).into_iter();
                certificates.extend(found.filter(|it| in_state(&request.state, it)));
                last = pagination::token(&record.name, name);
            }
        }
        Ok(ShowCertificatesResponse {
            certificates,
            next_page_token: String::new(),
        })
    }
}

/// Whether the certificate matches the `--state` filter.
pub fn in_state(filter: &str, certificate: &NodeCertificate) -> bool {
    match filter {
        "" => true,
        "not-ok" => certificate.state() != Some(CertificateState::Ok),
        state => certificate.state == state,
    }
}

fn node_certificates(
    shared: &Shared,
    record: &ClusterRecord,
    agent: &AgentState,
    now: i64,
) -> Vec<NodeCertificate> {
    let reported = agent.report.iter().flat_map(|report| &report.certificates);
    let mut found = Vec::from_iter(reported.cloned());
    if found.is_empty() {
        found.extend(issued_to_agent(shared, agent));
    }
    let classified = |it| classify(&record.name, &agent.name, it, now);
    found.into_iter().map(classified).collect()
}

/// The agent's certificate as the coordinator issued it, for a node that reports no certificates.
fn issued_to_agent(shared: &Shared, agent: &AgentState) -> Option<CertificateInfo> {
    let node: Option<NodeRecord> = shared.store.read(&Key::node(&agent.node_id)).ok().flatten();
    let expires = node?.certificate_expires_unix;
    Some(CertificateInfo {
        location: "as issued by the coordinator".into(),
        kind: AGENT.into(),
        subject: agent.name.clone(),
        issued_unix: expires - i64::try_from(AGENT_VALIDITY.as_secs()).unwrap_or_default(),
        not_after_unix: expires,
        ..CertificateInfo::default()
    })
}

/// Classifies one of the coordinator's own certificates.
pub fn coordinator_certificate(certificate: CertificateInfo, now: i64) -> NodeCertificate {
    classify("", COORDINATOR, certificate, now)
}
