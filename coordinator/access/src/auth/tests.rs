mod enrollment;
mod housekeeping;
mod users;

use super::*;
use quorate_pki::{KeyRequest, inspect_pem};
use quorate_proto::token::JoinToken;
use quorate_proto::v1::{CreateUserRequest, CreateUserResponse, EnrollRequest};
use std::net::{IpAddr, Ipv4Addr};

const PEER: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

pub(crate) struct TestEnv {
    folder: tempfile::TempDir,
    key: KeyRequest,
    pub auth: Arc<Auth>,
    pub store: Arc<Store>,
}

pub(crate) fn setup() -> TestEnv {
    let folder = tempfile::tempdir().unwrap();
    Files::new(folder.path()).create_ca(clock::now()).unwrap();
    let store = Arc::new(Store::in_memory());
    TestEnv {
        auth: Arc::new(open(folder.path(), &store)),
        key: KeyRequest::generate().unwrap(),
        folder,
        store,
    }
}

fn open(state: &Path, store: &Arc<Store>) -> Auth {
    let names = server_names(&["localhost".to_owned()], "host").unwrap();
    Auth::open(state, names, Arc::clone(store)).unwrap()
}

/// A requester whose certificate has not expired.
const VALID: Requester = Requester {
    address: PEER,
    expires_unix: i64::MAX,
    node_is_connected: true,
};

fn only_for(node: &str) -> TokenScope {
    TokenScope {
        node: node.to_owned(),
        ..TokenScope::default()
    }
}

fn serial(pem: &str) -> String {
    inspect_pem(pem).unwrap().remove(0).serial
}

impl TestEnv {
    async fn create(&self, scope: TokenScope, ttl: Option<Duration>) -> Result<JoinToken, Problem> {
        let at = [quorate_proto::token::Address {
            enroll: "c:7444".to_owned(),
            session: "c:7443".to_owned(),
        }];
        let made = self.auth.create_token("admin/root", scope, ttl, &at).await;
        JoinToken::decode(&made?.text)
    }

    async fn token(&self, node: &str) -> JoinToken {
        self.create(only_for(node), None).await.unwrap()
    }

    async fn enroll(&self, request: &EnrollRequest) -> Result<Enrolled, String> {
        self.auth
            .enroll(PEER, request, false, &|_, _| Ok(()))
            .await
            .map_err(|problem| problem.code)
    }

    /// Enrolls a node with a new token that is valid for any name.
    async fn node(&self, name: &str, machine: &str) -> Result<Enrolled, String> {
        let request = request(&self.token("").await, name, machine, &self.key);
        self.enroll(&request).await
    }

    async fn renew(&self, id: &str) -> Result<quorate_proto::v1::RenewResponse, Problem> {
        self.auth.renew(id, &self.key.csr_pem, VALID).await
    }

    async fn user(&self, name: &str, role: &str) -> Result<CreateUserResponse, Problem> {
        let request = user(name, role);
        self.auth.create_user("admin/root", &request).await
    }

    fn audit(&self, what: &str) -> usize {
        let all = self.store.audit(usize::MAX).unwrap();
        all.iter().filter(|(_, line)| line.what == what).count()
    }
}

fn request(token: &JoinToken, node: &str, machine: &str, key: &KeyRequest) -> EnrollRequest {
    EnrollRequest {
        token_id: token.id.clone(),
        token_secret: token.secret.to_string(),
        csr_pem: key.csr_pem.clone(),
        node_name: node.to_owned(),
        machine_id: machine.to_owned(),
        ..EnrollRequest::default()
    }
}

fn user(name: &str, role: &str) -> CreateUserRequest {
    CreateUserRequest {
        name: name.to_owned(),
        role: role.to_owned(),
        csr_pem: KeyRequest::generate().unwrap().csr_pem,
        validity_seconds: 0,
    }
}

#[tokio::test]
async fn a_machine_brings_its_provider_id_and_a_zone_that_its_token_leaves_open() {
    for (of_token, expected) in [("", "own"), ("given", "given")] {
        let env = setup();
        let scope = TokenScope {
            placement: Some(Placement {
                cluster: "c".into(),
                cluster_id: "1".into(),
                roles: Vec::new(),
                zone: of_token.into(),
            }),
            ..TokenScope::default()
        };
        let token = env.create(scope, None).await.unwrap();
        let mut asked = request(&token, "w1", "m1", &env.key);
        for (zone, id, refusal) in [
            ("zones/own", "", Some("invalid-zone")),
            ("own", "a --v=9", Some("invalid-provider-id")),
            ("own", "gce://p/own/w1", None),
        ] {
            (asked.zone, asked.provider_id) = (zone.into(), id.into());
            assert_eq!(env.enroll(&asked).await.err().as_deref(), refusal);
        }
        let join: JoinRecord = env.store.read(&Key::join("w1")).unwrap().unwrap();
        assert_eq!(join.placement.zone, expected);
        assert_eq!(join.provider_id, asked.provider_id);
    }
}
