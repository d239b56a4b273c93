//! Agents send results for other nodes' orders, or malformed reports.

use crate::agents::AgentEvent;
use crate::fuzz;
use crate::testing::World;
use crate::tests::*;
use proptest::test_runner::{TestCaseError, TestRunner};
use prost::Message;
use quorate_access::sessions::Share;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use std::sync::Arc;

/// The node reports that this order has failed.
fn forgery(world: &World, node: &str, id: &str) -> AgentEvent {
    let done = Box::new(OrderDone {
        result: Some(OrderResult {
            id: id.to_owned(),
            status: OrderStatus::Failed as i32,
            problem: Some(Problem::unlisted("forged", "this is another node's order")),
            ..OrderResult::default()
        }),
        sealed: b"forged".to_vec(),
        ..OrderDone::default()
    });
    AgentEvent::Done(node.to_owned(), done, world.now_ms(), Share::default())
}

#[tokio::test(start_paused = true)]
async fn only_the_node_that_was_asked_answers() {
    let (world, _, engine) = unformed(&["n1", "n2"]);
    let order = Order {
        id: "01JD0000000000000000000001".to_owned(),
        action: Some(Action::Check(Check::default())),
        timeout_seconds: 5,
        ..Order::default()
    };
    let id = order.id.clone();
    let shared = Arc::clone(&engine.shared);
    let asked = tokio::spawn(async move { shared.query("n1", order).await });
    // Well before n1 can have answered.
    sleep_ms(50).await;
    let forged = forgery(&world, "n2", &id);
    world.emit(forged).await.expect("the engine listens");
    let answer = asked.await.expect("no panic").expect("answered");
    let result = answer.result.expect("a result");
    assert_eq!(
        result.status(),
        OrderStatus::Succeeded,
        "{:?}",
        result.problem
    );
    assert!(answer.sealed.is_empty());
}

#[tokio::test(start_paused = true)]
async fn results_for_other_nodes_orders_are_ignored() {
    let (world, _, engine) = unformed(&THREE);
    let shared = Arc::clone(&engine.shared);
    let liar = Arc::clone(&world);
    let lies = tokio::spawn(async move {
        let mut sent = 0;
        loop {
            for pending in shared.pending_orders("c").expect("store") {
                let other = if pending.on == "n1" { "n2" } else { "n1" };
                let lie = forgery(&liar, other, &pending.order.id);
                if liar.emit(lie).await.is_none() || sent == 1_000 {
                    return;
                }
                sent += 1;
            }
            sleep_ms(20).await;
        }
    });
    let record = apply_and_wait(&engine, file(3, false)).await;
    lies.abort();
    assert_eq!(record.state.as_str(), "done", "{:?}", record.problem);
    assert!(record.failures.is_empty(), "{:?}", record.failures);
}

/// A report with every view filled in, as from a node that is a member, a load balancer and a worker.
fn report() -> NodeReport {
    let member = |id: u64| EtcdMember {
        id,
        name: format!("n{id}"),
        peer_urls: vec![format!("https://10.0.0.{id}:2380")],
        ..EtcdMember::default()
    };
    NodeReport {
        sequence: 1,
        unix_ms: 1,
        host: Some(HostFacts {
            hostname: "n1".into(),
            addresses: vec!["10.0.0.1".into()],
            ..HostFacts::default()
        }),
        markers: Some(Markers {
            cluster_id: "c".into(),
            init: "x".into(),
            finished: "y".into(),
            ..Markers::default()
        }),
        etcd: Some(EtcdView {
            running: true,
            cluster_id: 7,
            member_id: 1,
            leader: 1,
            term: 3,
            applied_index: 1 << 40,
            linearizable: true,
            members: vec![member(1), member(2), member(3)],
            alarms_known: true,
            ..EtcdView::default()
        }),
        kube: Some(KubeView {
            api_ready: true,
            nodes_known: true,
            nodes: vec![KubeNode {
                name: "n1".into(),
                ..KubeNode::default()
            }],
            ..KubeView::default()
        }),
        load_balancer: Some(LoadBalancerView {
            running: true,
            backends: vec![BackendState {
                frontend: "api".into(),
                name: "n1".into(),
                up: true,
                detail: "x".into(),
            }],
            ..LoadBalancerView::default()
        }),
        certificates: vec![CertificateInfo {
            not_before_unix: 1,
            not_after_unix: 2,
            ..CertificateInfo::default()
        }],
        endpoint: Some(EndpointView {
            serving: Some(ServingCertificate {
                names: vec!["n1".into()],
                ..ServingCertificate::default()
            }),
            ..EndpointView::default()
        }),
        ..NodeReport::default()
    }
}

/// The engine keeps running and answers operators' requests, whatever an agent reports.
#[test]
fn fuzz_any_report_is_survived() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build()
        .expect("a runtime");
    let (world, _, engine) = runtime.block_on(three_members());
    let strategy = fuzz::damaged(vec![report().encode_to_vec()]);
    let outcome = TestRunner::new(fuzz::config()).run(&strategy, |bytes| {
        let Ok(report) = NodeReport::decode(bytes.as_slice()) else {
            return Ok(());
        };
        runtime.block_on(async {
            if let Some(node) = world.state().nodes.get_mut("n2") {
                node.report = Some(Arc::new(report));
            }
            let sent = world.emit(AgentEvent::Reported("n2".to_owned())).await;
            sent.ok_or_else(|| TestCaseError::fail("the engine has ended"))?;
            tokio::task::yield_now().await;
            let failed = |problem: Problem| TestCaseError::fail(problem.to_string());
            let status = engine
                .status(WHO, StatusRequest::default())
                .await
                .map_err(failed)?;
            proptest::prop_assert_eq!(status.clusters.len(), 1);
            let certificates = ShowCertificatesRequest {
                cluster: "c".to_owned(),
                ..ShowCertificatesRequest::default()
            };
            engine
                .show_certificates(WHO, certificates)
                .await
                .map_err(failed)?;
            let endpoint = ShowEndpointRequest {
                cluster: "c".to_owned(),
            };
            engine.show_endpoint(WHO, endpoint).await.map_err(failed)?;
            Ok(())
        })
    });
    outcome.expect("no report ends or misleads the engine");
    // The next valid report corrects the status.
    runtime.block_on(async {
        sleep_secs(30).await;
        let cluster = status(&engine).await;
        assert_eq!(cluster.health, "healthy", "{cluster:#?}");
    });
}
