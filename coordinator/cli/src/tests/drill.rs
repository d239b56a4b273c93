//! `quorate drill`.

use super::harness::*;

#[tokio::test]
async fn confirms_and_reports_the_impact() {
    let cli = Harness::formed(file(3, true)).await;
    let line = "drill control-plane --cluster c --for 12s";
    cli.input(1, line, "n\n").await;
    cli.assert_refused(5, "drill load-balancer lb", "refused-downtime")
        .await;
    for part in ["node", "network"] {
        let plan = cli
            .document(0, &format!("drill {part} n2 --for 12s --dry-run"))
            .await;
        assert_eq!(
            (&plan["part"], &plan["seconds"]),
            (&part.into(), &12.into())
        );
    }
    cli.assert_nothing_started().await;
    let output = cli.input(0, line, "y\n").await;
    output
        .err_has("Drill on the control plane of n1")
        .err_has("Start the drill on n1?");
    output.out_has("Writes acknowledged:       100\n");

    // A failed drill still prints its measurements.
    cli.world.state().lost = 2;
    let line = "drill load-balancer lb --for 10s --accept-downtime --yes -o json";
    assert_eq!(cli.run(1, line).await.json()["lost"], 2);
    assert_eq!(recipients(&cli.world, "take-down"), ["n1", "lb"]);
}
