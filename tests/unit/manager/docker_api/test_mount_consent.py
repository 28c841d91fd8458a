"""A change of mounts that would hide data needs a label."""

import pytest

LABEL = "swarm.allow-mount-changes"


def db(folder, labels=None):
    container = {"Image": "db", "Mounts": [{"Type": "bind", "Source": folder, "Target": "/data"}]}
    return {"Name": "db", "Labels": labels, "TaskTemplate": {"ContainerSpec": container}}


async def update(api, body, **query):
    version = (await api.ok("GET", "/services/db"))["Version"]["Index"]
    return await api.send("POST", "/services/db/update", body, version=str(version), **query)


async def stored(api):
    spec = (await api.ok("GET", "/services/db"))["Spec"]
    return spec["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["Source"], spec["Labels"]


@pytest.fixture(autouse=True)
async def _has_run(api, nodes):
    await api.ok("POST", "/services/create", db("/srv/first", {LABEL: "true"}))
    assert (await update(api, db("/srv/first", {"tier": "back"})))[0] == 200


async def test_the_refusal_names_the_label_which_holds_for_one_update(api):
    status, answer = await update(api, db("/srv/second"))
    assert status >= 400
    assert "in place of the node's /srv/first" in answer["message"]
    assert f"--label-add {LABEL}=true" in answer["message"]
    assert await stored(api) == ("/srv/first", {"tier": "back"})

    assert (await update(api, db("/srv/second", {LABEL: "true"})))[0] == 200
    assert await stored(api) == ("/srv/second", {})
    assert (await update(api, db("/srv/third", {LABEL: "false"})))[0] == status


async def test_a_rollback_only_warns(api):
    await update(api, db("/srv/second", {LABEL: "true"}))
    status, answer = await update(api, db("/srv/second"), rollback="previous")
    assert (status, (await stored(api))[0]) == (200, "/srv/first")
    assert "in place of the node's /srv/second" in answer["Warnings"][0]


async def test_the_label_is_true_or_false(api):
    status, answer = await update(api, db("/srv/first", {LABEL: "please"}))
    assert (status, "true or false" in answer["message"]) == (400, True)
