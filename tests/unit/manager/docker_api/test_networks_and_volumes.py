"""Networks and volumes through Docker's API."""


async def test_a_bridge_is_an_overlay_that_reads_back_as_a_bridge(api):
    body = {"Name": "front", "Driver": "bridge", "Labels": {"a": "b"}, "Options": {"bridge.name": "br0"}}
    created = await api.ok("POST", "/networks/create", body)
    assert "Options.bridge.name" in created["Warning"]
    assert api.store.snapshot.networks[created["Id"]].spec.driver == "overlay"
    (listed,) = await api.ok("GET", "/networks", filters='{"label": ["a=b"]}')
    assert (listed["Driver"], listed["Labels"]) == ("bridge", {"a": "b"})
    assert (await api.send("POST", "/networks/create", body))[0] == 409


async def test_a_prune_keeps_networks_in_use(api):
    for name in ("used", "idle"):
        await api.ok("POST", "/networks/create", {"Name": name})
    task = {"ContainerSpec": {"Image": "busybox"}, "Networks": [{"Target": "used"}]}
    await api.ok("POST", "/services/create", {"Name": "joined", "TaskTemplate": task})
    assert await api.ok("POST", "/networks/prune") == {"NetworksDeleted": ["idle"]}
    assert (await api.send("GET", "/networks/idle"))[0] == 404


async def test_a_volume_is_created_once_and_found_only_by_its_name(api):
    for _ in range(2):
        await api.ok("POST", "/volumes/create", {"Name": "data", "Driver": "local"})
    (volume_id,) = api.store.snapshot.volumes
    assert (await api.send("POST", "/volumes/create", {"Name": "data", "Driver": "nfs"}))[0] == 409
    assert (await api.send("DELETE", f"/volumes/{volume_id[:6]}"))[0] == 404
    assert (await api.ok("GET", "/volumes/data"))["Driver"] == "local"
