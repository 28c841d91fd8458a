"""How each application is used, and what it says that it has.

A mark is a word that is written once, in each way that an application stores data. Methods raise while the application
does not work, and may then be called again.
"""

import base64
import json
import random
import xmlrpc.client
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any, ClassVar, NamedTuple
from urllib.parse import urlencode, urlsplit

from tests.e2e.applications.mounted_files import Mount
from tests.e2e.applications.outside import Refused, Unauthorized
from tests.e2e.applications.sides import Project

_JSON = {"Content-Type": "application/json"}


class Datum(NamedTuple):
    kind: str
    mark: str


class Application(ABC):
    name: ClassVar[str]
    images: ClassVar[tuple[str, ...]]
    kinds: ClassVar[tuple[str, ...]]  # of the data that `write` stores
    timed_service: ClassVar[str]  # has one replica and a volume; the gap of its update is measured
    probe: ClassVar[tuple[int, str]]  # a port and a path that answer only while that service does
    mount: ClassVar[Mount | None] = None  # a folder of the project whose owners no entrypoint changes
    private_page: ClassVar[tuple[int, str] | None] = None  # a port and a path that only a git-ignored file protects

    @property
    def source(self) -> Path:
        return Path(__file__).with_name("projects") / self.name

    def prepare(self, project: Project) -> None:  # noqa: B027
        """Do what a user does once, after the first `up`."""

    def admits_strangers(self, project: Project) -> bool:
        if self.private_page is None:
            return False
        try:
            project.http(*self.private_page)
        except Unauthorized:
            return False
        return True

    @abstractmethod
    def write(self, project: Project, mark: str) -> None: ...

    @abstractmethod
    def read(self, project: Project) -> set[Datum]: ...


class Blog(Application):
    """WordPress with MariaDB: posts, uploads, and the rows of the first import."""

    name = "blog"
    images = ("wordpress:latest", "mariadb:11")
    kinds = ("post", "upload")
    timed_service = "db"
    probe = (8000, "/wp-links-opml.php")
    mount = Mount("db", "initdb", "/docker-entrypoint-initdb.d")

    def prepare(self, project: Project) -> None:
        form = {"weblog_title": "Blog", "user_name": "ann", "admin_email": "ann@blog.test", "pw_weak": "1"}
        form |= {"admin_password": "secret", "admin_password2": "secret"}
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        project.http(8000, "/wp-admin/install.php?step=2", urlencode(form), headers, timeout_s=90)

    def write(self, project: Project, mark: str) -> None:
        self._call(project, "wp.newPost", {"post_title": mark, "post_content": mark, "post_status": "publish"})
        file = {"name": f"{mark}.txt", "type": "text/plain", "bits": self._content(mark).encode()}
        self._call(project, "wp.uploadFile", file)

    def read(self, project: Project) -> set[Datum]:
        data = {Datum("post", post["title"]["rendered"]) for post in self._list(project, "posts")}
        for upload in self._list(project, "media"):
            mark = upload["title"]["rendered"].removesuffix(".txt")
            if self._download(project, upload["source_url"]) == self._content(mark):
                data.add(Datum("upload", mark))
        client = ("mariadb", "--user=wordpress", "--password=wordpress", "--skip-column-names", "wordpress")
        rows = project.execute("db", *client, "--execute=SELECT id FROM orders")
        return data | {Datum("imported row", row) for row in rows.split()}

    def _call(self, project: Project, method: str, content: dict[str, Any]) -> None:
        request = xmlrpc.client.dumps((1, "ann", "secret", content), method)
        answer = project.http(8000, "/xmlrpc.php", request, {"Content-Type": "text/xml"})
        if "<fault>" in answer:
            raise Refused(f"{method} failed: {' '.join(answer.split())}")

    def _list(self, project: Project, collection: str) -> Any:
        return json.loads(project.http(8000, f"/?rest_route=/wp/v2/{collection}&per_page=100"))

    def _download(self, project: Project, url: str) -> str | None:
        try:
            return project.http(8000, urlsplit(url).path)
        except Refused:
            return None

    def _content(self, mark: str) -> str:
        return random.Random(mark).randbytes(20_000).hex("\n", 30)


class Reader(Application):
    """Miniflux with PostgreSQL: the entries of feeds."""

    name = "reader"
    images = ("miniflux:latest", "postgres:latest")
    kinds = ("entry",)
    timed_service = "db"
    probe = (8080, "/healthcheck")

    def write(self, project: Project, mark: str) -> None:
        if Datum("entry", mark) not in self.read(project):  # a feed can be added only once
            self._call(project, "feeds", json.dumps({"feed_url": f"{project.side.outside.site}/feeds/{mark}"}))

    def read(self, project: Project) -> set[Datum]:
        return {Datum("entry", entry["title"]) for entry in self._call(project, "entries")["entries"]}

    def _call(self, project: Project, path: str, body: str | None = None) -> Any:
        login = {"Authorization": f"Basic {base64.b64encode(b'admin:test123').decode()}"}
        return json.loads(project.http(8080, f"/v1/{path}", body, _JSON | login))


class Tasks(Application):
    """RabbitMQ with a worker: messages in a durable queue, and results that the site reads from the worker's file."""

    name = "tasks"
    images = ("rabbitmq:4", "python:3")
    kinds = ("message", "result")
    timed_service = "rabbitmq"
    probe = (8001, "/")
    mount = Mount("web", ".", "/app")
    private_page = (8001, "/admin")

    def write(self, project: Project, mark: str) -> None:
        for queue in ("later", "now"):
            project.http(8001, f"/{queue}/{mark}", "")

    def read(self, project: Project) -> set[Datum]:
        jobs = json.loads(project.http(8001, "/"))
        return {Datum("message", job) for job in jobs["waiting"]} | {Datum("result", job) for job in jobs["results"]}


class Home(Application):
    """Mosquitto with Node-RED: retained messages, logins that were added with `exec`, and saved flows."""

    name = "home"
    images = ("eclipse-mosquitto:2", "node-red:latest")
    kinds = ("retained message", "login", "flow")
    timed_service = "node-red"
    probe = (1880, "/flows")
    mount = Mount("node-red", "node-red", "/data")
    private_page = (1880, "/door")
    _PASSWORDS = "/mosquitto/config/passwd"
    _TIMED_OUT = 27  # how mosquitto_sub ends after its wait

    def write(self, project: Project, mark: str) -> None:
        project.execute("mosquitto", "mosquitto_pub", "--retain", "--qos", "1", "-t", f"home/{mark}", "-m", mark)
        project.execute("mosquitto", "mosquitto_passwd", "-b", self._PASSWORDS, mark, "secret")
        project.http(1880, "/flow", json.dumps({"label": mark, "nodes": []}), _JSON)

    def read(self, project: Project) -> set[Datum]:
        nodes = json.loads(project.http(1880, "/flows"))
        data = {Datum("flow", node["label"]) for node in nodes if node["type"] == "tab"}
        logins = project.execute("mosquitto", "cat", self._PASSWORDS).split()
        data |= {Datum("login", login.partition(":")[0]) for login in logins}
        subscribe = f"mosquitto_sub -t 'home/#' -W 2 || [ $? = {self._TIMED_OUT} ]"
        messages = project.execute("mosquitto", "sh", "-c", subscribe).split()
        return data | {Datum("retained message", message) for message in messages}


class Metrics(Application):
    """Prometheus: samples of a gauge that exists only while it is written."""

    name = "metrics"
    images = ("prometheus:latest",)
    kinds = ("sample",)
    timed_service = "prometheus"
    probe = (9090, "/-/ready")
    mount = Mount("prometheus", "prometheus", "/etc/prometheus")

    def write(self, project: Project, mark: str) -> None:
        """Prometheus fetches the mark itself, from the site outside."""

    def read(self, project: Project) -> set[Datum]:
        answer = json.loads(project.http(9090, "/api/v1/query?" + urlencode({"query": "last_over_time(soak[1d])"})))
        return {Datum("sample", series["metric"]["mark"]) for series in answer["data"]["result"]}


APPLICATIONS = {application.name: application for application in (Blog(), Reader(), Tasks(), Home(), Metrics())}
