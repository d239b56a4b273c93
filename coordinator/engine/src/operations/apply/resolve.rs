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
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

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
        // A viewer's file is not compared, because the result would confirm a guess at the stored settings.
        let next = if viewers::is_viewer(admission.caller) {
            stored
        } else {
            &self.record
        };
        let mut deleted = Deleted::find(admission.shared, stored, &next.spec).await?;
        // An apply puts back no object that was never seen, because the user may have replaced kube-proxy or CoreDNS without a word in the file.
        deleted.objects.retain(|object| !object.unseen);
        Ok(deleted)
    }
}

/// The inner error has the refusals of a file for which there is no plan to show.
pub fn evaluate(
    admission: &Admission<'_>,
    request: &PlanRequest,
) -> Result<Result<Proposal, Vec<Problem>>, Problem> {
    let shared = admission.shared;
    let is_viewer = viewers::is_viewer(admission.caller);
    let (mut file, text) = match examine(shared, request, is_viewer)? {
        Ok(examined) => examined,
        Err(problems) => return Ok(Err(problems)),
    };
    let key = Key::cluster(&file.spec.cluster.name);
    let base = shared.store.entry(&key).map_err(store_error)?;
    let stored = base.as_ref().map(|entry| &entry.value);
    let backup = restore::beginning(admission, request.restore.as_ref(), stored)?;
    // A restore replaces the stored cluster, and any other apply changes it. Until it is formed, every field may change.
    let existing = stored.filter(|_| backup.is_none());
    let formed = existing.filter(|old| old.bootstrap_node.is_some());
    let kept = existing.map(|old| old.spec.cluster.defaults());
    let kept = kept.or(backup.map(Restore::defaults));
    defaults::apply(&mut file.spec, kept.unwrap_or(defaults::OF_NEW_CLUSTERS));
    let hides_settings = is_viewer && request.cluster.is_empty();
    if let Some(old) = existing.filter(|_| hides_settings) {
        file.spec = viewers::comparable(file.spec, &old.spec);
        file.warnings.push(viewers::NOT_COMPARED.to_owned());
    }
    // Mistakes in the documents that a cluster already runs with are only warnings, so that it stays manageable.
    let documents = [
        &file.documents_as_written,
        &file.spec.cluster.kubeadm_documents,
    ];
    let is_in_use =
        formed.is_some_and(|old| documents.contains(&&old.spec.cluster.kubeadm_documents));
    if !file.mistakes.is_empty() && (is_viewer || !is_in_use) {
        return Ok(Err(file.mistakes));
    }
    if let Some(old) = existing
        && let Some(busy) = admission.conflict(old)
    {
        let remaining = refusals_after_operation(old, &file.spec);
        return Ok(Err([vec![busy], remaining].concat()));
    }
    let mut warnings = std::mem::take(&mut file.warnings);
    let tolerated = file.mistakes.iter();
    warnings.extend(tolerated.map(|it| format!("{} ({}); {}", it.what, it.r#where, it.next)));
    let earlier = stored.map(|old| &old.spec);
    images::choose_traefik(&mut file.spec, earlier, &*shared.artifacts);
    let mut refusals = complete(shared, formed, &mut file.spec, &mut warnings);
    refusals.extend(ineligible_nodes(shared, admission.caller, &file.spec));
    // An application gets no such warning, because its customer has no other machines.
    if !request.attachments.contains_key(quorate_spec::APPLICATION) {
        warnings.extend(coordinators_as_nodes(shared, &file.spec)?);
    }

    let images = images::digest(&file.spec, &*shared.artifacts);
    let compared = existing.filter(|_| !hides_settings);
    let unchanged = compared.is_some_and(|old| has_spec(old, &file) && old.images == images);
    let spec = file.spec;
    let mut record = match (backup, stored) {
        (Some(backup), lost) => {
            refusals.extend(restore::refusals(shared, backup, &spec, lost));
            warnings.extend(restore::warnings(backup, &spec, lost));
            restore::record(shared, backup, spec, lost)
        }
        (None, Some(old)) => with_spec(old.clone(), spec),
        (None, None) => ClusterRecord::new(shared.new_id().to_string().to_ascii_lowercase(), spec),
    };
    record.images = images;
    if let Some(old) = compared.filter(|_| !unchanged) {
        refusals.extend(adopted::change(old, &mut record, &mut warnings));
    }

    let mut seen = Observation::of(shared, &record)?;
    refusals.extend(unreachable(&seen.facts, existing, &record.spec));
    refusals.extend(virtual_ip_in_use(&seen.facts, formed, &record.spec));
    refusals.extend(entrances::refusals(existing, &record, seen.now));
    warnings.extend(entrances::warnings(existing, &record));
    refusals.extend(lacks_helm(shared, &record.spec).filter(|_| seen.desired.manifests.is_some()));
    if let Some(old) = existing {
        record.in_effect = pending_settings::after_apply(old, &record.spec, &seen.facts);
    }
    let mut changes = Vec::new();
    if let Some(old) = formed {
        let begun = update::begin(admission, old, &mut record, &seen.facts, &mut warnings);
        refusals.extend(begun);
        refusals.extend(security::change(old, &record, &mut warnings));
        supersede_update(&mut seen, &record);
        let (work, agents) = (&seen.desired.update, shared.agents_of(&record));
        changes = changes::lines(old, &record, work);
        changes.extend(adopted::removed_files(old, &record, work, &agents));
    }
    Ok(Ok(Proposal {
        restores: backup.is_some(),
        text,
        changes,
        record,
        base,
        unchanged,
        observation: seen,
        refusals,
        warnings,
    }))
}

/// Whether the record has the file's desired state. Earlier releases stored the kubeadm documents as they were written.
fn has_spec(old: &ClusterRecord, file: &Examined) -> bool {
    let mut stored = old.spec.clone();
    if stored.cluster.kubeadm_documents == file.documents_as_written {
        stored.documents.own = file.spec.documents.own.clone();
        stored.cluster.kubeadm_documents = stored.documents.render();
    }
    stored == file.spec
}

/// Adds to `spec` what the file leaves to the machines or to the formed cluster. Returns the refusals of fields that cannot change.
fn complete(
    shared: &Shared,
    formed: Option<&ClusterRecord>,
    spec: &mut Spec,
    warnings: &mut Vec<String>,
) -> Vec<Problem> {
    let formed = formed.map(|old| &old.spec);
    let mut refusals = formed.map_or_default(|old| compare::refusals(old, spec));
    refusals.extend(dual_stack::complete(spec, formed, |it| {
        shared.agents.get(it)
    }));
    warnings.extend(dual_stack::warning(spec));
    if let Some(old) = formed {
        warnings.extend(compare::new_provider_ids(old, spec));
        spec.keep_traefik_of(old);
    }
    refusals
}

/// Warns of each new node that is a coordinator's machine.
fn coordinators_as_nodes(shared: &Shared, spec: &Spec) -> Result<Vec<String>, Problem> {
    let holders = KeyHolders::load(&shared.store)?;
    let mut warnings = Vec::new();
    for name in spec.nodes.iter().map(|node| &node.config.name) {
        if shared.cluster_of(name).is_none() && holders.contains(name)? {
            warnings.push(format!("{name} is a coordinator's machine: as a node, it lets operators and privileged pods read the key of the coordinator's CA"));
        }
    }
    Ok(warnings)
}

fn with_spec(mut record: ClusterRecord, spec: Spec) -> ClusterRecord {
    let old = std::mem::replace(&mut record.spec, spec);
    let is_formed = record.bootstrap_node.is_some();
    record.endpoint.switching_nodes |=
        is_formed && old.cluster.node_local != record.spec.cluster.node_local;
    if old.manifests != record.spec.manifests {
        record.addons_changed = Some(record.revision);
    }
    record
        .uploaded_documents
        .get_or_insert(old.cluster.kubeadm_documents);
    record
}

/// Shows the record's update in the observation. No node counts as prepared, because the markers belong to the earlier update.
fn supersede_update(seen: &mut Observation, record: &ClusterRecord) {
    seen.desired.update = updates::desired(record);
    for node in seen.facts.nodes.values_mut() {
        if let Observed::Known(markers) = &mut node.markers {
            markers.update_prepared = false;
        }
    }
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
    // The stored addresses are read only if a node has none in the file.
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
fn unreachable(facts: &Facts, existing: Option<&ClusterRecord>, spec: &Spec) -> Vec<Problem> {
    let is_known = |name| existing.is_some_and(|old| old.spec.node(name).is_some());
    let voters = spec.etcd_members().count();
    let mut problems = Vec::new();
    for node in &spec.nodes {
        let name = &node.config.name;
        let seen = facts.node(&NodeName(name.clone()));
        if seen.connected || is_known(name) {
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
fn virtual_ip_in_use(facts: &Facts, formed: Option<&ClusterRecord>, new: &Spec) -> Option<Problem> {
    let old = &formed?.spec;
    let may_run = old.balancers().any(|node| {
        let balancer = facts
            .node(&NodeName(node.config.name.clone()))
            .balancer
            .known();
        balancer.is_none_or(|it| it.virtual_ip != VirtualIpState::Off)
    });
    compare::virtual_ip(old, new).filter(|_| may_run)
}

/// Refuses charts unless there is a Helm for every control plane, because any of them may have to install the charts.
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
        // Other operations get no comparison, because a node that is being removed is still in the record.
        None => return Vec::new(),
    }
    compare::refusals(&spec, file)
}
