//! Asks the programs that an update brings whether they accept their flags and feature gates. None of them starts.

use crate::containerd;
use crate::context::Context;
use crate::findings::{fatal, ok};
use crate::host::tool::{Output, Tool};
use crate::host::{files, service};
use crate::kubeadm::baseline;
use crate::kubeadm::command::KUBEADM;
use crate::kubeadm::config::Config;
use crate::kubeadm::kubelet::UNIT;
use crate::kubeadm::user_settings::Documents;
use crate::orders::install::next_programs::{KUBELET, NextPrograms};
use quorate_proto::v1::{CheckName, Code, Finding, Problem};
use serde_json::Value;

const OF_KUBELET: CheckName = CheckName::KubeletFlags;
const OF_SERVERS: CheckName = CheckName::ControlPlaneFlags;
const DEFAULTS: &str = "/etc/default/kubelet";
const EXTRA_ARGS: &str = "KUBELET_EXTRA_ARGS=";
/// The kubelet validates its flags and feature gates, and then fails to read this file, which cannot exist.
const NO_CONFIG: &str = "/dev/null/none";
const CONTAINER: &str = "quorate-flags";
const SERVERS: [(&str, &str); 3] = [
    ("apiServer", "kube-apiserver"),
    ("controllerManager", "kube-controller-manager"),
    ("scheduler", "kube-scheduler"),
];

/// Flags, and where the user can change them.
type Source = (String, Vec<String>);

pub async fn kubelet(
    context: &Context,
    next: &NextPrograms,
    config: &Config,
) -> Result<Finding, Problem> {
    let generated = match baseline::next_kubelet(context, &next.program(KUBEADM), config).await {
        Ok(generated) => generated,
        // kubeadm's patches may be among the files that the update has yet to write.
        Err(problem) => return Ok(unchecked(OF_KUBELET, KUBELET, problem.what)),
    };
    let text = |name: &str| generated.get(name).map_or("", String::as_str);
    let settings: Value = quorate_proto::yaml::from_str(text("config.yaml")).unwrap_or_default();
    let mut own = Vec::from_iter(gates(&settings["featureGates"]));
    own.extend(variable(text("kubeadm-flags.env"), "KUBELET_KUBEADM_ARGS=").unwrap_or_default());
    let mut sources = vec![(
        "kubernetes.config or the node's files in /var/lib/kubelet".to_owned(),
        own,
    )];
    sources.extend(extra_args(context).await);
    // kube-proxy has the kubelet's list of feature gates.
    let documents = Documents::of(context.cluster()?)?;
    let proxy = documents
        .field("KubeProxyConfiguration", &["featureGates"])
        .and_then(gates);
    sources.extend(proxy.map(|it| ("the KubeProxyConfiguration".to_owned(), vec![it])));
    Ok(ask_kubelet(&next.program(KUBELET), config.version(), sources).await)
}

/// The sources are added one by one, because a flag may need the feature gate of an earlier one.
async fn ask_kubelet(program: &str, version: &str, sources: Vec<Source>) -> Finding {
    let mut flags = Vec::new();
    for (place, more) in sources {
        flags.extend(more);
        // A last flag that lacks its value would take the first of these two for it.
        let stop = [NO_CONFIG; 2].map(|it| format!("--config={it}"));
        match Tool::new(program)
            .args(flags.clone())
            .args(stop)
            .run()
            .await
        {
            Ok(output) if output.stderr.contains(NO_CONFIG) => {}
            Ok(output) => return refused(OF_KUBELET, KUBELET, version, &place, &output),
            Err(problem) => return unchecked(OF_KUBELET, KUBELET, problem.what),
        }
    }
    ok(
        OF_KUBELET,
        "the kubelet accepts its flags and feature gates",
    )
}

/// The environment file overrides the unit's own variables.
async fn extra_args(context: &Context) -> Option<Source> {
    let file = files::text_or_empty(&context.paths.at(DEFAULTS));
    if let Some(flags) = variable(&file, EXTRA_ARGS) {
        return Some((DEFAULTS.to_owned(), flags));
    }
    let unit = words(&service::property(UNIT, "Environment").await.ok()?);
    let flags = unit.iter().find_map(|it| it.strip_prefix(EXTRA_ARGS))?;
    Some((
        "the drop-ins of the kubelet's unit".to_owned(),
        words(flags),
    ))
}

/// Runs each of these `images` that has `extraArgs` with them and `--version`, which takes effect once they are parsed.
pub async fn servers(context: &Context, images: &[String]) -> Result<Vec<Finding>, Problem> {
    let cluster = context.cluster()?;
    let documents = Documents::of(cluster)?;
    let mut found = Vec::new();
    for (key, program) in SERVERS {
        let given = documents
            .field("ClusterConfiguration", &[key, "extraArgs"])
            .map_or(Ok(&[][..]), crate::yaml::list)
            .map_err(|reason| crate::context::malformed(format!("{key}.extraArgs {reason}")))?;
        let image = images
            .iter()
            .find(|it| it.contains(&format!("/{program}:")));
        let Some(image) = image.filter(|_| !given.is_empty()) else {
            continue;
        };
        let flag = |it: &Value| {
            Some(format!(
                "--{}={}",
                it["name"].as_str()?,
                it["value"].as_str()?
            ))
        };
        // An interrupted check may have left its container.
        let _ = containerd::ctr(&["containers", "delete", CONTAINER])
            .run()
            .await;
        let run = containerd::ctr(&["run", "--rm", image, CONTAINER, program, "--version"]);
        let place = format!("{key}.extraArgs of the ClusterConfiguration");
        found.push(match run.args(given.iter().filter_map(flag)).run().await {
            Ok(output) if output.success() => {
                ok(OF_SERVERS, format!("{program} accepts its flags"))
            }
            Ok(output) if is_about_flags(&reason(&output)) => {
                refused(OF_SERVERS, program, &cluster.version, &place, &output)
            }
            Ok(output) => unchecked(OF_SERVERS, program, reason(&output)),
            Err(problem) => unchecked(OF_SERVERS, program, problem.what),
        });
    }
    Ok(found)
}

/// Other failures may be containerd's, or come from the files that the container lacks.
fn is_about_flags(reason: &str) -> bool {
    ["unknown flag", "feature gate"]
        .iter()
        .any(|it| reason.contains(it))
}

fn refused(
    check: CheckName,
    program: &str,
    version: &str,
    place: &str,
    output: &Output,
) -> Finding {
    let problem = Problem::new(
        Code::FlagRefused,
        format!("{program} {version} would not start"),
    );
    let next = format!("remove or replace that setting in {place}");
    fatal(check, problem.because(reason(output)).next(next))
}

fn unchecked(check: CheckName, program: &str, cause: String) -> Finding {
    let what = format!("cannot check the flags of {program} in advance");
    Problem::new(Code::FlagsUnchecked, what)
        .because(cause)
        .warning(check)
}

/// The last line of a Kubernetes program's errors, without the prefix of its log.
fn reason(output: &Output) -> String {
    let last = output
        .stderr
        .lines()
        .rfind(|it| !it.trim().is_empty())
        .unwrap_or_default();
    let error = last.split_once(" err=").map_or(last, |it| it.1);
    error.trim_matches('"').to_owned()
}

fn gates(map: &Value) -> Option<String> {
    let pairs = Vec::from_iter(
        map.as_object()?
            .iter()
            .map(|(name, on)| format!("{name}={on}")),
    );
    (!pairs.is_empty()).then(|| format!("--feature-gates={}", pairs.join(",")))
}

/// The arguments that systemd makes of the last assignment in an environment file.
fn variable(file: &str, assignment: &str) -> Option<Vec<String>> {
    let lines = file
        .lines()
        .map(str::trim_start)
        .filter(|it| !it.starts_with(['#', ';']));
    let text = format!("\n{}", Vec::from_iter(lines).join("\n")).replace("\\\n", " ");
    let value = text.rsplit_once(&format!("\n{assignment}"))?.1;
    let value = value.trim_start_matches([' ', '\t']);
    Some(match value.starts_with(['"', '\'']) {
        true => words(words(value).first().map_or("", String::as_str)),
        false => words(value.lines().next().unwrap_or_default()),
    })
}

/// Splits at whitespace outside quotes, and removes those and the backslashes.
fn words(text: &str) -> Vec<String> {
    let mut all = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut chars = text.chars();
    while let Some(next) = chars.next() {
        match next {
            _ if quote.is_none() && next.is_whitespace() => all.extend(word.take()),
            _ if quote == Some(next) => quote = None,
            '"' | '\'' if quote.is_none() => {
                (quote, _) = (Some(next), word.get_or_insert_default())
            }
            '\\' => word.get_or_insert_default().extend(chars.next()),
            _ => word.get_or_insert_default().push(next),
        }
    }
    all.extend(word);
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fault_injection;
    use quorate_proto::v1::Severity;

    #[test]
    fn an_environment_file_is_read_as_systemd_does() {
        for (file, expected) in [
            ("A=--a=1 --b 2\nB=--c", Some(vec!["--a=1", "--b", "2"])),
            (
                "A=--old\nA=\"--a='x y' \\\n  --b\n --c\"\nB=1",
                Some(vec!["--a=x y", "--b", "--c"]),
            ),
            ("A=--a=\"x<1\"", Some(vec!["--a=x<1"])),
            ("A=\nB=--c", Some(vec![])),
            ("A=\"\"\nB=--c", Some(vec![])),
            ("#A=--a\nBA=--c", None),
        ] {
            let expected = expected.map(|it| Vec::from_iter(it.into_iter().map(str::to_owned)));
            assert_eq!(variable(file, "A="), expected, "{file}");
        }
    }

    /// The errors are those of kubelet 1.34.3.
    #[tokio::test]
    async fn a_removed_flag_or_feature_gate_is_refused_with_its_place() {
        let play = |words: &[&str], _: &str| {
            let error = match words.join(" ") {
                line if line.contains("--gone") => {
                    "failed to parse kubelet flag: unknown flag: --gone"
                }
                line if line.contains("Gone=true") => {
                    "failed to set feature gates from initial flags-based config: unrecognized feature gate: Gone"
                }
                _ => "failed to load kubelet config file, path: /dev/null/none",
            };
            let stderr = format!(
                "Flag --v has been deprecated\nE1228 1 run.go:72] \"command failed\" err=\"{error}\"\n"
            );
            Some(Output {
                stderr,
                ..Output::fake(1, "")
            })
        };
        fault_injection::begin(|_| true, play, None);
        let ask = async |gate: &str, flag: &str| {
            let own = Vec::from_iter(gates(&serde_json::json!({gate: true})));
            let sources = vec![("file".to_owned(), own), (DEFAULTS.to_owned(), words(flag))];
            ask_kubelet(KUBELET, "v1.34.3", sources).await
        };
        let found = [
            ask("Kept", "--v=2").await,
            ask("Gone", "").await,
            ask("Kept", "--gone").await,
        ];
        fault_injection::end();
        assert_eq!(
            found.each_ref().map(Finding::severity),
            [Severity::Ok, Severity::Fatal, Severity::Fatal]
        );
        let [_, gate, flag] = found.map(|it| it.problem.unwrap_or_default());
        assert!(gate.cause.ends_with("feature gate: Gone") && gate.next.ends_with("in file"));
        assert_eq!(
            flag.cause,
            "failed to parse kubelet flag: unknown flag: --gone"
        );
        assert!(flag.next.ends_with(DEFAULTS));
    }
}
