//! New names and new certificates, at an endpoint that stays.

use super::*;
use crate::engine::tests::done;

#[tokio::test(start_paused = true)]
async fn names_are_added_and_dropped() {
    let (world, _store, engine) = formed().await;
    let ask = |add: &[&str], drop: &[&str]| SetNamesRequest {
        cluster: "c".into(),
        add: add.iter().map(|it| (*it).to_owned()).collect(),
        drop: drop.iter().map(|it| (*it).to_owned()).collect(),
    };
    let begun = engine
        .set_names(WHO, ask(&["API.example"], &[]))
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
        .set_names(WHO, ask(&[], &[OLD]))
        .await
        .expect_err("the endpoint");
    assert_eq!(refused.code, "refused-name");
    let begun = engine
        .set_names(WHO, ask(&[], &["api.example"]))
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
async fn certificates_are_renewed_once_when_asked_and_by_themselves_in_time() {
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
    // A day before its end, as after a long time without a coordinator.
    let almost = 364 * 24 * 3600;
    world.state().nodes.get_mut("n2").expect("n2").issued_unix -= almost;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(renewals(&world), ["n1", "n2", "n3", "n2"]);
}

/// As after a year without a coordinator: nobody connects to any member, and no quorum is left that new certificates could be proven with.
#[tokio::test(start_paused = true)]
async fn certificates_that_have_all_ended_are_said_to_have_and_renewed_one_by_one() {
    let (world, _store, engine) = formed().await;
    world.state().refused.insert("renew-certificates");
    for node in ["n1", "n2", "n3"] {
        let mut state = world.state();
        state.nodes.get_mut(node).expect("a member").issued_unix -= 366 * 24 * 3600;
    }
    // What begins by itself has failed by then.
    tokio::time::sleep(Duration::from_secs(120)).await;
    let shown = engine.status(WHO, StatusRequest::default()).await;
    let clusters = shown.expect("status").clusters;
    let waits = &clusters[0].waiting_on;
    let checked = engine.check(WHO, CheckRequest::default()).await;
    let found = checked.expect("check").lines.into_iter();
    let found = found.filter_map(|line| line.finding?.problem);
    let found: Vec<Problem> = found.filter(|it| it.code == "certificates-ended").collect();
    assert_eq!(found.len(), 3, "{found:?}");
    for node in ["n1", "n2", "n3"] {
        let said = format!("the certificates of {node} have ended");
        assert!(waits.iter().any(|it| it.starts_with(&said)), "{waits:?}");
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
