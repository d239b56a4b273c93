//! Omits certificates from a report if the coordinator already has them. They are most of a report and change a few times a year.

use quorate_proto::v1::{CertificateInfo, NodeReport};

/// The certificates last sent in this session.
#[derive(Default)]
pub(super) struct SentCertificates(Vec<CertificateInfo>);

impl SentCertificates {
    /// Call this only for a report that will be sent unless the session ends.
    pub fn omit_unchanged(&mut self, report: &mut NodeReport) {
        report.same_certificates = self.0 == report.certificates;
        match report.same_certificates {
            true => report.certificates.clear(),
            false => self.0.clone_from(&report.certificates),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unchanged_certificates_are_sent_once() {
        let mut certificates = SentCertificates::default();
        let sent = ["a", "a", "b", "a"].map(|serial| {
            let mut report = NodeReport::default();
            report.certificates.push(CertificateInfo {
                serial: serial.into(),
                ..CertificateInfo::default()
            });
            certificates.omit_unchanged(&mut report);
            assert_eq!(report.same_certificates, report.certificates.is_empty());
            report.certificates.len()
        });
        assert_eq!(sent, [1, 0, 1, 1]);
    }
}
