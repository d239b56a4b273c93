use super::*;
use crate::path::ValuePath;
use quorate_proto::v1::{ChartPath, FormField};

const WEB: &[u8] = b"
ingress: {enabled: true, hosts: [{host: chart.example, paths: [/]}]}
domain: chart.example
admin: {password: public, mail: a@chart.example}
env: [{name: MODE, value: fast}, {name: DB_PASSWORD, value: public}]
";

fn path(text: &str) -> ValuePath {
    text.parse().unwrap()
}

fn deployment(inputs: Inputs, fields: &[&str]) -> Deployment {
    let mut deployment = Deployment::default();
    for (name, values, inputs) in [
        ("web", WEB, inputs),
        ("db", &b"pass: public"[..], Inputs::default()),
    ] {
        let chart = ApplicationChart {
            name: name.into(),
            chart: Some(charts::testing::chart(&[("values.yaml", values)], "")),
            fields: fields.iter().map(|field| field.to_string()).collect(),
            ..ApplicationChart::default()
        };
        inputs.ship(chart, &mut deployment.release);
    }
    deployment
}

fn with_hostname(fields: &[&str]) -> Deployment {
    let inputs = Inputs {
        hostname: vec![path("ingress.hosts[0].host"), path("domain")],
        ..Inputs::default()
    };
    let site = json!({"hostname": "site.example", "certificate": null});
    Deployment {
        https: serde_json::from_value(site).unwrap(),
        ..deployment(inputs, fields)
    }
}

fn described(field: FormField) -> Deployment {
    let shown = field.path.clone();
    let inputs = Inputs {
        described: vec![field],
        ..Inputs::default()
    };
    deployment(inputs, &[&shown])
}

fn web(deployment: &Deployment) -> &ApplicationChart {
    &deployment.release.charts[0]
}

fn patched(deployment: &Deployment, patch: Value) -> Deployment {
    deployment.patched(web(deployment), &patch).unwrap()
}

fn offered(deployment: &Deployment) -> Vec<form::Field> {
    Form::offered(&deployment.form(web(deployment)).unwrap().1).unwrap()
}

#[test]
fn each_path_gets_the_host_name_and_its_list_keeps_the_rest() {
    let deployment = with_hostname(&[]);
    let hosts = json!([{"host": "site.example", "paths": ["/"]}]);
    assert_eq!(
        deployment.values(web(&deployment)).unwrap(),
        json!({"ingress": {"hosts": hosts}, "domain": "site.example"})
    );
    assert_eq!(web(&deployment).hostname_path, "domain");
}

#[test]
fn the_paths_are_stored_and_stay_with_their_chart_on_another_cluster() {
    let new = with_hostname(&[]);
    let mut attachments = Attachments::new();
    new.attach(&mut attachments).unwrap();
    assert!(Deployment::attached(&attachments).as_ref() == Some(&new));
    let old = deployment(Inputs::default(), &[]);
    assert!(old.release.attachments.is_empty());
    assert!(old.clone().on(&new.release) == old && new.clone().on(&old.release) == new);
}

#[test]
fn what_quorate_sets_is_not_offered_and_setting_it_is_a_mistake() {
    let before = with_hostname(&[]);
    let names = Vec::from_iter(offered(&before).iter().map(form::Field::name));
    assert_eq!(
        names,
        ["admin.mail", "admin.password", "env", "ingress.enabled"]
    );
    let futile = |before: &Deployment, patch: Value| {
        let found = patched(before, patch).futile_since(before, web(before));
        Vec::from_iter(found.into_iter().map(|problem| problem.path)).join(" ")
    };
    for (patch, expected) in [
        (json!({"domain": "other.example"}), "domain"),
        (
            json!({"ingress": {"hosts": [{"host": "b"}]}}),
            "ingress.hosts.0.host",
        ),
        (json!({"domain": "site.example"}), ""),
        (json!({"ingress": {"hosts": [{"paths": ["/a"]}]}}), ""),
    ] {
        assert_eq!(futile(&before, patch), expected);
    }
    let without_name = Deployment {
        https: None,
        ..before
    };
    assert_eq!(futile(&without_name, json!({"domain": "used.example"})), "");
}

#[test]
fn a_field_in_a_list_changes_only_its_entry_even_beside_a_secret() {
    let before = with_hostname(&["ingress.hosts[0].paths", "env[0].value"]);
    let mut patch = json!({});
    for (field, typed) in offered(&before).iter().zip(["[/wiki]", "slow"]) {
        field.answer(&field.default, typed, &mut patch).unwrap();
    }
    let after = patched(&before, patch);
    let values = after.values(web(&after)).unwrap();
    assert_eq!(
        values["ingress"]["hosts"],
        json!([{"host": "site.example", "paths": ["/wiki"]}])
    );
    assert_eq!(
        values["env"],
        json!([{"name": "MODE", "value": "slow"}, {"name": "DB_PASSWORD", "value": "public"}])
    );
    assert_eq!(after.futile_since(&before, web(&before)), []);
}

#[test]
fn a_described_field_has_its_label_and_its_default_is_no_answer() {
    let before = described(FormField {
        path: "admin.mail".into(),
        title: "Your address".into(),
        description: "It gets the alerts.".into(),
        required: true,
        secret: true,
        ..FormField::default()
    });
    let field = offered(&before).remove(0);
    assert_eq!(
        (
            &*field.title,
            &*field.description,
            field.required,
            field.secret
        ),
        ("Your address", "It gets the alerts.", true, true)
    );
    let problems = before.problems(web(&before)).unwrap();
    assert_eq!(
        (&*problems[0].path, &*problems[0].message),
        ("admin.mail", "is required")
    );
    let after = patched(&before, json!({"admin": {"mail": "b@site.example"}}));
    assert_eq!(after.problems(web(&after)).unwrap(), []);
    assert_eq!(after.secrets(), ["b@site.example"]);
}

#[test]
fn a_generated_password_reaches_its_copies_as_a_secret_until_it_is_replaced() {
    let copy = |chart: &str, path: &str| ChartPath {
        chart: chart.into(),
        path: path.into(),
    };
    let before = described(FormField {
        path: "admin.password".into(),
        secret: true,
        generate: true,
        copies: vec![copy("web", "env[1].value"), copy("db", "pass")],
        ..FormField::default()
    });
    let db = &before.release.charts[1];
    assert_eq!(before.values(db).unwrap(), json!({}));

    let password = new_password().unwrap();
    assert_ne!(password, new_password().unwrap());
    let mut after = before.clone();
    let at = path("admin.password");
    after.set_generated(web(&before), &at, &password).unwrap();
    assert_eq!(after.values(db).unwrap(), json!({"pass": password}));
    assert_eq!(
        after.values(web(&after)).unwrap()["env"][1]["value"],
        password
    );
    assert_eq!(after.secrets_given_to(db), [password.as_str()]);
    assert!(
        !json!(after.form(web(&after)).unwrap().1)
            .to_string()
            .contains(&password)
    );

    let unrelated = patched(&after, json!({"domain": "a"}));
    assert_eq!(unrelated.generated_passwords()[0].password, password);
    let replaced = patched(&after, json!({"admin": {"password": "chosen"}}));
    assert!(replaced.generated_passwords().is_empty());
    let removed = patched(&after, json!({"admin": {"password": null}}));
    assert_eq!(
        removed.passwords_lost_since(&after)[0].path,
        "admin.password"
    );
}
