"""Each number in the manual's tables of limits is the one that the code enforces."""

import re

import pytest
from swarm_api import defaults
from swarm_api.compose import (
    carried_files,
    convert_mounts,
    extends,
    include,
    interpolate,
    reader,
    typing_errors,
    volumes,
)
from swarm_api.routing import _pages, passwords, validation
from swarm_api.routing.labels import read as label_reader
from swarm_api.spec import archives, templates, validation_common
from swarm_api.syntax import ports
from swarm_manager.control import compose_text, route_pauses, stack_history, stack_plan
from swarm_manager.core import quotas
from swarm_manager.core.allocate import subnets
from swarm_manager.core.follows.checks import MAX_PREVIEW_NAME_LENGTH
from swarm_manager.core.orchestrate.slots import reap
from swarm_manager.http.docker import app as docker_app
from swarm_manager.http.docker import call as docker_call
from swarm_manager.http.docker import port as docker_port
from swarm_manager.http.gateway import app, connections, json_api, json_messages, socket_calls, sockets
from swarm_manager.relay import images, mount_survey
from swarm_manager.rpc import budget
from swarm_manager.store import change_sets
from swarm_worker.core import kept_logs
from swarm_worker.core.proxy import limits as proxy
from swarm_worker.logs import copying
from swarm_worker.manager_link import docker_view

from tests import manual

UNITS = {"": 1, "KiB": 2**10, "MiB": 2**20, "min": 60}
LOADER = compose_text.Limits()
KEPT = kept_logs.Bounds(age_ns=1, size_bytes=defaults.KEPT_LOGS_BYTES)


def about_the_size_of(prefix_length):
    return pytest.approx(2 ** (32 - prefix_length), rel=0.05)


def users_at(bcrypt_cost):
    return [passwords._MAX_TOTAL_WORK // 2**bcrypt_cost, bcrypt_cost]


def seconds(*milliseconds):
    return [value / 1000 for value in milliseconds]


#: For each table, its rows with the numbers that they must state, in order. Sizes are in bytes.
TABLES = {
    "start/limits.md#calls-at-a-time": {
        "reads that run": [budget.READS_AT_ONCE],
        "writes that run": [budget.WRITES_AT_ONCE],
        "calls that queue": [budget.QUEUED_CALLS],
    },
    "start/limits.md#sizes": {
        "[the state](#the-state)": [defaults.MAX_STATE_BYTES, quotas.PEAK_FACTOR, quotas.WARNING_PERCENT],
        "a secret or config": [defaults.MAX_SECRET_SIZE_BYTES],
        "a compose file, as it is read": [
            reader.MAX_SIZE_BYTES,
            reader.MAX_PARTS,
            reader.MAX_CHARACTERS,
            typing_errors.MAX_KEY_CHARACTERS,
        ],
        "a stack or a service, as the managers store it": [defaults.MAX_OBJECT_SIZE_BYTES],
        "variables in a compose file": [interpolate._MAX_VARIABLES, interpolate._MAX_DEPTH, reader.MAX_CHARACTERS],
        "`include` and `extends`": [
            include._MAX_DEPTH,
            extends._MAX_DEPTH,
            reader._MAX_READS,
            2 * reader.MAX_PARTS,
            reader.MAX_CHARACTERS,
        ],
        "mounted files that are sent with a compose file": [archives.MAX_ARCHIVE_BYTES, archives.MAX_ARCHIVE_ENTRIES],
        "mounted files that count as small": [carried_files.MAX_FILES, carried_files.MAX_SIZE_BYTES],
        "large mounted files that only a stack's earlier revisions have": [
            stack_history._MAX_OLD_PARTS,
            archives.PART_BYTES,
        ],
        "a commit of a followed repository": [defaults.MAX_CLONE_BYTES, defaults.MAX_CLONE_FILES],
        "previews of a followed repository": [defaults.MAX_PREVIEWS, MAX_PREVIEW_NAME_LENGTH],
        "time for a followed repository": [
            defaults.GIT_ANSWER_TIMEOUT_S,
            defaults.GIT_CLONE_TIMEOUT_S,
            defaults.GIT_DEPLOY_TIMEOUT_S,
        ],
        "each process that reads a followed repository": [defaults.GIT_CPU_S, defaults.GIT_MEMORY_BYTES],
        "published ports of a service": [defaults.MAX_PUBLISHED_PORTS, ports._MAX_RANGE],
        "replicas of a service": [defaults.MAX_REPLICAS],
        "volumes of a service": [volumes._MAX_ENTRIES],
        "mounts in a deploy": [mount_survey.MAX_FOLDERS, convert_mounts._MAX_NESTED],
        "image names in one removal": [images._MAX_REMOVALS],
        "placement rules of a service": [validation_common._MAX_PLACEMENT_RULES],
        "text that templates add to a task": [templates._MAX_GROWTH],
        "specs of all tasks of a service": [defaults.MAX_TASKS_SIZE_BYTES],
        "new tasks in a dry run": [stack_plan.MAX_NEW_TASKS],
        "audit records kept": [change_sets.AUDIT_LINES, change_sets.AUDIT_SIZE_BYTES],
        "tasks in a network without a `subnet` of its own": [
            about_the_size_of(subnets._ROOMY_PREFIX_LENGTH),
            about_the_size_of(defaults.SUBNET_PREFIX_LENGTH),
        ],
        "ended tasks kept of a replica": [defaults.TASK_HISTORY_LIMIT, reap.MAX_KEPT_ATTEMPTS],
        "revisions kept of a service": [defaults.SERVICE_HISTORY_LIMIT],
        "revisions kept of a stack": [defaults.STACK_HISTORY_LIMIT, defaults.MAX_OBJECT_SIZE_BYTES],
        "events kept": [change_sets.EVENTS, change_sets.EVENTS_SIZE_BYTES],
    },
    "reference/routes.md#limits-of-requests": {
        "a request's URL and headers, or an answer's headers": [proxy.HEADER_BYTES, proxy.HEADER_LINES],
        "an upload or a task's gRPC answer, in each round trip": [proxy.WINDOW_BYTES],
        "requests at once on a connection": [proxy.HTTP2_STREAMS, proxy.HTTP3_STREAMS],
        "connections to a node": [proxy.MAX_CONNECTIONS, proxy.CONNECTION_BYTES],
        "time for a request's headers": seconds(proxy.HEADERS_TIMEOUT_MS),
        "a client's pause in an upload or a download": seconds(proxy.CLIENT_TIMEOUT_MS),
        "an idle connection": seconds(proxy.KEEP_ALIVE_MS, proxy.BALANCER_KEEP_ALIVE_MS),
        "a client that keeps a connection open after the proxy closed its side": seconds(proxy.CLOSING_TIMEOUT_MS),
        "connecting to a task, each try": seconds(proxy.CONNECT_TIMEOUT_MS, proxy.HTTPS_CONNECT_TIMEOUT_MS),
        "a task's silence, before or within its answer": seconds(proxy.RESPONSE_TIMEOUT_MS),
        "silence on a WebSocket or a gRPC stream": seconds(proxy.IDLE_TIMEOUT_MS),
        "both, with [labels](../use/router-labels.md) of Traefik or Caddy": [label_reader._SILENCE_S / 3600],
    },
    "use/logs.md#logs-of-removed-containers": {
        "all logs": [kept_logs.MAX_LOGS, kept_logs._MIN_SIZE_BYTES],
        "those of one service": [kept_logs.MAX_LOGS_OF_SERVICE],
        "one log": [
            1,
            KEPT.size_bytes / KEPT.log_bytes(free_bytes=2**40),
            copying._ENOUGH_ENTRIES,
            copying._ENOUGH_BYTES,
        ],
    },
    "reference/routes.md#limits": {
        "routes of a service": [validation.MAX_SERVICE_ROUTES],
        "hosts, prefixes, addresses or headers of a route": [validation.MAX_ITEMS],
        "users of a route": [passwords.MAX_USERS, *users_at(10), *users_at(passwords._MAX_BCRYPT_COST)],
        "a path or a URL": [validation.MAX_PATH_LENGTH],
        "headers that a route sets": [validation._MAX_HEADERS_BYTES],
        "a timeout or a period": [validation._MAX_DURATION_DAYS],
        "an error page, or the page of a pause": [_pages.MAX_PAGE_BYTES],
        "pauses of a stack and its hosts": [route_pauses.MAX_RULES, validation.MAX_ITEMS],
    },
    "use/web.md#limits": {
        "connections": [connections.MAX_CONNECTIONS, connections.MAX_CONNECTIONS_OF_SOURCE],
        "open pages of one user": [sockets.MAX_SOCKETS_OF_USER],
        "calls under way on one page": [socket_calls.MAX_CALLS, socket_calls.MAX_HELD_BYTES],
        "one request": [sockets._MAX_FRAME_BYTES, json_api.MAX_REQUEST_BYTES],
        "time for the TLS handshake; the headers; the body": [
            connections._HANDSHAKE_S,
            app._IDLE_S,
            json_messages._BODY_TIMEOUT_S,
        ],
        "time until a client that has stopped reading is disconnected": [connections._STALLED_MS / 1000],
    },
    "reference/docker-api.md#limits": {
        "a JSON body": [docker_call.MAX_JSON_BYTES, json_messages._BODY_TIMEOUT_S],
        "a pause in an upload": [docker_call._STALLED_UPLOAD_S],
        "the URL, or one header": [docker_app._MAX_LINE_BYTES],
        "TCP connections to a manager": [docker_port.MAX_CONNECTIONS, docker_port.MAX_CONNECTIONS_OF_SOURCE],
        "connections to a node's read-only socket": [docker_view.MAX_CONNECTIONS],
    },
    "reference/grpc.md#deploy-a-compose-file": {
        "a request": [LOADER.size_bytes, LOADER.files],
        "loading": [LOADER.cpu_s, LOADER.memory_bytes, LOADER.wait_s],
        "requests at once": [LOADER.running, LOADER.admitted, LOADER.admitted_of_user],
    },
}


def numbers_in(text):
    found = re.findall(r"(\d[\d,]*)(?: (KiB|MiB|min)\b)?", text)
    return [int(digits.replace(",", "")) * UNITS[unit] for digits, unit in found]


@pytest.mark.parametrize("section", TABLES)
def test_a_table_states_the_limits_of_the_code(section):
    table = manual.read(section).rpartition("|---|---|")[2]
    rows = re.findall(r"^\| (.+) \| (.+) \|$", table, re.MULTILINE)
    assert {subject: numbers_in(limit) for subject, limit in rows} == TABLES[section]


def test_every_page_with_a_table_of_limits_is_checked():
    heading = re.compile(r"\| (limit|at most) \|\n\|---")
    pages = {page for page in manual.DOCS.rglob("*.md") if heading.search(page.read_text())}
    assert pages == {manual.DOCS / section.partition("#")[0] for section in TABLES}
