use super::*;
use serde_json::json;

const SCHEMA: &str = r##"{"$ref": "#/$defs/all%20values", "$defs": {
  "tree": {"properties": {"child": {"$ref": "#/$defs/tree"}}, "allOf": [{"$ref": "#/$defs/tree"}]},
  "pin": {"type": "string", "minLength": 4, "writeOnly": true},
  "all values": {"required": ["db"], "additionalProperties": false, "properties": {
    "siteName": {"type": ["string", "null"]},
    "replicas": {"type": "integer", "minimum": 1},
    "port": {"anyOf": [{"type": "integer"}, {"type": "string", "pattern": "^[a-z]+$"}]},
    "size": {"enum": [1, "large"]},
    "hosts": {"type": "array", "items": {"type": "string", "format": "hostname"}},
    "db": {"title": "Database", "required": ["pin"], "properties": {"pin": {"$ref": "#/$defs/pin"}, "external": {"type": "boolean"}},
      "if": {"properties": {"external": {"const": true}}}, "then": {"required": ["host"]}},
    "pod": {"oneOf": [{"$ref": "https://example.invalid/pod.json"}, {"type": "object"}]},
    "tree": {"$ref": "#/$defs/tree"}}}}}"##;

fn form() -> Form {
    Form::new(SCHEMA, &json!({"replicas": 2, "db": {"external": false}})).unwrap()
}

#[test]
fn fields_keep_the_vendors_order_and_end_at_a_cycle() {
    let names = |form: Form, shown: &[String]| {
        Vec::from_iter(form.fields(shown).unwrap().iter().map(Field::name)).join(" ")
    };
    assert_eq!(
        names(form(), &[]),
        "siteName replicas port size hosts db.pin db.external pod tree.child"
    );
    assert_eq!(
        names(form(), &["db.external".into(), "db".into()]),
        "db.external db.pin"
    );
    assert_eq!(
        names(Form::new("", &json!({"a": {"b.c": 1}})).unwrap(), &[]),
        "a.b.c"
    );
    assert!(form().fields(&["db.pi".into()]).is_err());
    let fields = form().fields(&[]).unwrap();
    assert_eq!(
        (&*fields[0].title, &*fields[5].group),
        ("Site name", "Database")
    );
    assert!(fields[5].required && fields[5].secret && !fields[1].required);
}

#[test]
fn typed_text_gets_its_fields_type() {
    let mut values = json!({"replicas": 3, "pod": {"old": 1}});
    let mut patch = json!({});
    let typed = [
        "007",
        "2",
        "80",
        "1",
        "a\r\nb\r\n",
        "true",
        "false",
        "new: [1]",
        "",
    ];
    for (field, typed) in form().fields(&[]).unwrap().iter().zip(typed) {
        field
            .answer(field.within(&values), typed, &mut patch)
            .unwrap();
    }
    merge(&mut values, &patch);
    assert_eq!(
        values,
        json!({"siteName": "007", "replicas": 2, "port": 80, "size": 1, "hosts": ["a", "b"], "db": {"pin": "true", "external": false}, "pod": {"new": [1]}})
    );
    assert_eq!(form().validate(&values), []);
}

#[test]
fn problems_name_the_setting_and_never_its_value() {
    let values = json!({"replicas": 0, "port": "A", "size": 2, "hosts": ["a b"], "db": {"pin": "123", "external": true}, "typo": 1, "tree": {"child": {}}});
    let expected = [
        "db.host is required",
        "db.pin must have at least 4 characters",
        "hosts.0 must be a host name",
        "port must be a whole number, or must match the pattern ^[a-z]+$",
        "replicas must be at least 1",
        "size must be 1 or \"large\"",
        "typo is not a setting of this chart",
    ];
    assert_eq!(
        Vec::from_iter(form().validate(&values).iter().map(Problem::to_string)),
        expected
    );
}

#[test]
fn secrets_are_withheld_by_their_mark_or_their_name() {
    let mut values = json!({"db": {"pin": "x"}, "pod": {"api_key": "x", "mountToken": true, "existingSecret": "a", "env": [{"name": "PASSWORD", "value": "x"}]}});
    assert_eq!(
        form().withhold(&mut values),
        ["db.pin", "pod.api_key", "pod.env"]
    );
    assert_eq!(
        values,
        json!({"db": {"pin": null}, "pod": {"api_key": null, "env": null, "mountToken": true, "existingSecret": "a"}})
    );
}

#[test]
fn a_value_is_secret_by_the_key_above_it() {
    let mut values = json!({"adminPassword": {"name": "admin", "value": "x"}});
    let form = Form::new("", &values).unwrap();
    assert!(form.fields(&[]).unwrap()[1].secret);
    assert_eq!(form.withhold(&mut values), ["adminPassword.value"]);
}

#[test]
fn editing_yaml_keeps_its_secrets_removes_defaults_and_reads_octal() {
    let mut shown = json!({"env": {"LOG": "debug", "OS": "linux"}});
    let form = Form::new(r#"{"properties": {"env": {"type": "object"}}}"#, &shown).unwrap();
    let field = form.fields(&[]).unwrap().remove(0);
    let mut patch = json!({});
    mark_saved(&mut shown, "env.db.password");
    let typed = field
        .text(&shown["env"])
        .replace("LOG: debug", "MODE: 0644");
    field.answer(&shown["env"], &typed, &mut patch).unwrap();
    let mut stored = json!({"env": {"db.password": "x"}});
    form.patch(&mut stored, &patch);
    assert_eq!(
        stored,
        json!({"env": {"db.password": "x", "LOG": null, "MODE": 420}})
    );
    assert!(
        field
            .answer(&shown["env"], &typed.replace("db.", "new."), &mut patch)
            .is_err()
    );
}

#[test]
fn schemas_of_every_draft_are_enforced_as_helm_would() {
    let draft_4 = r#"{"$schema": "http://json-schema.org/schema#", "properties": {"a": {"minimum": 1, "exclusiveMinimum": true}}}"#;
    let unevaluated = r#"{"allOf": [{"properties": {"b": {}}}], "unevaluatedProperties": false}"#;
    let of_a = |part: &str| format!(r#"{{"properties": {{"a": {part}}}}}"#);
    for (schema, value, expected) in [
        (draft_4.to_owned(), json!(1), "a must be more than 1"),
        (
            unevaluated.to_owned(),
            json!(1),
            "a is not a setting of this chart",
        ),
        (
            of_a(r#"{"pattern": "^(?!x)"}"#),
            json!("x"),
            "a must match the pattern ^(?!x)",
        ),
        (
            of_a(r#"{"items": [{"type": "string"}]}"#),
            json!([1]),
            "a.0 must be text",
        ),
        (
            of_a(r#"{"pattern": "^[[:alnum:][:punct:]]+$"}"#),
            json!("a[1]"),
            "",
        ),
        (
            of_a(r#"{"pattern": "^[[:digit:][:punct:]]$"}"#),
            json!("a"),
            r"a must match the pattern ^[0-9!-/:-@\[-`{-~]$",
        ),
        (
            of_a(r#"{"format": "uri"}"#),
            json!("https://example.com/{id}"),
            "",
        ),
        (
            of_a(r#"{"$ref": "other.json", "unevaluatedProperties": false}"#),
            json!({"b": 1}),
            "",
        ),
        (
            of_a(r#"{"if": {"$ref": "other.json"}, "then": {"required": ["b"]}}"#),
            json!({}),
            "",
        ),
        (of_a(r#"{"format": "duration"}"#), json!("5m"), ""),
        (of_a(r#"{"format": "email"}"#), json!(""), ""),
        (
            of_a(r#"{"format": "email"}"#),
            json!("me"),
            "a must be an email address",
        ),
        (
            of_a(r#"{"not": {"$ref": "https://example.invalid/a#/b"}}"#),
            json!(1),
            "",
        ),
        (of_a(r#"{"type": "no such type"}"#), json!(1), ""),
    ] {
        let problems = Form::new(&schema, &json!({}))
            .unwrap()
            .validate(&json!({"a": value}));
        let found = String::from_iter(problems.iter().map(Problem::to_string));
        assert_eq!(found, expected, "{schema}");
    }
}

#[test]
fn a_default_that_the_schema_refuses_makes_its_field_required() {
    let schema = r#"{"properties": {"pin": {"minLength": 4}, "pinned": {}}}"#;
    let form = Form::new(schema, &json!({"pin": "", "pinned": ""})).unwrap();
    let fields = form.fields(&[]).unwrap();
    assert_eq!([fields[0].required, fields[1].required], [true, false]);
}
