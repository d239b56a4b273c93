//! Tokens, users, kubeconfigs and revocation.

use super::harness::Harness;
use crate::context_file::ContextFile;
use quorate_proto::v1::Distribution;
use serde_json::Value;

#[tokio::test]
async fn token_create_prints_only_the_enroll_command_on_stdout() {
    let cli = Harness::new().await;
    let output = cli.run(0, "token create --node cp1 --ttl 30m").await;
    assert_eq!(output.out, "quorate-agent enroll q1.c2VjcmV0\n");
    output
        .err_has("on cp1")
        .err_has("in 30m")
        .err_has("quorate nodes");
    cli.assert_calls(&["create-token cp1 1800"]);
}

#[tokio::test]
async fn revoke_needs_the_typed_name() {
    let cli = Harness::new().await;
    cli.run(2, "node revoke cp1").await;
    cli.input(1, "node revoke cp1", "y\n").await;
    cli.assert_calls(&[]);
    cli.input(0, "node revoke cp1", "cp1\n").await;
    cli.run(0, "node revoke cp2 --yes").await;
    cli.run(0, "user revoke bob --yes").await;
    cli.assert_calls(&["revoke-node cp1", "revoke-node cp2", "revoke-user bob"]);
}

#[tokio::test]
async fn writes_a_standalone_kubeconfig() {
    let cli = Harness::new().await;
    assert_eq!(cli.run(0, "kubeconfig prod --ttl 1h -f @out").await.out, "");
    let config: Value = serde_saphyr::from_slice(&cli.read("out")).unwrap();
    let server = &config["clusters"][0]["cluster"]["server"];
    assert_eq!(server, "https://10.0.0.10:6443");
    assert_eq!(config["users"][0]["name"], "root@prod");
    assert_eq!(cli.mode("out"), 0o600);
    // Nothing is signed if the file exists.
    cli.run(1, "kubeconfig prod -f @out").await;
    cli.assert_calls(&["sign prod root 3600"]);
    cli.run(0, "kubeconfig --user bob -f @out --force").await;
    let printed = cli.run(0, "kubeconfig -f -").await;
    assert!(printed.out.starts_with("apiVersion: v1\n"), "{printed:?}");
}

#[tokio::test]
async fn etcd_credentials_go_into_a_directory() {
    let cli = Harness::new().await;
    cli.state().status.clusters[0].set_distribution(Distribution::Etcd);
    cli.run(0, "kubeconfig prod -f @etcd").await;
    let [certificate, key, ca, env] = ["client.crt", "client.key", "ca.crt", "etcdctl.env"]
        .map(|name| String::from_utf8(cli.read(&format!("etcd/{name}"))).unwrap());
    assert!(quorate_pki::pair_matches(&certificate, &key));
    assert!(quorate_pki::signed_by(&certificate, &ca).unwrap());
    assert!(env.contains("export ETCDCTL_ENDPOINTS='https://10.0.0.10:6443'\n"));
    cli.run(2, "kubeconfig prod -f -").await;
}

#[tokio::test]
async fn new_user_can_call_the_coordinator() {
    let cli = Harness::new().await;
    let create = "user create bob --role viewer -o @bob.yaml";
    cli.run(0, create).await;
    let context: ContextFile = serde_saphyr::from_slice(&cli.read("bob.yaml")).unwrap();
    assert_eq!(context.user(), "bob");
    cli.run(0, "--context @bob.yaml nodes -o name").await;
    // Nothing is issued if the file exists.
    cli.run(1, create).await;
    cli.assert_calls(&["create-user bob viewer"]);
}
