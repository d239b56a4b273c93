//! Omits certificates from a report if the coordinator already has them. They are most of a report and change a few times a year.

use quorate_proto::v1::{CertificateInfo, NodeReport, Welcome};

/// The certificates last sent in this session. `None` means that an older coordinator needs them in every report.
pub(super) struct SentCertificates(Option<Vec<CertificateInfo>>);

impl SentCertificates {
    pub fn new(welcome: &Welcome) -> Self {
        SentCertificates(welcome.takes_same_certificates.then(Vec::new))
    }

    /// Call this only for a report that will be sent unless the session ends.
    pub fn omit_unchanged(&mut self, report: &mut NodeReport) {
        let Some(sent) = &mut self.0 else { return };
        report.same_certificates = *sent == report.certificates;
        match report.same_certificates {
            true => report.certificates.clear(),
            false => sent.clone_from(&report.certificates),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unchanged_certificates_are_sent_only_to_an_older_coordinator() {
        for (takes_same_certificates, expected) in [(true, [1, 0, 1, 1]), (false, [1; 4])] {
            let mut certificates = SentCertificates::new(&Welcome {
                takes_same_certificates,
                ..Welcome::default()
            });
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
            assert_eq!(sent, expected);
        }
    }
}
