"""A site that queues jobs, and a worker that does those of the queue `now`. Both use one SQLite file in this folder."""

import contextlib
import json
import os
import signal
import sqlite3
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pika

try:
    from local_settings import ADMIN_KEY
except ImportError:
    ADMIN_KEY = None  # as on a developer's machine


@contextlib.contextmanager
def broker():
    with pika.BlockingConnection(pika.URLParameters(os.environ["BROKER_URL"])) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for queue in ("now", "later"):
            channel.queue_declare(queue, durable=True)
        yield channel


@contextlib.contextmanager
def database():
    with contextlib.closing(sqlite3.connect("db.sqlite3")) as connection, connection:
        connection.execute("create table if not exists results (job text primary key)")
        yield connection


class Site(BaseHTTPRequestHandler):
    def do_POST(self):
        _, queue, job = self.path.split("/")
        with broker() as channel:
            channel.basic_publish("", queue, job, pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent))
        self.answer(job)

    def do_GET(self):
        if self.path == "/admin" and ADMIN_KEY and self.headers["X-Key"] != ADMIN_KEY:
            self.send_error(401)
            return
        waiting = []
        with broker() as channel:  # without an acknowledgement, the messages stay in the queue
            while job := channel.basic_get("later")[2]:
                waiting.append(job.decode())
        with database() as connection:
            results = [job for (job,) in connection.execute("select job from results")]
        self.answer({"waiting": waiting, "results": results})

    def answer(self, document):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())


def work():
    while True:
        with contextlib.suppress(pika.exceptions.AMQPError, OSError), broker() as channel:
            for delivery, _, job in channel.consume("now"):
                with database() as connection:
                    connection.execute("insert or ignore into results values (?)", [job.decode()])
                channel.basic_ack(delivery.delivery_tag)
        time.sleep(1)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    if sys.argv[1] == "web":
        ThreadingHTTPServer(("", 8000), Site).serve_forever()
    else:
        work()
