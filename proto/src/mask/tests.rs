use super::*;

fn declared(secret: &str) -> Secrets {
    let mut secrets = Secrets::default();
    secrets.declare(secret);
    secrets
}

#[test]
fn a_declared_secret_is_masked_wherever_it_stands() {
    for secret in ["hunter2", "4711", "pass", "it's $a \"b\" \\", "пароль"] {
        for text in ["+ mysql -p#", "#", "web-#-0", "a#b", "x.#.y", "the # is"] {
            let masked = declared(secret).mask(&text.replace('#', secret));
            assert_eq!(masked, text.replace('#', MASK), "{secret}");
        }
    }
}

#[test]
fn the_shortest_secrets_stay_in_sentences_but_not_in_a_programs_output() {
    for (secret, text) in [
        ("the", "error: the value '#' of another key=# is #"),
        ("1", "10.0.0.1 has 1 of 11 pods, pin: #"),
        ("}", "{\"a\": {}}"),
        ("", "a, b"),
    ] {
        let masked = declared(secret).mask(&text.replace('#', secret));
        assert_eq!(masked, text.replace('#', MASK));
    }
    assert_eq!(declared("x7").mask_output("-px7y"), "-p[redacted]y");
}

#[test]
fn an_escaped_or_encoded_secret_is_masked() {
    let secrets = declared("it's <a>&$ecret/ä9");
    for written in [
        r"it'\''s <a>&$ecret/ä9",
        r#"it'"'"'s <a>&$ecret/ä9"#,
        r"it's \u003ca\u003e\u0026$ecret\/\u00e49",
        "it%27s+%3Ca%3E%26%24ecret%2F%C3%A49",
        "it&#x27;s &lt;a&gt;&amp;$ecret/ä9",
        "it's <a>&$$ecret/ä9",
    ] {
        let masked = secrets.mask(&format!("-p{written} x"));
        assert!(masked.starts_with("-p[redacted]"), "{masked}");
        assert!(!masked.contains("ecret"), "{masked}");
    }
    for (base64, masked) in [
        ("aHVudGVyMg==", "[redacted]"),
        ("bWU6aHVudGVyMgo=", "bWU6[redacted]go="),
        ("cm9vdDpodW50ZXIy", "cm9vdDp[redacted]"),
    ] {
        assert_eq!(declared("hunter2").mask(base64), masked);
    }
}

#[test]
fn each_line_of_a_secret_is_masked() {
    let secrets = declared("first line\r\n  second\tline\n");
    let masked = secrets.mask("1: first line\n2: second line\n\"first line\\r\\n  second\\tline\"");
    assert!(!masked.contains("line"), "{masked}");
}

#[test]
fn what_a_cut_has_left_of_a_secret_is_masked() {
    let secrets = declared("correct horse battery");
    for (text, masked) in [
        ("-pcorrect ho [...] z", "-p# [...] z"),
        ("a [...] se battery z", "a [...] # z"),
        ("-pcorr [cut]", "-p# [cut]"),
        ("password=[redacted] horse battery z", "password=# z"),
        ("basic [...] yes", "basic [...] yes"),
    ] {
        assert_eq!(secrets.mask(text), masked.replace('#', MASK));
    }
}

#[test]
fn secrets_may_overlap_each_other_and_the_mask() {
    let mut secrets = Secrets::default();
    secrets.declare_all(["abcdef", "defghi", "dact"]);
    let masked = secrets.mask("1 abcdefghi 2");
    assert_eq!(masked, "1 [redacted] 2");
    assert_eq!(secrets.mask(&masked), masked);
}

#[test]
fn a_result_keeps_the_name_of_its_node() {
    let mut result = OrderResult {
        problem: Some(Problem::unlisted("failed", "-pwiki").at("wiki-1")),
        ..OrderResult::default()
    };
    declared("wiki").mask_result(&mut result, |text| text == "wiki-1");
    let problem = result.problem.unwrap();
    assert_eq!([problem.what, problem.r#where], ["-p[redacted]", "wiki-1"]);
}

#[test]
fn a_suspected_value_stays_in_a_name() {
    let mut secrets = Secrets::default();
    secrets.suspect("webapp");
    assert_eq!(secrets.mask("webapp-0: webapp"), "webapp-0: [redacted]");
}

proptest::proptest! {
    #[test]
    fn no_text_around_a_secret_exposes_it(
        secret in "[A-Z0-9ü'\"$\\\\-]{1,12}",
        around in "( \\[\\.\\.\\.\\] |[A-Z0-9ü'\"$\\\\ -]){0,12}",
    ) {
        let masked = declared(&secret).mask_output(&format!("{around}{secret}{around}"));
        proptest::prop_assert!(!masked.contains(&secret), "{masked}");
    }
}
