//! Tokens, users, kubeconfigs and revocation.

use super::harness::*;
use quorate_proto::token::JoinToken;
use quorate_setup::context_file::ContextFile;
use serde_json::Value;

#[tokio::test]
async fn token_create_prints_only_the_enroll_command_on_stdout() {
    let cli = Harness::new().await;
    cli.run(0, "token list").await.out_has("No tokens.");
    let output = cli.run(0, "token create --node cp1 --ttl 30m").await;
    let token = output.out.strip_prefix("quorate-agent enroll ").unwrap();
    let token = JoinToken::decode(token.strip_suffix('\n').unwrap()).unwrap();
    output.err_has("on cp1").err_has("quorate node list");
    let stored = &cli.env.daemon.parts.auth.tokens().unwrap()[0];
    let ttl = stored.expires_unix - stored.created_unix;
    assert_eq!((&stored.id, &*stored.node, ttl), (&token.id, "cp1", 1800));
}

#[tokio::test]
async fn a_node_is_revoked_by_its_typed_name() {
    let cli = Harness::new().await;
    cli.env.node("cp1").await;
    cli.run(2, "node revoke cp1").await;
    cli.input(1, "node revoke cp1", "y\n").await;
    assert!(!cli.env.nodes().await[0].revoked);
    cli.input(0, "node revoke cp1", "cp1\n").await;
    assert!(cli.env.nodes().await[0].revoked);
}

#[tokio::test]
async fn a_new_user_has_their_role_until_they_are_revoked() {
    let cli = Harness::new().await;
    let create = "user create bob --role viewer -o @bob.yaml";
    cli.run(0, create).await;
    let context: ContextFile =
        quorate_proto::yaml::from_str(str::from_utf8(&cli.read("bob.yaml")).unwrap()).unwrap();
    assert_eq!(context.user(), "bob");
    cli.run(0, "--context @bob.yaml node list").await;
    let denied = cli.run(1, "--context @bob.yaml token create").await;
    assert_eq!(denied.err_has("error: ").out, "");
    // Nothing is issued if the file exists.
    cli.run(1, create).await;
    let issued = cli.run(0, "certificates issued").await.out;
    assert_eq!(issued.matches("viewer/bob").count(), 1, "{issued}");
    cli.env.node("cp1").await;
    assert_eq!(cli.run(0, "user list -o name").await.out, "bob\nroot\n");
    cli.run(0, "user revoke bob --yes").await;
    assert_eq!(cli.run(0, "user list -o name").await.out, "root\n");
    let output = cli.run(4, "--context @bob.yaml nodes").await;
    output.err_has("cause: the certificate was revoked");
    assert_eq!(
        cli.document(0, "audit --limit 2").await["entries"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
}

#[tokio::test]
async fn writes_a_standalone_kubeconfig() {
    let cli = Harness::formed(kubeadm_file(0, "")).await;
    assert_eq!(cli.run(0, "kubeconfig c --ttl 1h -f @out").await.out, "");
    let config: Value =
        quorate_proto::yaml::from_str(str::from_utf8(&cli.read("out")).unwrap()).unwrap();
    assert_eq!(
        config["clusters"][0]["cluster"]["server"],
        "https://10.0.0.1:6443"
    );
    assert_eq!(config["users"][0]["name"], "root@c");
    assert_eq!(cli.mode("out"), 0o600);
    // Nothing is signed if the file exists.
    cli.run(1, "kubeconfig c -f @out").await;
    assert_eq!(count_orders(&cli.world, "sign-client"), 1);
    cli.run(0, "kubeconfig --user bob -f @out --force").await;
    let printed = cli.run(0, "kubeconfig -f -").await;
    assert!(printed.out.starts_with("apiVersion: v1\n"), "{printed:?}");
    cli.run(0, "audit")
        .await
        .out_has("c: kubeconfig of root for 3600 s")
        .out_has("c: kubeconfig of bob for");
}

#[tokio::test]
async fn etcd_credentials_go_into_a_directory() {
    let cli = Harness::formed(file(1, false)).await;
    cli.run(0, "kubeconfig c -f @etcd").await;
    let [certificate, key, ca, env] = ["client.crt", "client.key", "ca.crt", "etcdctl.env"]
        .map(|name| String::from_utf8(cli.read(&format!("etcd/{name}"))).unwrap());
    assert!(quorate_pki::pair_matches(&certificate, &key));
    assert!(quorate_pki::signed_by(&certificate, &ca).unwrap());
    assert_contains(&env, "export ETCDCTL_ENDPOINTS='https://10.0.0.1:2379'\n");
    cli.run(2, "kubeconfig c -f -").await;
}
