//! A chart as Helm has rendered it.

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chart {
    /// In the order in which Helm applies them.
    pub objects: Vec<Object>,
    /// In the order in which Helm runs them.
    pub hooks: Vec<Hook>,
}

impl Chart {
    pub fn object(&self, name: &str) -> Option<&Object> {
        self.objects.iter().find(|object| object.name == name)
    }

    pub fn hooks_at(&self, event: HookEvent) -> impl Iterator<Item = &Hook> {
        let hooks = self.hooks.iter();
        hooks.filter(move |hook| hook.events.contains(&event))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// It is unique among all kinds.
    pub name: String,
    pub kind: Kind,
    /// It stands for whatever differs between versions.
    pub content: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    ConfigMap,
    /// A volume claim. It holds data.
    Claim,
    Deployment(Pods),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pods {
    Serve,
    Crash,
    /// The API server refuses the Deployment.
    Invalid,
}

/// A Job that Helm runs before or after it applies the objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hook {
    pub name: String,
    pub events: Vec<HookEvent>,
    pub delete_policies: Vec<DeletePolicy>,
    pub lasts_ms: u64,
    pub fails: bool,
}

impl Hook {
    /// Without any policy, Helm deletes the Job of an earlier run.
    pub fn has_policy(&self, policy: DeletePolicy) -> bool {
        match self.delete_policies.is_empty() {
            true => policy == DeletePolicy::BeforeHookCreation,
            false => self.delete_policies.contains(&policy),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HookEvent {
    PreInstall,
    PostInstall,
    PreUpgrade,
    PostUpgrade,
    PreRollback,
    PostRollback,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletePolicy {
    BeforeHookCreation,
    HookSucceeded,
    HookFailed,
}
