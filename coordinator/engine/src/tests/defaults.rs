//! Tests that a cluster keeps the defaults with which it was created.

use super::*;
use quorate_proto::v1::{CheckName, Defaults, PlanRequest, Restore, Severity};

async fn hardening(engine: &Engine) -> Option<Severity> {
    let lines = check_lines(engine).await.into_iter();
    let mut findings = lines.filter_map(|line| line.finding);
    let found = findings.find(|finding| finding.name == CheckName::Hardening);
    found.map(|finding| finding.severity())
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_encrypts_and_audits_from_its_first_start() {
    let (world, _, engine) = bootstrap(World::new(&["n1", "n2"]), kubeadm_file(1, "")).await;
    sleep_secs(30).await;
    let spec = cluster_record(&engine).spec;
    assert!(spec.encrypts_secrets() && count_orders(&world, "create-keys") == 0);
    assert_contains(&spec.cluster.kubeadm_documents.concat(), "audit-log-path");
    assert!(plan_file(&engine, kubeadm_file(1, "")).await.nothing_to_do);
    assert_eq!(hardening(&engine).await, None);
    let off = kubeadm_file(1, "security: false\n");
    assert_code(apply(&engine, off).await, "refused-change");
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_has_the_defaults_of_the_lost_one_and_keeps_them() {
    const ID: &str = "01JZZZZZZZZZZZZZZZZZZZZZZZ";
    for (defaults, finding) in [
        (Defaults::Kubeadm, Some(Severity::Warning)),
        (Defaults::Protective, None),
    ] {
        let (_world, _, engine) = unformed(&["n1", "n2"]);
        let request = PlanRequest {
            restore: Some(Restore {
                cluster_id: ID.into(),
                snapshot: ID.into(),
                defaults: defaults.into(),
                ..Restore::default()
            }),
            ..plan_request(kubeadm_file(1, ""))
        };
        let restoring = accepted(submit(&engine, WHO, request)).await;
        done(&engine, &restoring).await;
        let spec = cluster_record(&engine).spec;
        assert_eq!(spec.encrypts_secrets(), defaults == Defaults::Protective);
        assert!(plan_file(&engine, kubeadm_file(1, "")).await.nothing_to_do);
        assert_eq!(hardening(&engine).await, finding);
    }
}
