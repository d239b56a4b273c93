FROM docker.io/library/debian:12-slim
RUN apt-get update && apt-get install -y --no-install-recommends python3-psycopg2 && rm -r /var/lib/apt/lists/*
COPY notes.py /
ENTRYPOINT ["python3", "/notes.py"]
