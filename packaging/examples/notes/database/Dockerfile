FROM docker.io/library/debian:12-slim
RUN groupadd --gid 999 postgres && useradd --uid 999 --gid 999 postgres \
    && apt-get update && apt-get install -y --no-install-recommends postgresql-15 patroni \
    && rm -r /var/lib/apt/lists/* /var/lib/postgresql/15
ENV PATH=/usr/lib/postgresql/15/bin:$PATH
