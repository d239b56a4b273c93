# Alerts for a quorate coordinator. Add this file to rule_files in prometheus.yml. See "man quorate-metrics".
groups:
  - name: quorate
    rules:
      - alert: QuorateCoordinatorDown
        expr: absent(quorate_build_info)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No quorate coordinator can be scraped. Clusters keep running, but nothing is repaired or renewed.
          next: "on the coordinator: systemctl status quorate-coordinator"
      - alert: QuorateClusterUnhealthy
        expr: quorate_cluster_healthy == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The cluster {{ $labels.cluster }} has not been healthy for half an hour."
          next: "quorate check {{ $labels.cluster }}"
      - alert: QuorateStandbyLost
        expr: quorate_coordinators_lost > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A standby coordinator is lost, so the next failure may leave no coordinator.
          next: quorate coordinator list
      - alert: QuorateAgentsAway
        expr: quorate_agents_enrolled - quorate_agents_connected > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The agents of {{ $value }} nodes have been disconnected for ten minutes."
          next: quorate node list --state lost
      # Agents renew their own certificates. The rule above covers an agent that is disconnected.
      - alert: QuorateCertificateEnds
        expr: quorate_certificate_expiry_timestamp_seconds{kind!="agent"} - time() < 7 * 86400
        labels: {severity: critical}
        annotations:
          summary: 'A certificate ({{ $labels.kind }}) of {{ or $labels.cluster "no cluster" }} expires in {{ humanizeDuration $value }}.'
          next: quorate certificates --state not-ok
      - alert: QuorateCertificateUnreadable
        expr: quorate_certificate_unreadable == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.place }} on {{ $labels.node }} cannot be read, or does not match its key or CA."
          next: quorate certificates --state unreadable
      - alert: QuorateBackupFailing
        expr: quorate_backup_failing == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The backups of {{ $labels.cluster }} fail or are overdue."
          next: "quorate check {{ $labels.cluster }}"
      - alert: QuorateVolumeMissing
        expr: quorate_volume_state{state="missing"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The data of {{ $labels.claim }} in {{ $labels.cluster }} is missing, so its pods wait."
          next: "quorate volume list --cluster {{ $labels.cluster }}"
      - alert: QuorateVolumeBackupFailing
        expr: max by (cluster, claim) (quorate_volume_problem{code=~"volume-backup-(failed|stale)"}) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The backups of {{ $labels.claim }} in {{ $labels.cluster }} fail or are overdue."
          next: "quorate volume list --cluster {{ $labels.cluster }}"
      - alert: QuorateStoreSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(quorate_store_commit_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The coordinator's store commits take longer than half a second (p99).
          next: "on the coordinator: check the disk that holds /var/lib/quorate"
