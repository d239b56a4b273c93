//! Resolves a cluster file and compares it with the cluster's current desired state.

use super::{adopted, changes, entrances, restore, security, update, viewers};
use crate::observe::{Observation, dual_stack};
use crate::operations::admission::Admission;
use crate::operations::key_holders::KeyHolders;
use crate::operations::refusals::ineligible_nodes;
use crate::operations::repair::deleted::Deleted;
use crate::shared::Shared;
use quorate_planner::model::{Facts, NodeName, Observed, VirtualIpState};
use quorate_planner::safety::quorum;
use quorate_proto::coordinators::agent_status;
use quorate_proto::helm::Helm;
use quorate_proto::v1::*;
use quorate_spec::resolve::{self, Examined};
use quorate_spec::{Spec, addons, compare, defaults, export};
use quorate_state::{ClusterRecord, desired, images, pending_settings, store_error, updates};
use quorate_store::Key;
use std::cell::LazyCell;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// A resolved cluster file, compared with the current desired state.
pub struct Proposal {
    pub record: ClusterRecord,
    /// What `record` is derived from, and the only thing that it may replace.
    pub base: Option<quorate_store::Entry<ClusterRecord>>,
    /// The cluster file.
    pub text: String,
    /// The file matches the current desired state.
    pub unchanged: bool,
    /// Whether the apply replaces a lost cluster.
    pub restores: bool,
    pub observation: Observation,
    pub refusals: Vec<Problem>,
    /// Warnings about the file itself.
    pub warnings: Vec<String>,
    /// The settings that change on a running cluster, and what restarts for them.
    pub changes: Vec<String>,
}

impl Proposal {
    /// The objects that the apply first puts back.
    pub async fn deleted(&self, admission: &Admission<'_>) -> Result<Deleted, Problem> {
        let stored = self.base.as_ref().map(|entry| &entry.value);
        let Some(stored) = stored.filter(|_| !self.restores && self.refusals.is_empty()) else {
            return Ok(Deleted::default());
        };
        // A comparison with a viewer's file would confirm a guess.
        let next = if viewers::is_viewer(admission.caller) {
            stored
        } else {
            &self.record
        };
        let mut deleted = Deleted::find(admission.shared, stored, &next.spec).await?;
        // Under an earlier release, kube-proxy or CoreDNS may have been replaced without a word in the file.
        deleted.objects.retain(|object| !object.unseen);
        Ok(deleted)
    }
}

pub fn evaluate(
    admission: &Admission<'_>,
    request: &PlanRequest,
) -> Result<Result<Proposal, Vec<Problem>>, Problem> {
    let shared = admission.shared;
    let is_viewer = viewers::is_viewer(admission.caller);
    let (examined, text) = match examine(shared, request, is_viewer)? {
        Ok(examined) => examined,
        Err(problems) => return Ok(Err(problems)),
    };
    let mut spec = examined.spec;
    let mistakes = examined.mistakes;
    let mut warnings = examined.warnings;
    let documents_as_written = examined.documents_as_written;
    let base = shared
        .store
        .entry::<ClusterRecord>(&Key::cluster(&spec.cluster.name));
    let base = base.map_err(store_error)?;
    let mut existing = base.as_ref().map(|entry| entry.value.clone());
    let restores = restore::beginning(admission, request.restore.as_ref(), existing.as_ref())?;
    let lost = existing.take_if(|_| restores.is_some());
    let restored = restores.map(Restore::defaults);
    let kept = restored.or(existing.as_ref().map(|old| old.spec.cluster.defaults()));
    defaults::apply(&mut spec, kept.unwrap_or(defaults::OF_NEW_CLUSTERS));
    let hidden = existing
        .as_ref()
        .filter(|_| is_viewer && request.cluster.is_empty());
    if let Some(old) = hidden {
        spec = viewers::comparable(spec, &old.spec);
        warnings.push(viewers::NOT_COMPARED.to_owned());
    }
    // A running cluster stays manageable with the documents that an earlier release accepted for it.
    let accepted = existing.as_ref().is_some_and(|old| {
        let same = [&documents_as_written, &spec.cluster.kubeadm_documents];
        old.bootstrap_node.is_some() && same.contains(&&old.spec.cluster.kubeadm_documents)
    });
    if !mistakes.is_empty() && (is_viewer || !accepted) {
        return Ok(Err(mistakes));
    }
    let tolerated = mistakes.iter();
    warnings.extend(tolerated.map(|it| format!("{} ({}); {}", it.what, it.r#where, it.next)));
    if let Some(old) = &existing
        && let Some(busy) = admission.conflict(old)
    {
        let remaining = refusals_after_operation(old, &spec);
        return Ok(Err([vec![busy], remaining].concat()));
    }
    // Until the cluster is bootstrapped, every field may change.
    let formed = existing.as_ref().filter(|old| old.bootstrap_node.is_some());
    let mut refusals = formed
        .map(|old| compare::refusals(&old.spec, &spec))
        .unwrap_or_default();
    let stored = formed.map(|old| &old.spec);
    refusals.extend(dual_stack::complete(&mut spec, stored, |it| {
        shared.agents.get(it)
    }));
    warnings.extend(dual_stack::warning(&spec));
    warnings.extend(
        stored
            .into_iter()
            .flat_map(|old| compare::new_provider_ids(old, &spec)),
    );
    if let Some(old) = stored {
        spec.keep_traefik_of(old);
    }
    let images = images::digest(&spec, &*shared.artifacts);
    let unchanged = existing.as_ref().is_some_and(|old| {
        let mut stored = old.spec.clone();
        if stored.cluster.kubeadm_documents == documents_as_written {
            stored.documents.own = spec.documents.own.clone();
            stored.cluster.kubeadm_documents = stored.documents.render();
        }
        hidden.is_none() && stored == spec && old.images == images
    });
    let known_nodes: BTreeSet<String> = existing
        .iter()
        .flat_map(|old| old.spec.nodes.iter().map(|node| node.config.name.clone()))
        .collect();
    refusals.extend(ineligible_nodes(shared, admission.caller, &spec));
    let holders = KeyHolders::load(&shared.store)?;
    // Its customer has no other choice of machines.
    let is_application = request.attachments.contains_key(quorate_spec::APPLICATION);
    for name in spec.nodes.iter().map(|node| &node.config.name) {
        if !is_application && shared.cluster_of(name).is_none() && holders.contains(name)? {
            warnings.push(format!("{name} is a coordinator's machine: as a node, it lets operators and privileged pods read the key of the coordinator's CA"));
        }
    }
    let switches = formed.is_some_and(|old| old.spec.cluster.node_local != spec.cluster.node_local);
    let mut record = match (existing.clone(), restores) {
        (_, Some(it)) => {
            refusals.extend(restore::refusals(shared, it, &spec, lost.as_ref()));
            warnings.extend(restore::warnings(it, &spec, lost.as_ref()));
            restore::record(shared, it, spec, lost.as_ref())
        }
        (Some(old), None) => ClusterRecord {
            addons_changed: (old.spec.manifests != spec.manifests)
                .then_some(old.revision)
                .or(old.addons_changed),
            spec,
            uploaded_documents: (old.uploaded_documents)
                .or(Some(old.spec.cluster.kubeadm_documents)),
            ..old
        },
        (None, None) => ClusterRecord::new(shared.new_id().to_string().to_ascii_lowercase(), spec),
    };
    record.endpoint.switching_nodes |= switches;
    record.images = images;
    if let Some(old) = existing.as_ref().filter(|_| !unchanged && hidden.is_none()) {
        refusals.extend(adopted::change(old, &mut record, &mut warnings));
    }
    let mut seen = Observation::of(shared, &record)?;
    refusals.extend(unreachable(&seen.facts, &record.spec, &known_nodes));
    if let Some(old) = formed {
        refusals.extend(virtual_ip_in_use(&seen.facts, &old.spec, &record.spec));
    }
    refusals.extend(entrances::refusals(existing.as_ref(), &record, seen.now));
    warnings.extend(entrances::warnings(existing.as_ref(), &record));
    refusals.extend(lacks_helm(shared, &record.spec).filter(|_| seen.desired.manifests.is_some()));
    if let Some(old) = &existing {
        record.in_effect = pending_settings::after_apply(old, &record.spec, &seen.facts);
    }
    let mut changes = Vec::new();
    if let Some(old) = formed {
        let begun = update::begin(admission, old, &mut record, &seen.facts, &mut warnings);
        refusals.extend(begun);
        refusals.extend(security::change(old, &record, &mut warnings));
        seen.desired.update = updates::desired(&record);
        // The nodes were prepared for the update that this one supersedes.
        for node in seen.facts.nodes.values_mut() {
            if let Observed::Known(markers) = &mut node.markers {
                markers.update_prepared = false;
            }
        }
        changes = changes::lines(old, &record, &seen.desired.update);
        let work = &seen.desired.update;
        let agents = shared.agents_of(&record);
        changes.extend(adopted::removed_files(old, &record, work, &agents));
    }
    Ok(Ok(Proposal {
        text,
        changes,
        record,
        base,
        unchanged,
        restores: restores.is_some(),
        observation: seen,
        refusals,
        warnings,
    }))
}

/// Resolves the request's file, or the file that results from its change of the version.
fn examine(
    shared: &Shared,
    request: &PlanRequest,
    is_viewer: bool,
) -> Result<Result<(Examined, String), Vec<Problem>>, Problem> {
    if !request.cluster.is_empty() {
        let record = shared.cluster_entry(&request.cluster)?.value;
        let applied: Option<String> = shared.store.read(&Key::source(&record.name))?;
        let examined = export::with_version(&record.spec, applied.as_deref(), &request.version);
        return Ok(match is_viewer {
            true => viewers::without_remarks(examined),
            false => examined,
        });
    }
    let mut attachments = request.attachments.clone();
    for source in addons::sources(&request.file) {
        if let Entry::Vacant(entry) = attachments.entry(source.key())
            && let Some(content) = shared
                .artifacts
                .read_addon(&source)
                .and_then(|it| source.attachment(it))
        {
            entry.insert(content);
        }
    }
    // Read only if a node has no address in the file.
    let stored = LazyCell::new(|| stored_addresses(shared, &request.file));
    let known = |name: &str| default_address(shared, &stored, name);
    let examined = resolve::examine(&request.file, &attachments, &known);
    Ok(examined.map(|it| (it, request.file.clone())))
}

/// The address of a node that has none in the file. A node of a bootstrapped cluster keeps its address, even if its agent now lists another
/// one first.
fn default_address(
    shared: &Shared,
    stored: &BTreeMap<String, String>,
    node: &str,
) -> Option<String> {
    let agent = shared.agents.get(node);
    let host = agent.as_ref().and_then(|agent| agent.host());
    let reported = host.map_or(&[][..], |host| &host.addresses);
    let kept = stored.get(node);
    let kept = kept.filter(|it| reported.is_empty() || reported.contains(it));
    kept.or(reported.first()).cloned()
}

/// The addresses of the nodes of the formed cluster that `file` describes.
fn stored_addresses(shared: &Shared, file: &str) -> BTreeMap<String, String> {
    let name = quorate_spec::file::parse(file).ok().map(|it| it.name);
    let record = name.and_then(|name| shared.cluster(&name).ok().flatten());
    let formed = record.iter().filter(|it| it.bootstrap_node.is_some());
    let nodes = formed.flat_map(|it| it.spec.nodes.iter().map(|node| &node.config));
    nodes
        .map(|it| (it.name.clone(), it.address.clone()))
        .collect()
}

/// Refuses new nodes that are not connected, because a voter that never starts lowers the failure tolerance.
fn unreachable(facts: &Facts, spec: &Spec, known: &BTreeSet<String>) -> Vec<Problem> {
    let voters = spec.etcd_members().count();
    let mut problems = Vec::new();
    for node in &spec.nodes {
        let name = &node.config.name;
        let seen = facts.node(&NodeName(name.clone()));
        if seen.connected || known.contains(name) {
            continue;
        }
        let (cause, next) = match seen.enrolled {
            true => ("its agent is not connected", agent_status(name)),
            false => (
                "it is not enrolled",
                format!(
                    "quorate token create --node {name}, then run the command that it prints on {name}"
                ),
            ),
        };
        let what = format!("{name} cannot be reached: {cause}");
        let mut problem = Problem::new(Code::RefusedUnreachable, what).at(name);
        if spec.holds_etcd(&node.config) {
            problem = problem.because(format!(
                "{voters} voters need {} healthy ones, and a voter that never starts lowers the failure tolerance",
                quorum::quorum(voters)
            ));
        }
        problems.push(problem.next(next));
    }
    problems
}

/// Refuses to take away the virtual IP that is the endpoint, unless it is known that quorate has never brought it up.
fn virtual_ip_in_use(facts: &Facts, old: &Spec, new: &Spec) -> Option<Problem> {
    let may_run = old.balancers().any(|node| {
        let balancer = facts
            .node(&NodeName(node.config.name.clone()))
            .balancer
            .known();
        balancer.is_none_or(|it| it.virtual_ip != VirtualIpState::Off)
    });
    compare::virtual_ip(old, new).filter(|_| may_run)
}

/// Any control plane may have to install the charts.
fn lacks_helm(shared: &Shared, spec: &Spec) -> Option<Problem> {
    let agents = spec
        .members()
        .filter_map(|it| shared.agents.get(&it.config.name));
    let mut platforms = agents.filter(|_| spec.has_charts()).map(|it| it.platform());
    let problem = platforms.find_map(|platform| {
        let what = format!(
            "the add-ons include a chart, and the artifacts have no helm binary for {}",
            platform.architecture
        );
        let next =
            "quorate artifacts pull -f FILE, or add your own: quorate artifacts add PATH/helm";
        match shared
            .artifacts
            .choose(&desired::needs_helm(platform))
            .pop()
        {
            None => Some(Problem::new(Code::RefusedMissingHelm, what).next(next)),
            // A binary that could not run where it was added is checked by the agent.
            Some(helm) if helm.version.is_empty() => None,
            Some(helm) => Helm::of(&helm.version).err(),
        }
    })?;
    Some(Problem {
        code: Code::RefusedMissingHelm.into(),
        ..problem.at("cluster file, kubernetes.addons")
    })
}

/// The refusals that will still apply after the running rotation or renewal, so that the operator sees them without waiting.
pub fn refusals_after_operation(record: &ClusterRecord, file: &Spec) -> Vec<Problem> {
    let mut spec = record.spec.clone();
    match record.active.endpoint_rotation() {
        Some(rotation) => spec.cluster.endpoint = Some(desired::endpoint(&rotation.target)),
        None if record.active.renewal().is_some() => {}
        // A node that is being removed is still in the record, so the comparison would be wrong.
        None => return Vec::new(),
    }
    compare::refusals(&spec, file)
}
