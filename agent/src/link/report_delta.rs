//! Omits certificates from a report if the coordinator already has them. They are most of a report and change a few times a year.

use quorate_proto::v1::{CertificateInfo, NodeReport, Welcome};

/// Of one session: the certificates that were told last. None: the coordinator is older, and needs them each time.
pub(super) struct Unchanged(Option<Vec<CertificateInfo>>);

impl Unchanged {
    pub fn new(welcome: &Welcome) -> Self {
        Unchanged(welcome.takes_same_certificates.then(Vec::new))
    }

    /// Of a report that is sure to be sent, unless the session ends.
    pub fn leave_out(&mut self, report: &mut NodeReport) {
        let Some(told) = &mut self.0 else { return };
        report.same_certificates = *told == report.certificates;
        match report.same_certificates {
            true => report.certificates.clear(),
            false => told.clone_from(&report.certificates),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_told_when_they_change_and_to_an_older_coordinator_always() {
        for (takes_same_certificates, expected) in [(true, [1, 0, 1, 1]), (false, [1; 4])] {
            let mut unchanged = Unchanged::new(&Welcome {
                takes_same_certificates,
                ..Welcome::default()
            });
            let told = ["a", "a", "b", "a"].map(|serial| {
                let mut report = NodeReport::default();
                report.certificates.push(CertificateInfo {
                    serial: serial.into(),
                    ..CertificateInfo::default()
                });
                unchanged.leave_out(&mut report);
                assert_eq!(report.same_certificates, report.certificates.is_empty());
                report.certificates.len()
            });
            assert_eq!(told, expected);
        }
    }
}
