"""An attempt reports what its services lack of a commit, and supplies what git does not record."""

import pytest
from swarm_api.follow_state_pb2 import MissingInputs
from swarm_manager.git_checkout import CheckoutError

from tests.integration.git_checkout.attempts import POINTER, Attempt, over_https

pytestmark = pytest.mark.integration

COMPOSE = """
x-shared: &shared {A: "${IN_AN_ANCHOR}", B: "${WITH_A_DEFAULT:-}", C: "${GIVEN}"}
services:
  web:
    build: {context: app, args: {A: "${OF_THE_BUILD}"}}
    environment: *shared
    env_file: web.env
    volumes: ["./site:/site:ro", "./theme/css:/css:ro"]
    secrets: [key]
  debug: {image: "web${OF_A_PROFILE}", profiles: [debug], volumes: ["./other:/other"]}
secrets:
  key: {file: key.txt}
"""


async def test_only_what_services_use_counts_as_missing(server):
    pointers = ("app/used.png", "app/ignored.png", "site/logo.png", "other/a.png", "site/no-filter.txt")
    first = server.commit(
        {
            "compose.yaml": COMPOSE,
            "web.env": "D=${IN_AN_ENV_FILE}",
            ".gitattributes": "*.png filter=lfs\nkey.txt filter=git-crypt\n",
            "key.txt": b"\0GITCRYPT\0noise",
            "app/Dockerfile": "FROM scratch",
            "app/.dockerignore": "ignored*",
            "site/plain.png": "a picture",
            **dict.fromkeys(pointers, POINTER),
        }
    )
    for path in ("theme", "app/library", "app/ignored", "other/library"):
        (server.work / path).mkdir()
        server.git("update-index", "--add", "--cacheinfo", f"160000,{first},{path}")
    server.commit({})
    attempt = Attempt()
    await attempt.run(over_https(server), variables={"GIVEN": ""})
    assert attempt.requests[0].dry_run
    assert attempt.requests[0].missing_inputs == MissingInputs(
        variables=["IN_AN_ANCHOR", "IN_AN_ENV_FILE", "OF_THE_BUILD"],
        submodules=["app/library", "theme"],
        files=["app/used.png", "key.txt", "site/logo.png"],
    )


async def test_a_variable_holds_the_commit_and_the_given_ones_stand_in_for_required_env_files(server):
    compose = """
    include: [{path: more.yaml, env_file: more.env}]
    services: {web: {image: "web:${RAFTSWARM_COMMIT}", env_file: settings/production}}
    """
    more = "services: {more: {image: web, env_file: [{path: local.env, required: false}]}}"
    commit = server.commit({"compose.yaml": compose, "more.yaml": more})
    attempt = Attempt()
    with pytest.raises(CheckoutError, match="lacks the env file"):
        await attempt.run(over_https(server))
    await attempt.run(over_https(server), variables={"PASSWORD": "hush"})
    containers = [spec.task.container for spec in attempt.requests[-1].services]
    assert {one.image: one.env for one in containers} == {f"web:{commit}": ["PASSWORD=hush"], "web": []}
    assert attempt.requests[-1].missing_inputs.env_files == ["more.env", "settings/production"]


async def test_a_committed_folder_belongs_to_the_user_who_writes_it(server):
    compose = "services: {web: {image: web, user: '1000:50', volumes: ['./data:/data']}}"
    server.commit({"compose.yaml": compose, "data/seed.txt": "seed"})
    attempt = Attempt()
    await attempt.run(over_https(server))
    (file,) = attempt.requests[-1].services[0].task.container.configs
    assert (file.target.uid, file.target.gid) == ("1000", "50")


async def test_a_mounted_path_is_missing_if_it_is_not_committed_and_no_service_may_write_it(server):
    compose = """
    services:
      web: {image: web, volumes: ['./dist:/dist:ro', './uploads:/uploads:ro', './www:/www:ro']}
      api: {image: api, volumes: ['./uploads:/uploads', './data:/data'], environment: [TOKEN, MODE=live]}
    """
    server.commit({"compose.yaml": compose, "www/index.html": "hello"})
    attempt = Attempt()
    await attempt.run(over_https(server))
    assert attempt.requests[-1].missing_inputs.mounts == ["dist"]
    variable, *folders = attempt.requests[-1].missing_inputs.doubts
    assert "no value for TOKEN" in variable
    assert [doubt.split()[0] for doubt in folders] == ["data", "uploads"]
