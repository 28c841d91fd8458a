"""docs/reference/docker-api.md lists the endpoints that differ or are not there, as the code declares them.

`python -m tests.unit.manager.docker_api.test_manual` writes these lists again.
"""

from collections.abc import Iterable

from swarm_manager.http.docker.app import ROUTES
from swarm_manager.http.docker.routing import unserved_routes

from tests.manual import DOCS
from tests.unit.manager.docker_api.served import Api

PAGE = DOCS / "reference" / "docker-api.md"
TABLE_HEAD = "| endpoint | in a cluster |\n|---|---|\n"
#: The endpoints of an engine, by method and the beginning of their paths. `.` adds nothing to that.
ENGINE = {
    "GET ": "_ping version info events system/df distribution/ID/json exec/ID/json containers/json plugins plugins/ID",
    "HEAD ": "_ping containers/ID/archive",
    "PUT ": "containers/ID/archive volumes/ID",
    "DELETE ": "containers/ID images/ID volumes/ID networks/ID nodes/ID services/ID secrets/ID configs/ID plugins/ID",
    "POST ": "auth commit session build build/prune exec/ID/start exec/ID/resize nodes/ID/update plugins/ID",
    "GET /containers/ID": "json top logs changes export stats attach/ws archive",
    "POST /containers": "create prune",
    "POST /containers/ID": "resize start stop restart kill update rename pause unpause attach wait exec",
    "GET /images": "json search get ID/json ID/history ID/get",
    "POST /images": "create prune load ID/push ID/tag",
    "POST /volumes": "create prune",
    "POST /networks": "create prune ID/connect ID/disconnect",
    "GET /swarm": ". unlockkey",
    "POST /swarm": "init join leave update unlock",
    **{f"GET /{noun}": ". ID" for noun in ("volumes", "networks", "nodes", "secrets", "configs")},
    **{f"GET /{noun}": ". ID ID/logs" for noun in ("services", "tasks")},
    **{f"POST /{noun}": "create ID/update" for noun in ("services", "secrets", "configs")},
}
DECLARED = [route.name for route in (*ROUTES, *unserved_routes())]
OF_ENGINE = {f"{start}/{end}".removesuffix("/.") for start, ends in ENGINE.items() for end in ends.split()}
ADVICE = dict.fromkeys(OF_ENGINE.difference(DECLARED), "see 'swarm-cli --help'")
ADVICE |= {route.name: route.differs for route in unserved_routes()}


def by_path(names: Iterable[str]) -> list[str]:
    return sorted((name for name in names if not name.endswith("/")), key=lambda name: name.split()[::-1])


def page() -> str:
    notes = {route.name: route.differs for route in ROUTES if route.differs}
    table = "".join(f"| `{name}` | {notes[name]} |\n" for name in by_path(notes))
    served = {route.name for route in ROUTES}
    missing = ", ".join(f"`{name}`" for name in by_path(ADVICE.keys() - served))
    ending = f"\nThese endpoints answer 501, and say what to use instead: {missing}.\n"
    return PAGE.read_text().partition(TABLE_HEAD)[0] + TABLE_HEAD + table + ending


def test_the_page_is_up_to_date() -> None:
    assert PAGE.read_text() == page(), "run python -m tests.unit.manager.docker_api.test_manual"


def test_no_endpoint_is_declared_twice() -> None:
    assert [name for name in DECLARED if DECLARED.count(name) > 1] == []


async def test_what_is_not_there_says_what_to_use(api: Api) -> None:
    for name, advice in (*ADVICE.items(), ("GET /v1.41/new", "--help")):
        status, answer = await api.send(*name.split())
        assert (status, advice in answer["message"]) == (501, True), name


if __name__ == "__main__":
    PAGE.write_text(page())
