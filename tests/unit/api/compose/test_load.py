"""What is a compose file, and what is wrong with one that is not."""

from collections.abc import Callable
from pathlib import Path

import pytest
from swarm_api.compose import ComposeError
from swarm_api.compose.load import Project, find_files, load, sanitized
from swarm_api.compose.variables import layered

Load = Callable[..., Project]


@pytest.fixture
def loaded(tmp_path: Path) -> Load:
    """Load texts as files of one project."""

    def act(*texts: str, **options: object) -> Project:
        paths = []
        for number, text in enumerate(texts):
            path = tmp_path / f"compose{number or ''}.yaml"
            path.write_text(text)
            paths.append(str(path))
        return load(paths, environ={}, **options)  # type: ignore[arg-type]

    return act


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("", "is not a compose file: it is empty"),
        ("hello", "is not a compose file: it is a string"),
        ("- a\n- b", "is not a compose file: it is a list"),
        ("name: x", "has no 'services:'"),
        ("web:\n  image: nginx", "version 1 must put its services below 'services:'"),
        ("services:\n  web:\n    image: nginx\n    imagee: x", r"yaml:4: services.web.imagee is not a key.*'image'"),
        ("services: {web: {image: nginx}}\nvolume: {}", "did you mean 'volumes'"),
        (
            "services: {web: {image: nginx, deploy: {replica: 2}}}",
            r"services.web.deploy.replica is not a key.*'replicas'",
        ),
        ("services: {web: {image: [a]}}", "services.web.image must be a string, not a list"),
        ("services: [web]", "services must be a mapping"),
        ("services: {web: nginx}", "services.web must be a mapping"),
        ("services: {web: }", "services.web must be a mapping .*, not empty"),
        ("services: {'a b': {image: x}}", "services.a b is not a key"),
        ("services: {web: {image: x, ports: 80}}", "services.web.ports must be a list"),
        ("services: {web: {image: x, depends_on: {db: {condition: up}}}}", "condition is 'up'; it must be one of"),
        ("services: {web: {}}", "services.web has neither an image nor a build"),
        ("services: {web: {image: x, depends_on: [db]}}", "names the service 'db'"),
        ("services: {web: {image: x, links: ['db:d']}}", "web.links names the service 'db'"),
        ("services: {web: {image: x, pid: 'service:db'}}", "web.pid names the service 'db'"),
        ("services: {web: {image: x, networks: [net]}}", "names the network 'net'"),
        ("services: {web: {image: x, volumes: [':/data']}}", "a part between colons is empty"),
        ("services: {web: {image: x, secrets: [key]}}", "names the secret 'key'"),
        ("services: {web: {image: x, configs: [{source: c}]}}", "names the config 'c'"),
        ("services: {a: {image: x, depends_on: [b]}, b: {image: x, depends_on: [a]}}", "in a cycle: a -> b -> a"),
        ("services: {a: {image: x, depends_on: [a]}}", "in a cycle: a -> a"),
        ("services: {a: {image: x}}\ninclude: [b.yaml]", r"compose.yaml:2: the file .*b.yaml does not exist"),
        ("name: '...'\nservices: {a: {image: x}}", "cannot name a project"),
    ],
)
def test_what_is_refused_and_how(text: str, sentence: str, loaded: Load) -> None:
    with pytest.raises(ComposeError, match=sentence) as caught:
        loaded(text)
    assert "\n" not in str(caught.value)
    assert "compose.yaml" in str(caught.value) or "project" in str(caught.value)


def test_own_keys_are_welcome_everywhere(loaded: Load) -> None:
    project = loaded("x-a: 1\nservices: {web: {image: x, x-b: 2, deploy: {x-c: 3}}}")
    assert list(project.services) == ["web"]


def test_services_of_a_profile_are_left_out_unless_wanted(loaded: Load) -> None:
    text = "services: {web: {image: x}, debug: {image: x, profiles: [dev]}}"
    assert list(loaded(text).services) == ["web"]
    assert list(loaded(text, profiles=["dev"]).services) == ["web", "debug"]
    assert list(loaded(text, profiles=["*"]).services) == ["web", "debug"]


def test_a_dependency_that_is_not_required_may_be_missing(loaded: Load) -> None:
    loaded("services: {web: {image: x, depends_on: {db: {condition: service_started, required: false}}}}")


def test_a_later_file_goes_over_an_earlier_one(loaded: Load) -> None:
    base = """
services:
  web:
    image: web:1
    command: [a, b]
    environment: [A=1, B=1]
    ports: ["80:80"]
    volumes: ["data:/data", "/srv:/srv"]
    networks: [front]
    depends_on: [db]
    labels: {a: "1"}
  db: {image: db}
volumes: {data: }
networks: {front: , back: }
"""
    over = """
services:
  web:
    image: web:2
    command: [c]
    environment: {B: "2", C: "3"}
    ports: ["81:81"]
    volumes: ["/other:/data:ro"]
    networks: {back: {aliases: [w]}}
    labels: !reset {}
  db: {image: db, expose: !override ["1"]}
"""
    web = loaded(base, over).services["web"]
    assert (web["image"], web["command"]) == ("web:2", ["c"])
    assert web["environment"] == {"A": "1", "B": "2", "C": "3"}
    assert web["ports"] == ["80:80", "81:81"]
    assert web["volumes"] == ["/other:/data:ro", "/srv:/srv"]
    assert web["networks"] == {"front": None, "back": {"aliases": ["w"]}}
    assert "labels" not in web


@pytest.mark.parametrize(
    ("folder", "name"), [("My App.v2", "myappv2"), ("web", "web"), ("_x-y_", "x-y_"), ("Ünit", "nit")]
)
def test_a_folders_name_becomes_a_projects_name(folder: str, name: str) -> None:
    assert sanitized(folder) == name


def test_a_folder_without_a_usable_name() -> None:
    with pytest.raises(ComposeError, match="-p NAME"):
        sanitized("...")


def test_the_files_of_a_folder(tmp_path: Path) -> None:
    with pytest.raises(ComposeError, match="no compose file in"):
        find_files(tmp_path, layered({}.get, tmp_path, ()))
    (tmp_path / "docker-compose.yml").touch()
    assert find_files(tmp_path, layered({}.get, tmp_path, ())) == [str(tmp_path / "docker-compose.yml")]
    (tmp_path / "compose.yaml").touch()
    (tmp_path / "compose.override.yaml").touch()
    assert find_files(tmp_path, layered({}.get, tmp_path, ())) == [
        str(tmp_path / "compose.yaml"),
        str(tmp_path / "compose.override.yaml"),
    ]


def test_the_names_order(loaded: Load, tmp_path: Path) -> None:
    text = "name: In-File\nservices: {web: {image: 'x:${COMPOSE_PROJECT_NAME}'}}"
    assert (loaded(text).name, loaded(text, name="given").name) == ("in-file", "given")
    assert loaded(text).services["web"]["image"] == "x:in-file"
    (tmp_path / ".env").write_text("COMPOSE_PROJECT_NAME=inenv\n")
    assert (loaded(text).name, loaded(text, name="given").name) == ("inenv", "given")


def test_what_env_sets_for_the_project(tmp_path: Path) -> None:
    for name, service in (("a.yaml", "one"), ("b.yaml", "two"), ("compose.yaml", "other")):
        (tmp_path / name).write_text(f"services: {{{service}: {{image: x}}, debug: {{image: y, profiles: [dev]}}}}")
    assert find_files(tmp_path, layered({}.get, tmp_path, ())) == [str(tmp_path / "compose.yaml")]
    (tmp_path / ".env").write_text("COMPOSE_FILE=a.yaml;b.yaml\nCOMPOSE_PATH_SEPARATOR=;\nCOMPOSE_PROFILES=dev\n")
    files = find_files(tmp_path, layered({}.get, tmp_path, ()))
    assert files == [str(tmp_path / "a.yaml"), str(tmp_path / "b.yaml")]
    assert set(load(files, environ={}).services) == {"one", "two", "debug"}
    assert set(load(files, environ={"COMPOSE_PROFILES": ""}).services) == {"one", "two"}


def test_the_file_of_a_folder_around_this_one(tmp_path: Path) -> None:
    (tmp_path / "compose.yaml").touch()
    (tmp_path / "src" / "deep").mkdir(parents=True)
    assert find_files(tmp_path / "src" / "deep", {}.get) == [str(tmp_path / "compose.yaml")]


def test_several_documents_in_one_file_are_merged(loaded: Load) -> None:
    text = "services: {web: {image: a, environment: {A: 1}}}\n---\nservices: {web: {image: b}, db: {image: c}}\n"
    services = loaded(text).services
    assert services == {"web": {"image": "b", "environment": {"A": 1}}, "db": {"image": "c"}}


# -- include ----------------------------------------------------------------------------------------


def test_an_included_project_keeps_its_folder_and_its_variables(loaded: Load, tmp_path: Path) -> None:
    shop = tmp_path / "shop"
    shop.mkdir()
    (shop / "compose.yaml").write_text(
        "services: {db: {image: 'db:${TAG}-${COLOUR}', volumes: ['./data:/data'], secrets: [key]}}\n"
        "secrets: {key: {file: key.txt}}\n"
    )
    (shop / ".env").write_text("TAG=1\nCOLOUR=red\n")
    (tmp_path / ".env").write_text("TAG=2\n")
    project = loaded("include: [shop/compose.yaml]\nservices: {web: {image: x, depends_on: [db]}}")
    assert project.services["db"]["image"] == "db:2-red"
    assert project.services["db"]["volumes"] == ["./shop/data:/data"]
    assert project.data["secrets"]["key"]["file"] == f"{shop}/key.txt"
    assert project.document.where(("services", "db", "image")) == f"{shop}/compose.yaml:1"


def test_an_included_file_may_be_overridden_where_it_is_included(loaded: Load, tmp_path: Path) -> None:
    (tmp_path / "db.yaml").write_text("services: {db: {image: a}}")
    (tmp_path / "over.yaml").write_text("services: {db: {image: b}}")
    text = "include: [{path: [db.yaml, over.yaml]}]\nservices: {web: {image: x}}"
    assert loaded(text).services["db"] == {"image": "b"}
    with pytest.raises(ComposeError, match=r"compose.yaml:1: services.db is defined by another included file, too"):
        loaded("include: [db.yaml, over.yaml]")
    (tmp_path / "db.yaml").write_text("include: [db.yaml]\nservices: {db: {image: a}}")
    with pytest.raises(ComposeError, match="is there a circle"):
        loaded("include: [db.yaml]")


# -- extends ----------------------------------------------------------------------------------------


def test_a_service_extends_one_of_its_file_and_goes_over_it(loaded: Load) -> None:
    text = """
services:
  base: {image: base, environment: {A: "1", B: "1"}, command: [x]}
  middle: {extends: base, environment: {B: "2"}}
  web: {extends: {service: middle}, image: web, command: [y]}
"""
    web = loaded(text).services["web"]
    assert web == {"image": "web", "environment": {"A": "1", "B": "2"}, "command": ["y"]}


def test_a_service_extends_one_of_another_file_whose_paths_begin_there(loaded: Load, tmp_path: Path) -> None:
    (tmp_path / "sub").mkdir()
    (tmp_path / "sub" / "common.yaml").write_text(
        "services: {base: {image: 'base:${TAG:-1}', volumes: ['./data:/data', 'named:/n'], env_file: a.env}}"
    )
    text = "services: {web: {extends: {file: sub/common.yaml, service: base}}}\nvolumes: {named: }"
    web = loaded(text).services["web"]
    assert web["image"] == "base:1"
    assert web["volumes"] == ["./sub/data:/data", "named:/n"]
    assert web["env_file"] == [f"{tmp_path}/sub/a.env"]


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("services: {a: {extends: b}, b: {extends: a}}", "refers back to itself"),
        ("services: {a: {extends: nope}}", "names the service 'nope'"),
        (
            "services:\n  s0: {image: x}\n"
            + "\n".join(f"  s{n}: {{extends: s{n - 1}, ports: ['{n}']}}" for n in range(1, 400)),
            "have more than 20000 parts in total",
        ),
        ("services: {a: {extends: {file: nope.yaml, service: b}}}", "nope.yaml does not exist"),
    ],
)
def test_what_cannot_be_extended(text: str, sentence: str, loaded: Load) -> None:
    with pytest.raises(ComposeError, match=sentence):
        loaded(text)


def test_an_entry_of_include_names_a_file(loaded: Load) -> None:
    with pytest.raises(ComposeError, match=r"compose.yaml:1: the entry names no file; write 'path: FILE'"):
        loaded("include: [{path: []}]\nservices: {web: {image: x}}")


def test_a_build_from_a_repository_is_extended_as_it_is(loaded: Load, tmp_path: Path) -> None:
    (tmp_path / "sub").mkdir()
    (tmp_path / "sub" / "common.yaml").write_text("services: {base: {build: 'git@example.com:a/b.git'}}")
    web = loaded("services: {web: {extends: {file: sub/common.yaml, service: base}}}").services["web"]
    assert web["build"] == {"context": "git@example.com:a/b.git"}
