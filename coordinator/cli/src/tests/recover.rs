//! `quorate snapshot` and `quorate cluster recover`.

use super::harness::*;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{FileChunk, SnapshotInfo};
use sha2::{Digest, Sha256};

/// A cluster whose members n2 and n3 have the snapshot S1, with the content "saved".
async fn with_snapshot() -> Harness {
    let cli = Harness::formed(file(3, false)).await;
    let info = SnapshotInfo {
        id: "S1".into(),
        taken_unix_ms: 1_700_000_000_000,
        bytes: 20 << 20,
        sha256: hex::encode(Sha256::digest("saved")),
        revision: 800,
        ..SnapshotInfo::default()
    };
    for node in ["n2", "n3"] {
        edit_node(&cli.world, node, |it| it.snapshots = vec![info.clone()]);
    }
    sleep_secs(1).await;
    cli
}

#[tokio::test]
async fn shows_the_loss_and_needs_the_typed_cluster_name() {
    let cli = Harness::formed(file(3, false)).await;
    let line = "cluster recover c --without n2,n3";
    cli.assert_refused(5, line, "refused-quorum").await;
    power_off(&cli.world, &["n2", "n3"]).await;
    for (input, code) in [("", 2), ("y\n", 1), ("n1\n", 1)] {
        cli.input(code, line, input).await;
    }
    cli.assert_nothing_started().await;
    let output = cli.input(0, line, "c\n").await;
    output
        .err_has("Plan to recover c (revision ")
        .err_has("recover from: n1")
        .err_has("remove: n2, n3")
        .err_has("Type c to confirm")
        .err_has("Next: replace n2, n3");
    assert_eq!(voters(&cli.world), ["n1"]);
}

#[tokio::test]
async fn shows_the_age_of_the_snapshot() {
    let cli = with_snapshot().await;
    let output = cli
        .input(
            0,
            "recover --cluster c --snapshot S1 --from-member n3",
            "c\n",
        )
        .await;
    output
        .err_has("restore snapshot: S1 from 2023-11-14T22:13:20Z, revision 800 (last known: 1000)")
        .err_has("recover from: n3\n")
        .err_has("discard etcd data and rejoin: n1, n2")
        .err_has("restores c to its state at 2023-11-14T22:13:20Z. All later writes are lost.");
    assert_eq!(cli.world.state().restored, ["S1"]);
}

#[tokio::test]
async fn lists_exports_and_creates_snapshots() {
    let cli = with_snapshot().await;
    power_off(&cli.world, &["n2"]).await;
    let list = cli.run(0, "snapshot list --cluster c").await;
    list.out_has("n2 (disconnected)")
        .out_has("20 MiB")
        .out_has("800");
    assert_eq!(cli.run(0, "snapshot list -o name").await.out, "S1\n");

    // The modelled agents send no files, so this stands in for the connected holder.
    let send = async |content: &str| {
        cli.world.state().deliveries.clear();
        let transfer = || {
            let state = cli.world.state();
            state.deliveries.iter().find_map(|(order, _)| {
                let Some(Action::SendSnapshot(it)) = &order.action else {
                    return None;
                };
                Some(it.transfer.clone())
            })
        };
        until("the order", || transfer().is_some()).await;
        let to = cli
            .env
            .daemon
            .parts
            .transfers
            .take(&transfer().unwrap(), "n3");
        to.unwrap()
            .send(Ok(FileChunk {
                data: content.into(),
            }))
            .await
            .unwrap();
    };
    let line = "snapshot export S1 @s";
    tokio::join!(cli.run(1, line), send("sav"))
        .0
        .err_has("cut short");
    assert!(!cli.path("s").exists());
    tokio::join!(cli.run(0, line), send("saved"));
    assert_eq!((cli.read("s"), cli.mode("s")), (b"saved".to_vec(), 0o600));
    cli.run(1, "snapshot export S2 @t")
        .await
        .err_has("no such snapshot");

    edit_node(&cli.world, "n3", |it| it.refuses = Some("take-snapshot"));
    let output = cli.run(3, "snapshot create").await;
    output.err_has(" on n1: ").err_has("error: ");
}
