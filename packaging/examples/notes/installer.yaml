name: notes
title: Notes
version: 1.0.0
icon: icon.svg
notes: The first release.
link: http://{host}:30080/
licence: required
cluster: cluster.yaml
requirements: {cpus: 2, memory: 2Gi, disk: 5Gi}
charts:
  - chart: ./chart
    name: notes
    namespace: notes
    form: [heading, theme, pageSize, database]
    licencePath: licence
    hostnamePath: hostname
    haValues: {replicas: 3, databaseMembers: 3}
commands:
  - name: members
    title: List the database's members
    workload: database
    command: [patronictl, list]
    supportBundle: true
  - name: newest-notes
    title: Print the newest notes
    workload: database
    command: [psql, -c, "SELECT id, note FROM notes ORDER BY id DESC LIMIT {count}"]
    arguments: [{name: count, title: Number of notes, type: integer, default: 10}]
