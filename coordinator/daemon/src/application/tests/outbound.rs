//! The company's proxy, on its way from the draft to the cluster.

use super::*;

fn with_proxy(url: &str) -> DeployApplicationRequest {
    let outbound = OutboundAnswer {
        proxy: Some(url.into()),
        ..Default::default()
    };
    DeployApplicationRequest {
        answers: Some(ConfigureApplicationRequest {
            outbound: Some(outbound),
            ..Default::default()
        }),
        ..Default::default()
    }
}

fn taking_a_proxy(version: &str) -> Vec<u8> {
    edited(1, version, "v1.33.4", |chart| {
        chart.values.push("envFrom: quorate-proxy".into());
    })
}

/// The name of the Secret that the chart gets. An add-on before the chart must bring it.
fn secret(site: &Site) -> String {
    let name = site.values()["envFrom"].as_str().unwrap().to_owned();
    let addons = cluster_record(&site.app.engine).spec.manifests;
    let bringing = addons.iter().filter(|addon| addon.yaml.contains(&name));
    assert_eq!(bringing.count(), 1, "{name}");
    name
}

#[tokio::test(start_paused = true)]
async fn a_proxy_reaches_the_chart_outlasts_an_update_and_keeps_its_password_secret() {
    let site = Site::installed(0).await;
    let request = with_proxy("http://ann:hunter3@proxy.example:3128");
    assert_contains(&site.refusals(request.clone()).await, "takes no proxy");

    site.stage(taking_a_proxy("2.0.0")).await.unwrap();
    assert_eq!(site.deploy(Default::default()).await.failure, None);
    let empty = secret(&site);

    let plan = site.app.deploy(WHO, request.clone()).await.unwrap();
    assert_eq!(
        plan.changes,
        ["The application uses the proxy at proxy.example:3128."]
    );
    let status = site.ended().await;
    assert_eq!(status.failure, None);
    let filled = secret(&site);
    assert_ne!(filled, empty);
    assert!(site.chart().secrets.contains(&"hunter3".to_owned()));
    let told = format!(
        "{plan:?} {status:?} {} {:?}",
        site.export().await,
        site.app.store.audit(99)
    );
    assert!(told.contains("http://ann@proxy.example:3128") && !told.contains("hunter3"));
    assert_eq!(site.app.show("viewer/eve").unwrap().outbound, None);
    assert!(site.app.deploy(WHO, request).await.unwrap().nothing_to_do);

    site.stage(taking_a_proxy("3.0.0")).await.unwrap();
    assert_eq!(site.deploy(Default::default()).await.failure, None);
    assert_eq!(secret(&site), filled);
    assert_eq!(site.deploy(with_proxy("")).await.failure, None);
    assert_eq!(secret(&site), empty);
}
