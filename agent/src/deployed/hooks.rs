//! What the annotations of a Helm hook say. Pure.

use serde_json::Value;

pub const EVENTS: &str = "helm.sh/hook";
const DELETE_POLICY: &str = "helm.sh/hook-delete-policy";

fn annotation<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object["metadata"]["annotations"][key].as_str()
}

fn words(object: &Value, key: &str) -> Vec<String> {
    let words = annotation(object, key).unwrap_or_default().split(',');
    let words = words.map(|word| word.trim().to_lowercase());
    words.filter(|word| !word.is_empty()).collect()
}

fn runs_at(hook: &Value, command: &str) -> bool {
    let events = words(hook, EVENTS);
    events.iter().any(|event| event.ends_with(command))
}

pub fn is_hook(object: &Value) -> bool {
    annotation(object, EVENTS).is_some()
}

/// The others are tests, or belong to an uninstallation.
pub fn runs_in_a_change(hook: &Value) -> bool {
    let commands = ["-install", "-upgrade", "-rollback"];
    commands.iter().any(|command| runs_at(hook, command))
}

pub fn runs_at_rollback(hook: &Value) -> bool {
    runs_at(hook, "-rollback")
}

pub fn runs_only_at_installation(hook: &Value) -> bool {
    runs_at(hook, "-install") && !runs_at(hook, "-upgrade")
}

/// Whether Helm deletes the object of an earlier run before it runs the hook.
pub fn is_replaced(hook: &Value) -> bool {
    let policies = words(hook, DELETE_POLICY);
    policies.is_empty() || policies.iter().any(|one| one == "before-hook-creation")
}

/// Whether Helm deletes the object once the hooks have succeeded.
pub fn is_temporary(hook: &Value) -> bool {
    let policies = words(hook, DELETE_POLICY);
    policies.iter().any(|one| one == "hook-succeeded")
}
