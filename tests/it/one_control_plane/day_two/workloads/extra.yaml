# A workload that is in no chart, like an operator's. It prints the wiki's secret setting, and crashes while /state/crash exists.
apiVersion: apps/v1
kind: Deployment
metadata: {name: extra, namespace: wiki}
spec:
  selector: {matchLabels: {app: extra}}
  template:
    metadata: {labels: {app: extra}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: state, emptyDir: {}}]
      initContainers:
        - {name: prepare, image: "docker.io/library/busybox:lab", command: [sh, -c, "echo tables are prepared; sleep 4"]}
      containers:
        - name: main
          image: docker.io/library/busybox:lab
          resources: {limits: {memory: 64Mi}}
          volumeMounts: [{name: state, mountPath: /state}]
          env: [{name: WORD, valueFrom: {secretKeyRef: {name: admin, key: password}}}]
          command:
            - sh
            - -c
            - |
              printf 'connecting with -p%s \033[2J<b>bold</b>\n' "$WORD"
              until [ -e /state/crash ]; do
                for tick in 1 2 3 4 5 6; do echo "tick of $HOSTNAME"; sleep 2; done
              done
              sleep 12
              echo "the disk is on fire"
              exit 7
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: extra-report, namespace: wiki}
spec:
  schedule: "0 0 29 2 *"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: report, image: "docker.io/library/busybox:lab", command: ["true"]}]
