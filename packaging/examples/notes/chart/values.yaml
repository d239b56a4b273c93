heading: Our notes
theme: light
pageSize: 50
database:
  password: ""
  directory: /var/lib/notes
  shared: false
  storageClass: ""

# The form does not show these.
replicas: 1
images:
  web: registry.example/notes # the tag is the chart's appVersion
  database: docker.io/library/postgres:15-bookworm
licence:
  customer: nobody
