//! Tests SAN changes and certificate renewals, which keep the endpoint.

use super::*;

#[tokio::test(start_paused = true)]
async fn names_are_added_and_dropped() {
    let (world, _store, engine) = formed().await;
    change_names(&engine, set_names(&["API.example"], &[])).await;
    for node in THREE {
        assert!(serves(&world, node, "api.example"), "{node}");
    }
    let refused = engine.set_names(WHO, set_names(&[], &[OLD])).await;
    assert_eq!(refused.expect_err("the endpoint").code, "refused-name");
    change_names(&engine, set_names(&[], &["api.example"])).await;
    for node in THREE {
        assert!(!serves(&world, node, "api.example"), "{node}");
    }
}

#[tokio::test(start_paused = true)]
async fn certificates_are_renewed_on_request_and_automatically_before_expiry() {
    let (world, _store, engine) = formed().await;
    done(&engine, &renew(&engine).await.expect("begun")).await;
    assert_eq!(renewals(&world), THREE);

    sleep_secs(60).await;
    assert_eq!(renewals(&world).len(), 3, "nothing is due");
    // The certificate expires in a day, as after a long coordinator outage.
    let almost_a_year = 364 * 24 * 3600;
    edit_node(&world, "n2", |it| it.issued_unix -= almost_a_year);
    sleep_secs(60).await;
    assert_eq!(renewals(&world), ["n1", "n2", "n3", "n2"]);
}

/// After a year without a coordinator, no member accepts connections, and there is no quorum to verify new certificates against.
#[tokio::test(start_paused = true)]
async fn expired_certificates_are_reported_and_renewed_one_by_one() {
    let (world, _store, engine) = formed().await;
    world.state().refused.insert("renew-certificates");
    edit_nodes(&world, &THREE, |it| it.issued_unix -= 366 * 24 * 3600);
    // Wait until the automatic renewal has failed.
    sleep_secs(120).await;
    let waits = status(&engine).await.waiting_on;
    let found = check_problems(&engine).await.into_iter();
    let found: Vec<Problem> = found.filter(|it| it.code == "certificates-ended").collect();
    assert_eq!(found.len(), 3, "{found:?}");
    for node in THREE {
        let expected = format!("the certificates of {node} have expired");
        assert!(
            waits.iter().any(|it| it.starts_with(&expected)),
            "{waits:?}"
        );
    }

    world.state().refused.clear();
    done(&engine, &renew(&engine).await.expect("begun")).await;
    assert_eq!(renewals(&world), THREE);
}
