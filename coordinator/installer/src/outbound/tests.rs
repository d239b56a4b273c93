use super::*;
use crate::deployment::{Attachments, Deployment};
use crate::inputs::Inputs;
use data_encoding::BASE64;
use quorate_proto::v1::ApplicationChart;
use quorate_spec::charts;
use serde_json::{Value, json};

const PASSWORD: &str = "p@ss/wört 1";
const ENCODED: &str = "p%40ss%2Fw%C3%B6rt%201";
const VALUES: &str = "volumes: [{name: ca, configMap: {name: quorate-ca}}]\n\
    mountPath: /etc/quorate-ca\nenvFrom: |\n  - secretRef: {name: quorate-proxy}\n";

fn with_proxy(present: Outbound, url: &str, password: &str, id: &str) -> Result<Outbound, Problem> {
    let answer = OutboundAnswer {
        proxy: Some(url.to_owned()),
        proxy_password: password.to_owned(),
        ..OutboundAnswer::default()
    };
    present.answered(&answer, id.to_owned(), SystemTime::UNIX_EPOCH)
}

fn proxied() -> Outbound {
    with_proxy(Outbound::default(), "ann@proxy.example:3128", PASSWORD, "1").unwrap()
}

fn deployment(values: &str, inputs: &Inputs, outbound: Outbound) -> Deployment {
    let mut packed = charts::testing::chart(&[], values);
    packed.namespace = "git".to_owned();
    let chart = ApplicationChart {
        name: "web".to_owned(),
        chart: Some(packed),
        ..ApplicationChart::default()
    };
    let mut release = ApplicationRelease {
        cluster_file:
            "{name: c, distribution: kubeadm, nodes: [], kubernetes: {podSubnet: 100.64.0.0/16}}"
                .to_owned(),
        attachments: [(objects::PUBLIC_CAS.to_owned(), "public\n".to_owned())].into(),
        ..ApplicationRelease::default()
    };
    inputs.ship(chart, &mut release);
    Deployment {
        release,
        outbound,
        ..Deployment::default()
    }
}

/// The objects of the manifests before the chart, and the chart's merged values.
fn rendered(deployment: &Deployment, mut attachments: Attachments) -> (Vec<Value>, Value) {
    let mut addons = deployment.attach(&mut attachments).unwrap();
    let read = |path: &String| charts::documents(&attachments[path]).unwrap();
    let mut values = json!({});
    for document in addons.pop().unwrap().values_files.iter().flat_map(read) {
        charts::merge(&mut values, &document);
    }
    let objects = addons.iter().flat_map(|addon| &addon.path).flat_map(read);
    (objects.collect(), values)
}

#[test]
fn a_password_is_read_from_the_url_or_beside_it_and_stays_with_its_url() {
    let full = format!("http://ann:{ENCODED}@proxy.example:3128");
    assert_eq!(proxied().proxy_url(), Some(full.clone()));
    for same in [&format!("{full}/"), "HTTP://ann@proxy.example:3128"] {
        assert!(with_proxy(proxied(), same, "", "2").unwrap() == proxied());
    }
    let other = with_proxy(proxied(), "http://ann@other.example", "", "2").unwrap();
    assert_eq!(other.proxy_url().unwrap(), "http://ann@other.example");
    assert!(with_proxy(proxied(), "", "", "2").unwrap().proxy.is_none());
    assert_eq!(proxied().describe().proxy, "http://ann@proxy.example:3128");
    assert_eq!(proxied().secrets(), [ENCODED, PASSWORD]);
}

#[test]
fn a_refusal_quotes_no_password() {
    for url in [
        "http://proxy.example/proxy.pac",
        "socks5://ann:hunter2@proxy.example",
        "http://ann:hunter2/x@proxy.example",
        "http://ann:hunter2",
        "http://:hunter2@proxy.example",
    ] {
        let problem = with_proxy(proxied(), url, "", "2").err().expect(url);
        assert!(!problem.to_string().contains("hunter2"), "{problem}");
    }
}

#[test]
fn the_named_objects_exist_before_any_answer_and_change_their_names_with_it() {
    let render = |outbound| {
        rendered(
            &deployment(VALUES, &Inputs::default(), outbound),
            Attachments::new(),
        )
    };
    let (before, first_values) = render(Outbound::default());
    assert_eq!(before[0]["kind"], "Namespace");
    assert_eq!(before[1]["data"]["ca-certificates.crt"], "public\n");
    assert_eq!(before[2]["data"]["HTTPS_PROXY"], "");

    let ca = TrustedCa {
        subject: "ACME".to_owned(),
        expires_on: String::new(),
        pem: "own\n".to_owned(),
    };
    let (after, values) = render(Outbound {
        cas: vec![ca],
        ..proxied()
    });
    assert_eq!(after[1]["data"]["ca-certificates.crt"], "public\nown\n");
    let variable = |name: &str| {
        let encoded = after[2]["data"][name].as_str().unwrap();
        String::from_utf8(BASE64.decode(encoded.as_bytes()).unwrap()).unwrap()
    };
    assert_eq!(Some(variable("http_proxy")), proxied().proxy_url());
    let exceptions = variable("NO_PROXY");
    for entry in [
        ".svc",
        ".cluster.local",
        ".git",
        "10.96.0.1",
        "100.64.0.0/16",
        "192.168.0.0/16",
    ] {
        assert!(
            exceptions.split(',').any(|it| it == entry),
            "{entry}: {exceptions}"
        );
    }
    assert_eq!(
        values["volumes"][0]["configMap"]["name"],
        after[1]["metadata"]["name"]
    );
    let secret = after[2]["metadata"]["name"].as_str().unwrap();
    assert!(values["envFrom"].as_str().unwrap().contains(secret));
    assert_eq!(values["mountPath"], "/etc/quorate-ca");
    for key in ["volumes", "envFrom"] {
        assert_ne!(values[key], first_values[key]);
    }
}

#[test]
fn a_namespace_of_another_add_on_is_not_applied_again() {
    let defined = "{apiVersion: v1, kind: Namespace, metadata: {name: git, labels: {a: b}}}";
    let attachments = [("own.yaml".to_owned(), defined.to_owned())].into();
    let (objects, _) = rendered(
        &deployment(VALUES, &Inputs::default(), proxied()),
        attachments,
    );
    assert_eq!(objects[0]["kind"], "ConfigMap");
}

#[test]
fn a_chart_that_names_no_object_gets_only_its_paths() {
    let inputs = Inputs {
        proxy: vec!["env.HTTPS_PROXY".parse().unwrap()],
        no_proxy: vec!["env.NO_PROXY".parse().unwrap()],
        ca: vec!["ca".parse().unwrap()],
        ..Inputs::default()
    };
    let deployment = deployment("ca: vendor's", &inputs, proxied());
    let (objects, values) = rendered(&deployment, Attachments::new());
    assert!(objects.is_empty());
    assert_eq!(values["env"]["HTTPS_PROXY"], json!(proxied().proxy_url()));
    assert!(values["env"]["NO_PROXY"].as_str().unwrap().contains(".svc"));
    assert_eq!(values["ca"], "vendor's");
    assert!(deployment.secrets().contains(&ENCODED.to_owned()));
}
