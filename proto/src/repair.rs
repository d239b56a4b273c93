//! Gives findings their repairs, and has the symptoms that the agent's checks and the coordinator's automatic repairs must judge alike.

use crate::v1::{CertificateInfo, EtcdView, Finding, RepairKind};

/// The name of the kubelet's new client certificate in the sealed part of a `Repair` order.
pub const KUBELET_CERTIFICATE: &str = "kubelet-client.crt";
/// The name under which the CAs that the signer trusts come with it.
pub const KUBELET_CAS: &str = "ca.crt";
pub const NOSPACE: &str = "NOSPACE";
pub const CORRUPT: &str = "CORRUPT";
/// The member ID of an alarm that is about the whole cluster.
pub const NO_MEMBER: u64 = 0;
/// From this share of its quota on, a database counts as nearly full.
pub const FULL_PERCENT: u64 = 80;
/// A smaller database is not worth interrupting a member for, unless its quota is small too.
const WORTH_DEFRAGMENTING: u64 = 512 * 1024 * 1024;
/// A kubelet rotates its client certificate before a tenth of its lifetime is left.
const OVERDUE_DIVISOR: i64 = 11;

impl Finding {
    /// Adds the repair, and names its command as the next step unless the finding has one.
    pub fn with_repair(mut self, repair: RepairKind) -> Self {
        if let Some(problem) = self.problem.as_mut().filter(|it| it.next.is_empty()) {
            problem.next = command(&self.name);
        }
        self.repair = repair.to_string();
        self
    }

    /// `None` also for the repair of a newer release.
    pub fn repair(&self) -> Option<RepairKind> {
        self.repair.parse().ok()
    }
}

/// The next step of a finding with a repair, as the command line words it.
pub fn command(finding: &str) -> String {
    format!("quorate repair {finding}")
}

impl EtcdView {
    /// Whether any member has this alarm.
    pub fn has_alarm(&self, kind: &str) -> bool {
        self.alarms.iter().any(|it| it.kind == kind)
    }

    pub fn is_nearly_full(&self) -> bool {
        self.db_size >= self.db_quota / 100 * FULL_PERCENT
    }

    /// Whether half of a large database is unused, or a fifth of a nearly full one.
    pub fn is_fragmented(&self) -> bool {
        let unused = self.db_size.saturating_sub(self.db_size_in_use);
        let is_large = self.db_size >= WORTH_DEFRAGMENTING.min(self.db_quota / 4);
        let is_known = self.db_quota > 0 && self.db_size_in_use > 0;
        is_known
            && ((is_large && unused > self.db_size / 2)
                || (self.is_nearly_full() && unused > self.db_size / 5))
    }
}

impl CertificateInfo {
    /// Whether this is a kubelet's certificate that will expire unless quorate renews it. A kubelet whose client certificate works
    /// replaces a serving certificate of the cluster's CA by itself, and one from another CA is not quorate's to replace.
    pub fn is_overdue_for_kubelet(&self, now_unix: i64) -> bool {
        let is_ours = match self.kind.as_str() {
            "kubelet-client" => true,
            "kubelet-serving" => is_self_signed_by_kubelet(&self.issuer),
            _ => false,
        };
        let issued = self.issued_unix.max(self.not_before_unix);
        is_ours && self.not_after_unix != 0 && is_overdue(issued, self.not_after_unix, now_unix)
    }
}

pub fn is_overdue(issued_unix: i64, not_after_unix: i64, now_unix: i64) -> bool {
    not_after_unix.saturating_sub(now_unix)
        < not_after_unix.saturating_sub(issued_unix) / OVERDUE_DIVISOR
}

/// The kubelet names the CA that it creates `NODE-ca@TIME`.
pub fn is_self_signed_by_kubelet(issuer: &str) -> bool {
    issuer.contains("-ca@")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_is_defragmented_only_if_that_frees_enough() {
        for (size, in_use, quota, expected) in [
            (600, 200, 2048, true),
            (600, 400, 2048, false),
            (100, 10, 2048, false),
            (20, 5, 64, true),
            (1700, 1300, 2048, true),
            (1700, 1600, 2048, false),
            // The quota is unknown.
            (600, 200, 0, false),
        ] {
            let view = EtcdView {
                db_size: size << 20,
                db_size_in_use: in_use << 20,
                db_quota: quota << 20,
                ..EtcdView::default()
            };
            assert_eq!(
                view.is_fragmented(),
                expected,
                "{in_use} of {size} MiB, quota {quota}"
            );
        }
    }

    #[test]
    fn a_kubelet_gets_its_own_chance_to_rotate_first() {
        for (kind, issuer, now, expected) in [
            ("kubelet-client", "CN=kubernetes", 900, false),
            ("kubelet-client", "CN=kubernetes", 920, true),
            ("kubelet-client", "CN=kubernetes", 5000, true),
            ("kubelet-serving", "CN=n1-ca@1700000000", 920, true),
            ("kubelet-serving", "CN=kubernetes", 5000, false),
            ("api-server", "CN=kubernetes", 5000, false),
        ] {
            let certificate = CertificateInfo {
                kind: kind.into(),
                issuer: issuer.into(),
                not_after_unix: 1000,
                ..CertificateInfo::default()
            };
            assert_eq!(
                certificate.is_overdue_for_kubelet(now),
                expected,
                "{kind} of {issuer} at {now}"
            );
        }
    }
}
