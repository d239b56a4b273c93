use super::harness::*;
use quorate_artifacts::describe;
use quorate_installer::{licence, testing};
use quorate_proto::v1::ApplicationRelease;
use std::process::Command;

#[tokio::test]
async fn a_vendor_signs_licences_and_is_told_where_a_file_is_wrong() {
    let cli = Harness::new().await;
    let key = cli.run(0, "installer key -o @key").await.out;
    cli.run(1, "installer key -o @key").await.err_has("exists");
    let line = "installer licence --key @key --application a --customer b --expires 1970-01-01 --field n=5 --field v=1.10";
    let signed = licence::verify(&cli.run(0, line).await.out, key.trim(), "a").unwrap();
    assert_eq!(signed.expires_unix, 86_399);
    assert_eq!(
        signed.values()["fields"].to_string(),
        r#"{"n":5,"v":"1.10"}"#
    );

    cli.write("c", "endpoint: 10.0.0.1");
    for (fields, error) in [
        ("version: 1.2", "f, version"),
        ("version: 1.2.0, titel: A", "unknown field `titel`"),
        ("version: 1.2.0, icon: key", "f, icon"),
        ("version: 1.2.0, link: 'javascript:a'", "f, link"),
        ("version: 1.2.0, requirements: {disk: 4}", "needs a unit"),
        ("version: 1.2.0, requirements: {disk: 4 GiB}", "c, endpoint"),
    ] {
        cli.write(
            "f",
            &format!("{{name: a, cluster: c, charts: [{{chart: a}}], {fields}}}"),
        );
        let line = "installer build -f @f --key @key -o @out @debs";
        cli.run(1, line).await.err_has(error);
    }
}

#[tokio::test]
async fn the_launcher_starts_only_an_intact_program() {
    let cli = Harness::new().await;
    let sh = |script: &str| {
        let output = Command::new("sh")
            .args(["-c", script])
            .current_dir(&cli.folder)
            .output()
            .unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    sh(
        r#"mkdir -pm755 p/DEBIAN p/usr/bin; printf '#!/bin/sh\necho "$@"' >p/usr/bin/quorate
          printf 'Package: quorate-coordinator\nVersion: 1\nArchitecture: %s\n' $(dpkg --print-architecture) >p/DEBIAN/control
          dpkg-deb --build p"#,
    );
    let release = ApplicationRelease {
        artifacts: vec![describe(&cli.path("p.deb")).unwrap()],
        ..Default::default()
    };
    std::fs::write(
        cli.path("a"),
        testing::file(1, release, &[&cli.read("p.deb")]),
    )
    .unwrap();
    assert_eq!(sh("sh a --yes"), "installer run a --yes\n");
    assert_contains(&sh("head -c -1 a >b; sh b"), "is incomplete");
    assert_contains(&sh("printf x >>b; sh b"), "has been altered");
    cli.run(1, "installer run @b").await.err_has("altered");
    cli.run(5, "installer run @a --vendor ed25519:00")
        .await
        .err_has("another vendor");
}
