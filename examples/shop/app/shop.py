"""A shop that keeps orders in PostgreSQL, and a signed receipt for each as a file.

Usage: shop.py serve|migrate|report
"""

import hmac
import re
import signal
import sys
import uuid
from collections.abc import Callable
from contextlib import closing
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import psycopg2

VERSION = "1"
SECRETS = Path("/run/secrets")
TIMEOUT_S = 5
LONGEST_ITEM_BYTES = 200


def query(statement: str, *values: str) -> list[tuple[object, ...]]:
    """Run SQL in one transaction, and return its rows."""
    password = (SECRETS / "db_password").read_text()
    connection = psycopg2.connect(password=password, connect_timeout=TIMEOUT_S)
    with closing(connection), connection, connection.cursor() as cursor:
        cursor.execute(statement, values or None)
        return cursor.fetchall() if cursor.description else []


def place_order(item: str) -> str:
    """Store an order and return its receipt. The receipt is stored first, so that no order lacks one."""
    order = str(uuid.uuid4())
    signature = hmac.new((SECRETS / "signing_key").read_bytes(), f"{order} {item}".encode(), "sha256").hexdigest()
    receipt = f"order: {order}\nitem: {item}\nsignature: {signature}\n"
    urlopen(Request(f"http://receipts/{order}", receipt.encode(), method="PUT"), timeout=TIMEOUT_S).close()
    query("insert into orders (id, item) values (%s, %s)", order, item)
    return receipt


def read_receipt(order: str) -> str:
    with urlopen(f"http://receipts/{order}", timeout=TIMEOUT_S) as stored:
        return str(stored.read().decode())


def list_orders() -> str:
    return "".join(f"{order} {item}\n" for order, item in query("select id, item from orders order by placed_at"))


class Pages(BaseHTTPRequestHandler):
    """Answers one request."""

    timeout = TIMEOUT_S

    def do_GET(self) -> None:
        if self.path == "/":
            self.answer(lambda: f"Welcome to the shop, version {VERSION}.\n")
        elif self.path == "/admin":  # the route has asked for the password
            self.answer(list_orders)
        elif receipt := re.fullmatch(r"/receipts/([0-9a-f-]{36})", self.path):
            self.answer(lambda: read_receipt(receipt[1]))
        else:
            self.send_error(HTTPStatus.NOT_FOUND)

    def do_POST(self) -> None:
        length = int(self.headers.get("Content-Length", 0))
        item = self.rfile.read(min(length, LONGEST_ITEM_BYTES)).decode(errors="replace")
        if self.path != "/orders":
            self.send_error(HTTPStatus.NOT_FOUND)
        elif 0 < length <= LONGEST_ITEM_BYTES and item.isprintable():
            self.answer(lambda: place_order(item))
        else:
            self.send_error(HTTPStatus.BAD_REQUEST, "Name an item in one short line")

    def answer(self, page: Callable[[], str]) -> None:
        try:
            status, text = HTTPStatus.OK, page()
        except HTTPError as error:
            status, text = HTTPStatus(error.code), f"Receipt: {error.reason}\n"
        except (OSError, psycopg2.Error) as error:
            self.log_error("%r", error)
            status, text = HTTPStatus.SERVICE_UNAVAILABLE, "Please try again later.\n"
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("X-Version", VERSION)
        self.end_headers()
        self.wfile.write(body)

    def log_request(self, *_: object) -> None:
        """Log nothing: `swarm-cli route logs` has the requests."""


def serve() -> None:
    with ThreadingTCPServer(("", 8000), Pages) as server:  # its end waits for open requests
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
        server.serve_forever()


def migrate() -> None:
    query(Path("schema.sql").read_text())
    print(f"The database is ready for version {VERSION}.")


def report() -> None:
    [(count,)] = query("select count(*) from orders where placed_at > now() - interval '1 day'")
    print(f"Orders in the last day: {count}")


if __name__ == "__main__":
    {"serve": serve, "migrate": migrate, "report": report}[sys.argv[1]]()
