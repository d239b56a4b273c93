use super::*;

/// Each argument is named for its kind, and exists if the command has its placeholder.
fn command(elements: &[&str]) -> ApplicationCommand {
    let is_used = |kind: &&str| elements.concat().contains(&format!("{{{kind}}}"));
    let argument = |kind: &str| CommandArgument {
        name: kind.to_owned(),
        kind: kind.to_owned(),
        choices: Vec::from_iter((kind == "choice").then(|| "--all".to_owned())),
        ..CommandArgument::default()
    };
    let kinds = ["text", "integer", "boolean", "choice", "secret"].into_iter();
    ApplicationCommand {
        name: "report".to_owned(),
        command: elements.iter().map(|it| (*it).to_owned()).collect(),
        arguments: kinds.filter(is_used).map(argument).collect(),
        ..ApplicationCommand::default()
    }
}

fn invoke(command: &ApplicationCommand, given: &[(&str, &str)]) -> Result<Invocation, Problem> {
    let given = given.iter().map(|(a, b)| (a.to_string(), b.to_string()));
    Invocation::new(command, &given.collect())
}

#[test]
fn a_value_stays_inside_its_element() {
    let command = command(&["run", "{text}", "--key={secret}", "{print $1}", "{choice}"]);
    let text = "a b; $(reboot) '{secret}'";
    let given = [("text", text), ("secret", "-hunter2"), ("choice", "--all")];
    let invocation = invoke(&command, &given).unwrap();
    assert_eq!(
        invocation.argv,
        ["run", text, "--key=-hunter2", "{print $1}", "--all"]
    );
    assert_eq!(invocation.secrets, ["-hunter2"]);
    assert_eq!(
        invocation.description,
        format!(r#"report text="{text}" choice="--all" secret=[redacted]"#)
    );
}

#[test]
fn without_a_value_an_option_is_left_out_and_a_position_is_kept() {
    let mut command = command(&["run", "--user={text}", "{secret}", "{integer}"]);
    command.arguments[1].default_value = Some("10".to_owned());
    let argv = invoke(&command, &[("text", "")]).unwrap().argv;
    assert_eq!(argv, ["run", "", "10"]);
    command.arguments[0].required = true;
    let problem = invoke(&command, &[]).err().unwrap();
    assert_eq!(problem.what, "the argument text is required");
}

#[test]
fn an_invalid_value_is_refused_and_not_quoted() {
    let command = command(&[
        "run",
        "{secret}{text}",
        "{integer}",
        "{boolean}",
        "{choice}",
    ]);
    let long = "sesame".repeat(1000);
    for (name, value, what) in [
        ("text", "--sesame", "begins with a dash"),
        ("secret", "-sesame", "begins with a dash"),
        ("integer", "-5", "begins with a dash"),
        ("integer", "sesame", "no whole number"),
        ("boolean", "sesame", "does not take"),
        ("choice", "sesame", "does not take"),
        ("text", "sesame\nroot:x", "control character"),
        ("text", long.as_str(), "longer than"),
        ("sesame", "x", "no such argument"),
    ] {
        let problem = invoke(&command, &[(name, value)]).err().unwrap();
        assert!(problem.what.contains(what), "{problem}");
        assert!(!format!("{problem:?}").contains("sesame"), "{problem}");
    }
}

#[test]
fn the_build_refuses_a_placeholder_that_would_become_code_or_an_option() {
    let cases: [(&[&str], &str); 11] = [
        (&["sh", "-c", "echo {text}"], "pass it as \"$1\""),
        (
            &["/bin/bash", "-ec", "head -{integer}"],
            "pass it as \"$1\"",
        ),
        (
            &["env", "bash", "-o", "pipefail", "-c", "{text}"],
            "as code",
        ),
        (&["sh", "-c", "--", "echo {secret}"], "as code"),
        (&["su", "git", "-c", "gitea {text}"], "su would run"),
        (&["python3.12", "-c", "print('{text}')"], "python would run"),
        (&["psql", "--command=select '{text}'"], "psql would run"),
        (&["{text}"], "the program must not"),
        (&["run", "--{text}"], "name of an option"),
        (&["run", "{usr}"], "no argument named usr"),
        (&[], "must begin with a program"),
    ];
    for (elements, what) in cases {
        let mistake = rules::check(&command(elements)).unwrap_err();
        assert!(mistake.what.contains(what), "{mistake:?}");
    }
    let allowed: [&[&str]; 6] = [
        &["sh", "-c", "echo \"${1}\"", "sh", "{text}"],
        &["sh", "-c", "echo \"$0\"", "{text}"],
        &["sh", "/report.sh", "-c", "{text}"],
        &["psql", "-c", "select 1 limit {integer}"],
        &["mysql", "-p{secret}"],
        &["run", "--{boolean}"],
    ];
    for elements in allowed {
        assert_eq!(rules::check(&command(elements)), Ok(()), "{elements:?}");
    }
}

#[test]
fn the_build_refuses_an_argument_that_cannot_work() {
    type Change = fn(&mut ApplicationCommand);
    let cases: [(Change, &str); 6] = [
        (
            |it| it.command.truncate(2),
            "lacks the placeholder {secret}",
        ),
        (
            |it| it.arguments.push(it.arguments[0].clone()),
            "another argument",
        ),
        (
            |it| it.arguments[0].default_value = Some("ten".into()),
            "the default is invalid",
        ),
        (
            |it| it.arguments[0].choices = vec!["1".into()],
            "has choices",
        ),
        (
            |it| it.arguments[1].default_value = Some("x".into()),
            "takes no default",
        ),
        (
            |it| (it.support_bundle, it.arguments[0].required) = (true, true),
            "support bundle",
        ),
    ];
    for (change, what) in cases {
        let mut command = command(&["run", "{integer}", "{secret}"]);
        change(&mut command);
        let mistake = rules::check(&command).unwrap_err();
        assert!(mistake.what.contains(what), "{mistake:?}");
    }
}

#[test]
fn a_release_carries_its_commands_in_an_attachment() {
    let mut release = ApplicationRelease::default();
    ship(&[], &mut release);
    assert!(release.attachments.is_empty() && of(&release).is_empty());
    let commands = [command(&["run", "{text}"])];
    ship(&commands, &mut release);
    assert_eq!(of(&release), commands);
}
