# A pod that is ready and cannot send mail, and one that runs out of memory.
apiVersion: v1
kind: Pod
metadata: {name: mailer, namespace: wiki, labels: {test: bundle}}
spec:
  terminationGracePeriodSeconds: 0
  initContainers:
    - {name: migrate, image: "docker.io/library/busybox:lab", command: [echo, tables are migrated]}
  containers:
    - name: main
      image: docker.io/library/busybox:lab
      command: [sh, -c, 'while :; do echo "[E] Failed to send mail as only-for-the-lab: connection refused"; sleep 2; done']
---
apiVersion: v1
kind: Pod
metadata: {name: hungry, namespace: wiki, labels: {test: bundle}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - name: main
      image: docker.io/library/busybox:lab
      command: [sh, -c, 'echo loading; text=x; while :; do text=$text$text; done']
      resources: {limits: {memory: 24Mi}}
