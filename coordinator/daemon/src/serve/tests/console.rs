//! Tests of the console's guards, over HTTPS.

use crate::testing::*;
use quorate_pki::TlsMaterial;
use quorate_proto::v1::*;
use quorate_spec::charts::testing::chart;
use quorate_state::ClusterRecord;
use quorate_store::{Key, Transaction};
use reqwest::{Client, Method, RequestBuilder};
use tonic::Status;

const FILE: &str =
    "{name: a, distribution: etcd, nodes: [{name: n1, address: 10.0.0.1, roles: [etcd]}]}";
const PAGES: [&str; 9] = [
    "/",
    "/nodes",
    "/nodes/n1",
    "/operations",
    "/audit",
    "/clusters/a",
    "/clusters/a/volumes",
    "/clusters/a/add-node",
    "/actions/snapshot?cluster=a",
];
const WRITES: [&str; 22] = [
    "/application/backups",
    "/application/data-directory",
    "/application/stop",
    "/application/interrupt",
    "/application/licence",
    "/application/update",
    "/application/discard",
    "/application/review",
    "/actions/drain",
    "/actions/uncordon",
    "/actions/reboot",
    "/actions/remove",
    "/actions/replace",
    "/actions/rotate",
    "/actions/renew",
    "/actions/upgrade",
    "/actions/snapshot",
    "/actions/cancel",
    "/clusters/a/add-node",
    "/clusters/a/kubeconfig",
    "/clusters/a/restore",
    "/support-bundle",
];
const FORM: &str = "cluster=a&node=n1&to=10.0.0.9&version=3.5.1&operation=x&roles=etcd&zone=&count=1&directory=/data";

#[derive(Clone)]
pub struct Tab {
    client: Client,
    origin: String,
    link: String,
    cookie: String,
    csrf: String,
}

impl Tab {
    /// With a link that has not been used.
    async fn new(env: &TestEnv, user: &TlsMaterial) -> Self {
        let opened = open(env, user).await.unwrap();
        let (origin, link) = opened.link.split_once("/sign-in#").unwrap();
        let tls = quorate_pki::plain_https_client_config(&user.ca_bundle_pem, None).unwrap();
        let client = Client::builder()
            .no_proxy()
            .use_preconfigured_tls(tls)
            .redirect(reqwest::redirect::Policy::none());
        Tab {
            client: client.build().unwrap(),
            origin: origin.to_owned(),
            link: format!("token={link}"),
            cookie: String::new(),
            csrf: String::new(),
        }
    }

    pub async fn signed_in(env: &TestEnv, user: &TlsMaterial) -> Self {
        let mut tab = Tab::new(env, user).await;
        let response = tab.post("/sign-in", &tab.link).send().await.unwrap();
        let cookie = response.headers()["set-cookie"].to_str().unwrap();
        assert!(cookie.contains("; Secure; HttpOnly; SameSite="), "{cookie}");
        tab.cookie = cookie.split(';').next().unwrap().to_owned();
        let page = tab.get("/").await.1;
        tab.csrf = page.split(r#"name="csrf" value=""#).nth(1).unwrap()[..64].to_owned();
        tab
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let url = format!("{}{path}", self.origin);
        self.client
            .request(method, url)
            .header("cookie", &self.cookie)
    }

    pub async fn get(&self, path: &str) -> (u16, String) {
        let response = self.request(Method::GET, path).send().await.unwrap();
        let policy = &response.headers()["content-security-policy"];
        assert!(policy.as_bytes().starts_with(b"default-src 'none'"));
        (response.status().as_u16(), response.text().await.unwrap())
    }

    fn post(&self, path: &str, form: &str) -> RequestBuilder {
        self.request(Method::POST, path)
            .header("x-csrf", &self.csrf)
            .header("content-type", "application/x-www-form-urlencoded")
            .body(format!("{form}&csrf={}", self.csrf))
    }

    async fn submit(&self, path: &str, form: &str) -> u16 {
        status(self.post(path, form)).await
    }
}

async fn open(env: &TestEnv, user: &TlsMaterial) -> Result<OpenConsoleResponse, Status> {
    let mut client = env.operator(user).await;
    let opened = client.open_console(OpenConsoleRequest {}).await?;
    Ok(opened.into_inner())
}

async fn status(request: RequestBuilder) -> u16 {
    request.send().await.unwrap().status().as_u16()
}

async fn with_cluster() -> TestEnv {
    let env = TestEnv::new().await;
    env.node("n1").await;
    env
}

#[tokio::test]
async fn a_link_works_once_and_nothing_is_shown_without_a_session() {
    let env = with_cluster().await;
    let stranger = Tab::new(&env, &env.admin).await;
    for path in PAGES.iter().chain(&["/no-such-page"]) {
        assert_eq!(stranger.get(path).await.0, 401, "{path}");
    }
    for path in WRITES {
        assert_eq!(stranger.submit(path, FORM).await, 401, "{path}");
    }
    let tab = Tab::signed_in(&env, &env.admin).await;
    assert_eq!(stranger.submit("/sign-in", &tab.link).await, 401);
    assert_eq!(env.audit().await[0].what, "console-sign-in");
    assert_eq!(tab.submit("/sign-out", "").await, 303);
    assert_eq!(tab.get("/").await.0, 401);
}

#[tokio::test]
async fn the_script_gets_its_session_in_a_header_and_loses_its_cookie() {
    const SESSION: &str = "x-quorate-session";
    let env = TestEnv::new().await;
    let old = Tab::signed_in(&env, &env.admin).await;
    let mut tab = Tab::new(&env, &env.admin).await;
    tab.cookie.clone_from(&old.cookie);
    let request = tab.post("/sign-in", &tab.link).header(SESSION, "none");
    let response = request.send().await.unwrap();
    let header = |name| response.headers()[name].to_str().unwrap();
    assert_eq!((response.status().as_u16(), header("location")), (204, "/"));
    assert!(header("set-cookie").starts_with("__Host-quorate=; Path=/; Max-Age=0;"));
    let (code, placeholder) = old.get("/").await;
    assert!(code == 401 && placeholder.contains("data-loading"));

    let token = header(SESSION);
    tab.cookie.clear();
    let get = |tab: &Tab| tab.request(Method::GET, "/").header(SESSION, token);
    let sign_out = |tab: &Tab| tab.post("/sign-out", "").header(SESSION, token);
    let page = get(&tab).send().await.unwrap().text().await.unwrap();
    assert_eq!(status(sign_out(&tab)).await, 403);
    tab.csrf = page.split(r#"name="csrf" value=""#).nth(1).unwrap()[..64].to_owned();
    let signed_out = sign_out(&tab).send().await.unwrap();
    assert_eq!(signed_out.headers()[SESSION], "none");
    let refused = get(&tab).send().await.unwrap();
    assert_eq!(refused.status(), 401);
    assert!(!refused.text().await.unwrap().contains("data-loading"));
}

#[tokio::test]
async fn a_session_has_its_users_role_and_ends_with_its_revocation() {
    let env = with_cluster().await;
    let vera = env.user("vera", "viewer").await;
    let off = open(&env, &vera).await.unwrap_err();
    assert_eq!(problem(&off).code, "denied-console");
    Tab::new(&env, &env.admin).await;
    let tab = Tab::signed_in(&env, &vera).await;
    let unused = Tab::new(&env, &vera).await;
    for path in WRITES {
        assert_eq!(tab.submit(path, FORM).await, 403, "{path}");
    }
    for (path, expected) in [("/nodes", 200), ("/audit", 403), ("/nodes/n1/logs", 403)] {
        assert_eq!(tab.get(path).await.0, expected, "{path}");
    }
    env.revoke_user("vera").await;
    assert_eq!(tab.get("/nodes").await.0, 401);
    assert_eq!(unused.submit("/sign-in", &unused.link).await, 401);
}

#[tokio::test]
async fn a_write_needs_its_sessions_token_and_is_audited() {
    let env = with_cluster().await;
    let tab = Tab::signed_in(&env, &env.user("otto", "operator").await).await;
    let forged = Tab {
        csrf: Tab::signed_in(&env, &env.admin).await.csrf,
        ..tab.clone()
    };
    assert_eq!(forged.submit("/support-bundle", "").await, 403);
    let request = tab.post("/support-bundle", "");
    let from_another_origin = request.header("sec-fetch-site", "same-site");
    assert_eq!(status(from_another_origin).await, 403);
    assert_eq!(env.audit().await[0].what, "console-sign-in");
    assert_eq!(tab.submit("/support-bundle", "").await, 200);
    let entry = env.audit().await.remove(0);
    assert_eq!(
        (&*entry.who, &*entry.what),
        ("operator/otto", "support-bundle")
    );
}

#[tokio::test]
async fn only_an_admin_restores_and_no_answer_repeats_the_key() {
    const PATH: &str = "/clusters/a/restore";
    let env = TestEnv::new().await;
    let session = env.node("n1").await.session().await;
    let host = HostFacts {
        addresses: vec!["10.0.0.1".to_owned()],
        ..Default::default()
    };
    env.report(&session, host).await;
    env.apply(FILE).await;
    let admin = Tab::signed_in(&env, &env.admin).await;
    let operator = Tab::signed_in(&env, &env.user("otto", "operator").await).await;
    for page in ["?point=1", "/progress"] {
        let path = format!("{PATH}{page}");
        assert_eq!(operator.get(&path).await.0, 403, "{path}");
        assert_eq!(admin.get(&path).await.0, 404, "{path}");
    }
    for (tab, typed, expected) in [
        (&operator, "a", 403),
        (&admin, "b", 400),
        (&admin, "a", 404),
    ] {
        let form = format!("point=1&claim=a%2Fdb&typed={typed}&key=AGE-SECRET-KEY-1X");
        let response = tab.post(PATH, &form).send().await.unwrap();
        assert_eq!(response.status().as_u16(), expected, "{typed}");
        assert!(!response.text().await.unwrap().contains("KEY-1X"));
    }
    assert!(env.audited("restore-volumes").await.is_empty());
}

#[tokio::test]
async fn text_from_machines_and_addresses_stays_text() {
    const MARKUP: &str = r#""><script>alert(1)</script>"#;
    let env = TestEnv::new().await;
    let session = env.node("n1").await.session().await;
    let host = HostFacts {
        os: MARKUP.to_owned(),
        addresses: vec!["10.0.0.1".to_owned()],
        ..Default::default()
    };
    env.report(&session, host).await;
    env.apply(FILE).await;
    let tab = Tab::signed_in(&env, &env.admin).await;
    for path in PAGES {
        assert_eq!(tab.get(path).await.0, 200, "{path}");
    }
    for path in [
        "/nodes/n1?",
        "/nodes?name=",
        "/audit?text=",
        "/actions/drain?node=",
        "/actions/remove?node=n1&lose_volumes=",
        "/actions/upgrade?cluster=a&version=",
        "/actions/rotate?cluster=a&to=",
    ] {
        let page = tab.get(&format!("{path}{MARKUP}")).await.1;
        assert!(
            page.contains("alert(1)") && !page.contains("<script>"),
            "{path}: {page}"
        );
    }
}

async fn with_formed_cluster() -> (TestEnv, Tab) {
    let env = with_cluster().await;
    let mut record = ClusterRecord::new("id".into(), quorate_spec::resolve::valid(FILE));
    record.bootstrap_node = Some("n1".into());
    env.store().put(Key::cluster("a"), &record).await.unwrap();
    let tab = Tab::signed_in(&env, &env.admin).await;
    (env, tab)
}

#[tokio::test]
async fn a_mistake_under_add_node_is_shown_beside_its_field() {
    let (env, tab) = with_formed_cluster().await;
    for (zone, count, errors) in [
        ("a zone", "2", [true, false]),
        ("rack-1", "99999999999", [false, true]),
        ("rack-1", "251", [false, true]),
        ("-", "two", [true, true]),
    ] {
        let form = format!("roles=etcd&zone={zone}&count={count}");
        let response = tab
            .post("/clusters/a/add-node", &form)
            .send()
            .await
            .unwrap();
        assert_eq!(response.status(), 400);
        let page = response.text().await.unwrap();
        assert_eq!(
            ["zone-error", "count-error"].map(|id| page.contains(id)),
            errors,
            "{page}"
        );
        for value in [zone, count] {
            assert!(page.contains(&format!(r#"value="{value}""#)), "{page}");
        }
    }
    assert_eq!(
        env.audited("create-token").await.len(),
        1,
        "only that of n1"
    );
}

#[tokio::test]
async fn a_form_that_cannot_be_read_gets_a_page() {
    let (_env, tab) = with_formed_cluster().await;
    for path in WRITES {
        let response = tab
            .post(path, "revision=x&copied_elsewhere=x")
            .send()
            .await
            .unwrap();
        let (status, page) = (response.status(), response.text().await.unwrap());
        let is_explained = !status.is_client_error() || page.contains("<main");
        assert!(status != 422 && is_explained, "{path}: {status} {page}");
    }
    let (status, page) = tab.get("/nodes/n1?previous=x").await;
    assert!(
        status == 400 && page.contains("has a wrong value"),
        "{page}"
    );
}

#[tokio::test]
async fn the_audit_log_is_searched_in_the_words_that_it_shows() {
    let (env, tab) = with_formed_cluster().await;
    // Release 0.5.0 has stored this entry.
    let old = Transaction::new().audit("admin/root", "sign-user", "a: root for 86400 s");
    env.store().commit(old).await.unwrap();
    for (text, is_found) in [
        ("kubeconfig", true),
        ("sign-user", true),
        ("root+Kubeconfig", true),
        ("drain", false),
    ] {
        let page = tab.get(&format!("/audit?text={text}")).await.1;
        assert_eq!(page.contains(">Kubeconfig</b>"), is_found, "{text}");
    }
}

#[tokio::test]
async fn giving_up_a_volume_needs_the_typed_name_of_its_node() {
    let env = with_cluster().await;
    let tab = Tab::signed_in(&env, &env.admin).await;
    let page = tab
        .get("/actions/remove?node=n1&lose_volumes=a/b,c/d")
        .await
        .1;
    assert!(
        page.contains("--lose-volume a/b --lose-volume c/d"),
        "{page}"
    );
    let refused = tab
        .post("/actions/remove", "node=n1&lose_volumes=a/b")
        .send();
    let page = refused.await.unwrap().text().await.unwrap();
    assert!(page.contains("the typed name is not"), "{page}");
}

#[tokio::test]
async fn the_console_stays_on_across_a_restart_until_it_is_turned_off() {
    let env = TestEnv::new().await;
    assert!(open(&env, &env.admin).await.unwrap().turned_on);
    let stays = Tab::signed_in(&env, &env.admin).await;
    let leaves = Tab::signed_in(&env, &env.admin).await;
    assert_eq!(leaves.submit("/sign-out", "").await, 303);
    let env = env.restart().await;
    assert!(!open(&env, &env.admin).await.unwrap().turned_on);
    let mut tab = Tab::new(&env, &env.admin).await;
    for (cookie, expected) in [(leaves.cookie, 401), (stays.cookie, 200)] {
        tab.cookie = cookie;
        assert_eq!(tab.get("/").await.0, expected);
    }
    let mut admin = env.as_admin().await;
    admin.close_console(CloseConsoleRequest {}).await.unwrap();
    until(|| async { tab.client.get(&tab.origin).send().await.is_err() }).await;
    let again = Tab {
        cookie: tab.cookie,
        ..Tab::new(&env, &env.admin).await
    };
    assert_eq!(again.get("/").await.0, 401);
}

#[tokio::test]
async fn an_application_is_uploaded_and_configured_without_showing_a_secret_or_markup() {
    use quorate_installer::testing;
    const SETTINGS: &str = "/application/settings";
    const SCHEMA: &[u8] = br#"{"properties": {"pin": {"title": "<script>", "writeOnly": true}, "name": {}, "size": {"type": "integer", "minimum": 1}}}"#;
    let mut release = ApplicationRelease {
        name: "a".into(),
        title: "<script>".into(),
        icon: "/support-bundle".into(),
        version: "1.0.0".into(),
        cluster_file: "{name: a, distribution: kubeadm, version: v1.33.4, nodes: []}".into(),
        charts: vec![ApplicationChart {
            name: "web".into(),
            chart: Some(chart(&[("values.schema.json", SCHEMA)], "size: 1")),
            ..Default::default()
        }],
        ..Default::default()
    };
    // Larger than a form and than a gRPC message.
    let file = testing::file(1, release.clone(), &[&vec![b'#'; 5 << 20]]);
    let env = TestEnv::new().await;
    let tab = Tab::signed_in(&env, &env.admin).await;
    let upload =
        |tab: &Tab, bytes: &[u8]| status(tab.post("/application/update", "").body(bytes.to_vec()));
    let forged = Tab {
        csrf: String::new(),
        ..tab.clone()
    };
    assert_eq!(upload(&forged, b"").await, 403);
    assert_eq!(upload(&tab, &file[..file.len() - 1]).await, 400);
    assert_eq!(tab.get("/application").await.0, 404);
    assert_eq!(upload(&tab, &file).await, 303);
    assert_eq!(tab.get("/").await.0, 303);

    let refused = tab.post(SETTINGS, "web.pin=hunter2&web.size=0");
    let page = refused.send().await.unwrap().text().await.unwrap();
    assert!(
        page.contains("Size must be at least 1.") && !page.contains("hunter2"),
        "{page}"
    );
    for form in ["web.pin=hunter2", "web.pin=&web.name=%22><script>"] {
        assert_eq!(tab.submit(SETTINGS, form).await, 303);
    }
    assert!(tab.get(SETTINGS).await.1.contains("A value is saved"));
    for path in [
        "licence", "settings", "review", "update", "machines", "backups",
    ] {
        let (code, page) = tab.get(&format!("/application/{path}")).await;
        let leaks = ["hunter2", "<script>", "/support-bundle"]
            .iter()
            .any(|text| page.contains(text));
        assert!(code == 200 && !leaks, "{page}");
    }

    let form = "location=s3://b&access_key_id=a&secret_access_key=hunter2";
    let refused = tab.post("/application/backups/key", form).send().await;
    let page = refused.unwrap().text().await.unwrap();
    let leaks = page.contains("hunter2") || page.contains("AGE-SECRET-KEY");
    assert!(page.contains("not installed") && !leaks, "{page}");

    let stricter: &[u8] =
        br#"{"additionalProperties": false, "properties": {"name": {}, "size": {}}}"#;
    release.charts[0].chart = Some(chart(&[("values.schema.json", stricter)], "size: 1"));
    release.version = "2.0.0".into();
    assert_eq!(upload(&tab, &testing::file(1, release, &[])).await, 303);
    let refused = tab.post(SETTINGS, "").send().await.unwrap();
    assert!(refused.text().await.unwrap().contains("clear:web.pin"));
    assert_eq!(tab.submit(SETTINGS, "clear:web.pin=on").await, 303);
}
