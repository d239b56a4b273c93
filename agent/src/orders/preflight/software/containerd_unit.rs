//! Checks that containerd's unit reads the configuration file that quorate writes.

use crate::containerd::CONFIG;
use crate::host::{flags, service};
use crate::paths::Paths;
use quorate_proto::v1::{CheckName, Code, Finding, Problem};

/// Returns a finding only if the unit names another file. For a node that has joined already, it is a warning.
pub async fn check(paths: &Paths, joined: bool) -> Option<Finding> {
    let start = service::property("containerd.service", "ExecStart").await;
    evaluate(paths, &start.ok()?, joined)
}

fn evaluate(paths: &Paths, start: &str, joined: bool) -> Option<Finding> {
    const NAME: CheckName = CheckName::ContainerdConfig;
    // A shell that starts containerd has a `-c` of its own.
    let (_, arguments) = start.split_once("argv[]=")?.1.split_once("containerd")?;
    let file = flags::value(arguments, &["--config", "-config", "-c"])?;
    let named = paths.at(file);
    let ours = paths.at(CONFIG);
    if named == ours || named.canonicalize().is_ok_and(|target| target == ours) {
        return None;
    }
    let what =
        format!("containerd's unit reads {file}, so quorate's settings in {CONFIG} have no effect");
    let problem = Problem::new(Code::ContainerdOtherConfig, what)
        .at("containerd.service")
        .because("its ExecStart passes --config with another path")
        .next(format!("move the settings to {CONFIG} and remove --config from the unit, or add {NAME} to ignorePreflightErrors to configure containerd yourself"));
    Some(problem.fatal_if(!joined, NAME))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity::{Fatal, Warning};

    #[test]
    fn another_configuration_file_is_named() {
        let paths = Paths::under("/nonexistent");
        for (command, joined, expected) in [
            ("/usr/bin/containerd", false, None),
            ("/bin/sh -c /usr/bin/containerd", false, None),
            ("containerd -c /etc/containerd/config.toml", false, None),
            ("containerd --config /srv/c.toml", false, Some(Fatal)),
            ("containerd --config=/srv/c.toml", true, Some(Warning)),
        ] {
            let start = format!("{{ path=/usr/bin/containerd ; argv[]={command} ; pid=0 }}");
            let severity = evaluate(&paths, &start, joined).map(|it| it.severity());
            assert_eq!(severity, expected, "{command}");
        }
        assert!(evaluate(&paths, "", false).is_none());
    }
}
