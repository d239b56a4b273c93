//! `quorate node remove`, `quorate node replace` and `quorate member remove`.

use super::harness::*;
use quorate_model::etcd::Member;

#[tokio::test]
async fn shows_the_quorum_confirms_and_watches() {
    let cli = Harness::formed(file(3, true)).await;
    for (line, input, code) in [
        ("node remove n3", "", 2),
        ("node remove n3", "n\n", 1),
        ("node replace n3", "\n", 1),
    ] {
        cli.input(code, line, input).await;
    }
    cli.assert_refused(1, "node remove n9", "not-found-node")
        .await;
    let json = cli
        .document(0, "node replace n3 n4 --address 10.0.0.4 --dry-run")
        .await;
    assert_eq!(json["successor"], "n4");
    cli.run(0, "node remove n3 --dry-run -o name")
        .await
        .out_has("lb\nn3\n");
    cli.assert_nothing_started().await;
    let output = cli.input(0, "node remove n3", "y\n").await;
    assert_eq!(output.out, "");
    output
        .err_has("Plan to remove n3 in c (revision ")
        .err_has("n3 is removed  2       2       0 failures")
        .err_has("‼ ")
        .err_has("Remove n3? [y/N]")
        .err_has("✓ c: node-remove completed")
        .err_has("remove n3 from the cluster file");
    assert_eq!(voters(&cli.world), ["n1", "n2"]);
}

#[tokio::test]
async fn quorum_loss_has_its_own_exit_code_and_dead_needs_the_typed_name() {
    let cli = Harness::formed(file(3, true)).await;
    power_off(&cli.world, &["n3"]).await;
    for line in ["node remove n2", "node replace n2"] {
        cli.assert_refused(7, line, "refused-quorum-loss").await;
    }
    let line = "node replace n3 n4 --address 10.0.0.4 --dead";
    cli.input(1, line, "y\n").await;
    cli.assert_nothing_started().await;
    cli.input(0, line, "n3\n")
        .await
        .err_has("replace n3 with n4 in the cluster file");
    assert_eq!(voters(&cli.world), ["n1", "n2", "n4"]);
}

#[tokio::test]
async fn removes_an_orphaned_member_by_id() {
    let cli = Harness::formed(file(3, false)).await;
    cli.world.state().clusters[0].members.push(Member {
        id: 0x8e9e_05c5_2164_694d,
        name: "ghost".to_owned(),
        peer_url: "https://10.0.0.77:2380".to_owned(),
        ..Member::default()
    });
    sleep_secs(30).await;
    let line = "member remove 8e9e05c52164694d --cluster c";
    let output = cli.input(1, line, "n\n").await;
    output.err_has("Remove the etcd member 8e9e05c52164694d from c?");
    assert!(!output.err.contains("certificate"), "{}", output.err);
    cli.assert_nothing_started().await;
    cli.input(0, line, "y\n").await;
    assert_eq!(voters(&cli.world), THREE);
}
