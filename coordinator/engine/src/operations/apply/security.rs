//! What a change of the `security` section means for a running cluster.

use quorate_proto::v1::{Code, Problem};
use quorate_spec::security::ENCRYPTS;
use quorate_state::{ClusterRecord, updates};

/// Returns the refusal, if there is one.
pub fn change(
    old: &ClusterRecord,
    new: &ClusterRecord,
    warnings: &mut Vec<String>,
) -> Option<Problem> {
    if updates::verifies_kubelets_soon(new) && new.update.objects_version.is_some() {
        warnings.push(
            "kubectl logs and exec may fail until the last kubelet is upgraded, because the API servers verify their certificates before that; to avoid it, apply the version and the security section separately".to_owned(),
        );
    }
    if !old.spec.encrypts_secrets() && new.spec.encrypts_secrets() {
        warnings.push("after this apply, the coordinator creates the encryption key and encrypts the Secrets in an operation of its own, which restarts each API server twice more".to_owned());
    }
    // No key exists until every API server has the flag.
    let may_have_key = old.spec.encrypts_secrets() && !updates::is_lacking(old, ENCRYPTS);
    (may_have_key && !new.spec.encrypts_secrets()).then(|| {
        Problem::new(Code::RefusedChange, "the encryption of Secrets cannot be turned off or replaced")
            .at("cluster file, security.encryptSecrets")
            .because("the API servers could no longer read the Secrets")
            .next("keep encryptSecrets on in the security section, and leave encryption-provider-config out of your kubeadm documents")
    })
}
