FROM debian:bookworm-slim
RUN apt-get update \
 && apt-get install -y --no-install-recommends postgresql-15 util-linux \
 && rm -rf /var/lib/apt/lists/*
COPY postgres.sh /usr/local/bin/database
ENV PGDATA=/data/pg PGUSER=nobody PGDATABASE=postgres
VOLUME /data
STOPSIGNAL SIGINT
CMD ["sh", "/usr/local/bin/database"]
