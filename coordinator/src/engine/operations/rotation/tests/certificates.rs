//! Tests SAN changes and certificate renewals, which keep the endpoint.

use super::*;
use crate::engine::tests::done;

#[tokio::test(start_paused = true)]
async fn names_are_added_and_dropped() {
    let (world, _store, engine) = formed().await;
    let request = |add: &[&str], drop: &[&str]| SetNamesRequest {
        cluster: "c".into(),
        add: add.iter().map(|it| (*it).to_owned()).collect(),
        drop: drop.iter().map(|it| (*it).to_owned()).collect(),
    };
    let begun = engine
        .set_names(WHO, request(&["API.example"], &[]))
        .await
        .expect("begun");
    done(&engine, &begun.operation).await;
    for node in ["n1", "n2", "n3"] {
        assert!(
            serving(&world, node).contains(&"api.example".to_owned()),
            "{node}"
        );
    }
    let refused = engine
        .set_names(WHO, request(&[], &[OLD]))
        .await
        .expect_err("the endpoint");
    assert_eq!(refused.code, "refused-name");
    let begun = engine
        .set_names(WHO, request(&[], &["api.example"]))
        .await
        .expect("begun");
    done(&engine, &begun.operation).await;
    for node in ["n1", "n2", "n3"] {
        assert!(
            !serving(&world, node).contains(&"api.example".to_owned()),
            "{node}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn certificates_are_renewed_on_request_and_automatically_before_expiry() {
    let (world, _store, engine) = formed().await;
    let request = RenewClusterCertificatesRequest {
        cluster: "c".into(),
        nodes: Vec::new(),
    };
    let begun = engine.renew_cluster_certificates(WHO, request).await;
    done(&engine, &begun.expect("begun").operation).await;
    assert_eq!(renewals(&world), ["n1", "n2", "n3"]);

    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(renewals(&world).len(), 3, "nothing is due");
    // The certificate expires in a day, as after a long coordinator outage.
    let almost_a_year = 364 * 24 * 3600;
    world.state().nodes.get_mut("n2").expect("n2").issued_unix -= almost_a_year;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(renewals(&world), ["n1", "n2", "n3", "n2"]);
}

/// After a year without a coordinator, no member accepts connections, and there is no quorum to verify new certificates against.
#[tokio::test(start_paused = true)]
async fn expired_certificates_are_reported_and_renewed_one_by_one() {
    let (world, _store, engine) = formed().await;
    world.state().refused.insert("renew-certificates");
    for node in ["n1", "n2", "n3"] {
        let mut state = world.state();
        state.nodes.get_mut(node).expect("a member").issued_unix -= 366 * 24 * 3600;
    }
    // Wait until the automatic renewal has failed.
    tokio::time::sleep(Duration::from_secs(120)).await;
    let status = engine.status(WHO, StatusRequest::default()).await;
    let clusters = status.expect("status").clusters;
    let waits = &clusters[0].waiting_on;
    let checked = engine.check(WHO, CheckRequest::default()).await;
    let found = checked.expect("check").lines.into_iter();
    let found = found.filter_map(|line| line.finding?.problem);
    let found: Vec<Problem> = found.filter(|it| it.code == "certificates-ended").collect();
    assert_eq!(found.len(), 3, "{found:?}");
    for node in ["n1", "n2", "n3"] {
        let expected = format!("the certificates of {node} have expired");
        assert!(
            waits.iter().any(|it| it.starts_with(&expected)),
            "{waits:?}"
        );
    }

    world.state().refused.clear();
    let request = RenewClusterCertificatesRequest {
        cluster: "c".into(),
        nodes: Vec::new(),
    };
    let begun = engine.renew_cluster_certificates(WHO, request).await;
    done(&engine, &begun.expect("begun").operation).await;
    assert_eq!(renewals(&world), ["n1", "n2", "n3"]);
}
