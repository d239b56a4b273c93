//! What a changed cluster file means for a cluster that was adopted (pure).

use crate::engine::observe::versions::named;
use crate::engine::state::ClusterRecord;
use crate::spec::{Spec, adopted};
use quorate_proto::v1::{Problem, UnreadSetting};

/// The entry in `ignorePreflightErrors` that gives up the settings that could not be read.
const CHECK: &str = "UnreadSettings";

/// Notes the change in `record`. Returns the refusals: the first change must not drop what the adoption could not read.
pub fn change(
    old: &ClusterRecord,
    record: &mut ClusterRecord,
    warnings: &mut Vec<String>,
) -> Vec<Problem> {
    let (spec, Some(adoption)) = (&record.spec, &mut record.adoption) else {
        return Vec::new();
    };
    let edited = adoption.edited.iter().map(String::as_str);
    let edited = Vec::from_iter(edited.filter(|it| spec.node(it).is_some()));
    if !edited.is_empty()
        && spec
            .members()
            .any(|it| old.spec.node(&it.config.name).is_none())
    {
        warnings.push(format!(
            "new control planes do not get the edits of the static pods on {}; `quorate check` lists them, and kubernetes.config gives them to all",
            named(&edited)
        ));
    }
    let mut ignored = spec.cluster.ignore_preflight_errors.iter();
    if std::mem::replace(&mut adoption.changed, true)
        || ignored.any(|it| it.eq_ignore_ascii_case(CHECK))
    {
        return Vec::new();
    }
    let refusal = |setting: &UnreadSetting| {
        let (what, next) = adopted::describe_unread(*setting, &record.name);
        Problem::new("refused-change", what)
            .at("cluster file")
            .because("new and updated nodes would go without them")
            .next(format!(
                "{next}; to give them up, add {CHECK} to ignorePreflightErrors"
            ))
    };
    adoption
        .unread
        .iter()
        .filter(|it| !has(spec, **it))
        .map(refusal)
        .collect()
}

fn has(spec: &Spec, setting: UnreadSetting) -> bool {
    match setting {
        UnreadSetting::Files => !spec.files.is_empty(),
        UnreadSetting::Proxy => spec.access.proxy.is_some(),
        UnreadSetting::Containerd => {
            !spec.access.registries.is_empty()
                || spec.containerd.iter().any(|it| !it.drop_ins.is_empty())
        }
        UnreadSetting::ConfigMaps | UnreadSetting::Unspecified => false,
    }
}
