//! `quorate drill`: the plan and the measured impact on clients.

use super::Show;
use super::plan::{Outline, nodes};
use quorate_proto::v1::{DrillPart, Measured, PlanDrillResponse};
use quorate_text::{Style, Tone, clean};

impl Show for PlanDrillResponse {
    fn table(&self, style: &Style) -> String {
        let cluster = style.strong(&self.cluster);
        let what = match self.part() {
            DrillPart::ControlPlane => "the control plane of ",
            DrillPart::LoadBalancer => "the load balancer of ",
            DrillPart::Node => "the node ",
            DrillPart::Network => "the network of ",
            DrillPart::Pod => "the pod ",
            DrillPart::Volume => "a volume on ",
            DrillPart::Unspecified => "",
        };
        let subject = clean(&self.subject);
        Outline {
            heading: format!("Drill on {what}{subject} in {cluster}\n"),
            ..Outline::of(&self.stages, &self.warnings, &self.refusals)
        }
        .text(style)
    }

    fn names(&self) -> Vec<String> {
        nodes(&self.stages)
    }
}

impl Show for Measured {
    fn table(&self, style: &Style) -> String {
        let seconds = |ms: u64| format!("{:.1} s", ms as f64 / 1000.0);
        let lost = match self.lost {
            0 => style.paint(Tone::Good, "none"),
            lost => style.paint(Tone::Bad, lost),
        };
        // Only a pod drill makes no writes.
        if self.writes == 0 {
            return format!(
                "Replacement ready after:  {}: {}\n\
                 Time with no ready pod:   {}\n\
                 Volumes lost:             {lost} of {}\n",
                seconds(self.away_ms),
                clean(&self.detail),
                seconds(self.longest_gap_ms),
                self.volumes,
            );
        }
        // Only a volume drill has both writes and a volume.
        if self.volumes > 0 {
            return format!(
                "Writes resumed after:      {}, on {}\n\
                 Writes acknowledged:       {}\n\
                 Acknowledged writes lost:  {lost}\n",
                seconds(self.longest_gap_ms),
                clean(&self.detail),
                self.writes,
            );
        }
        let why = match self.detail.is_empty() {
            true => String::new(),
            false => format!(", last error: {}", clean(&self.detail)),
        };
        let dns = self.dns_outage_ms.map(seconds);
        let dns = dns.map_or_else(String::new, |it| {
            format!("Longest DNS outage:        {it}\n")
        });
        format!(
            "Longest client outage:     {}\n\
             {dns}\
             Component downtime:        {}\n\
             Writes acknowledged:       {}\n\
             Writes failed:             {}{why}\n\
             Acknowledged writes lost:  {lost}\n",
            seconds(self.longest_gap_ms),
            seconds(self.away_ms),
            self.writes,
            self.failed,
        )
    }

    fn names(&self) -> Vec<String> {
        Vec::new()
    }
}
