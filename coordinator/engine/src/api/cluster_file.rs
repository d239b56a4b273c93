//! Exports a cluster's file, and checks where a token places its machines.

use super::Engine;
use crate::operations::key_holders::KeyHolders;
use crate::shared::Shared;
use quorate_access::auth::{Placement, TokenRecord};
use quorate_proto::v1::{
    Code, CreateTokenRequest, ExportClusterRequest, ExportClusterResponse, Problem,
};
use quorate_spec::file::{self, Role};
use quorate_spec::{export, is_label_value};
use quorate_state::store_error;
use quorate_store::Key;

impl Engine {
    pub async fn export_cluster(
        &self,
        caller: &str,
        request: ExportClusterRequest,
    ) -> Result<ExportClusterResponse, Problem> {
        let store = &self.shared.store;
        let cluster = request.cluster.as_str();
        let record = self.shared.cluster_entry(cluster)?.value;
        let applied = store.read::<String>(&Key::source(cluster));
        let applied = applied.map_err(store_error)?;
        let file = export::file(&record.spec, applied.as_deref());
        if !caller.starts_with("admin/")
            && file::parse(&file).is_ok_and(|it| it.has_inline_secrets())
        {
            return Err(Problem::new(
                Code::DeniedExport,
                "only an admin may export this cluster file",
            )
            .at(cluster)
            .because("it contains a password or the content of a file")
            .next("ask an admin, or move the secrets into files: passwordFile, source"));
        }
        let other_author = match store.read::<String>(&Key::source_author(cluster))? {
            Some(author) if author == caller => String::new(),
            Some(author) => author,
            // An earlier release has stored the text.
            None => "an unknown user".to_owned(),
        };
        Ok(ExportClusterResponse { file, other_author })
    }

    /// Where the machines that enroll with the requested token go.
    pub fn placement(
        &self,
        caller: &str,
        request: &CreateTokenRequest,
    ) -> Result<Option<Placement>, Problem> {
        KeyHolders::load(&self.shared.store)?.check_token(caller, &request.node, None)?;
        if request.cluster.is_empty() && request.roles.is_empty() {
            return Ok(None);
        }
        crate::operations::refusals::ensure_ordinary(&request.cluster)?;
        let record = self.shared.cluster_entry(&request.cluster)?.value;
        let spec = &record.spec;
        let has = |role: &Role| match role {
            Role::ControlPlane | Role::Worker => spec.has_kubernetes(),
            Role::Etcd => spec.member_role() == Role::Etcd || spec.has_external_etcd(),
            Role::LoadBalancer => spec
                .balancers()
                .any(|it| spec.has_balancer_role(&it.config)),
        };
        let known = Vec::from_iter(
            [
                Role::ControlPlane,
                Role::Worker,
                Role::Etcd,
                Role::LoadBalancer,
            ]
            .into_iter()
            .filter(has),
        );
        let roles = request
            .roles
            .iter()
            .map(|name| known.iter().find(|it| it.as_str() == name).copied());
        let roles: Option<Vec<_>> = roles.collect();
        let Some(roles) = roles.filter(|it| !it.is_empty()) else {
            let known = Role::list(&known);
            return Err(Problem::new(
                Code::InvalidRole,
                format!("the roles of this cluster are {known}"),
            )
            .at(record.name)
            .next("choose among them with --role"));
        };
        if !is_label_value(&request.zone) {
            return Err(Problem::new(
                Code::InvalidZone,
                "a zone must be a valid label value, such as rack-1",
            ));
        }
        let placement = Placement {
            cluster: record.name,
            cluster_id: record.id,
            roles,
            zone: request.zone.clone(),
        };
        check_name(&self.shared, &placement, &request.node)?;
        Ok(Some(placement))
    }

    /// Fails if a machine that enrolls under this name would get more than its token's placement, or than the token's creator may give.
    pub fn check_enrollment(
        &self,
        token: &TokenRecord,
        name: &str,
        machine_id: &str,
    ) -> Result<(), Problem> {
        let shared = &self.shared;
        let joins = token.placement.is_some() || shared.cluster_of(name).is_some();
        let holders = KeyHolders::load(&shared.store)?;
        holders.check_token(&token.created_by, name, joins.then_some(machine_id))?;
        let cluster = shared.cluster_of(name);
        if let Some(cluster) = cluster.filter(|_| token.placement.is_none()) {
            holders.check_awaited(&shared.cluster_entry(&cluster)?.value, name, machine_id)?;
        }
        token
            .placement
            .iter()
            .try_for_each(|placement| check_name(shared, placement, name))
    }
}

fn check_name(shared: &Shared, placement: &Placement, name: &str) -> Result<(), Problem> {
    let Some(record) = shared.record_of(name)? else {
        return Ok(());
    };
    let cause = match placement.exceeded_by(&record.spec, name) {
        Some(problem) => format!("{}: {}", problem.what, problem.cause),
        None if placement.cluster_id == record.id => return Ok(()),
        None => format!(
            "the token is for an earlier cluster with the name {}",
            record.name
        ),
    };
    Err(Problem::new(
        Code::DeniedTokenScope,
        "this token does not cover the node with this name",
    )
    .at(name)
    .because(cause)
    .next(format!(
        "choose another name, or use a token for this node: quorate token create --node {name}"
    )))
}
