FROM debian:bookworm-slim
RUN apt-get update \
 && apt-get install -y --no-install-recommends python3 python3-psycopg2 busybox-static \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /app
COPY schema.sql /app/
COPY shop.py /app/
USER nobody
CMD ["python3", "shop.py", "serve"]
