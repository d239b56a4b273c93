//! `quorate logs`.

use super::harness::*;
use quorate_daemon::testing::{connect, reply};
use quorate_proto::v1::LogComponent;

#[tokio::test]
async fn lines_are_escaped_and_a_follower_resumes_at_the_cursor() {
    let cli = Harness::new().await;
    let mut session = connect(&cli.env, &cli.env.node("n1").await).await;
    let (output, query) = tokio::join!(cli.run(0, "logs n1"), reply(&mut session, "a\x1b[2J"));
    assert_eq!(output.out, "1970-01-01T00:00:00Z a\\u{1b}[2J\n");
    assert_eq!((query.component(), query.tail), (LogComponent::Agent, 200));

    let output = cli.run_during("logs n1 kube-apiserver -f --tail 5", async |[out, _]| {
        let query = reply(&mut session, "one").await;
        assert_eq!(
            (query.component(), query.tail),
            (LogComponent::KubeApiserver, 5)
        );
        until("a line", || out.text().contains("one")).await;
        cli.restart();
        assert_eq!(reply(&mut session, "two").await.cursor, "one");
        until("another line", || out.text().contains("two")).await;
    });
    let output = output.await;
    assert_eq!(output.out.lines().count(), 2, "{output:?}");
    assert_eq!(output.err.matches("reconnecting").count(), 1);
}
