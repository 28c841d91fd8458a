"""What the probe for a challenge sends, and what it makes of each answer."""

import asyncio

import pytest
from swarm_manager.acme_client.probe import Answer, Target, probe

OK = b"HTTP/1.1 200 OK\r\n"
ANSWERS = {
    "ours": (OK + b"Content-Length: 12\r\n\r\ntoken.thumb\n", Answer(is_ours=True)),
    "ours, with a long header": (OK + b"Policy: " + b"x" * 20_000 + b"\r\n\r\ntoken.thumb", Answer(is_ours=True)),
    "another page": (OK + b"\r\nhello", Answer()),
    "too far into the body": (OK + b"\r\n" + b"x" * 70_000 + b"token.thumb", Answer()),
    "a body that breaks off": (OK + b"Content-Length: 99\r\n\r\ntoken", Answer()),
    "not found": (b"HTTP/1.1 404 Not Found\r\n\r\ntoken.thumb", Answer()),
    "a redirect": (b"HTTP/1.1 302 Found\r\nlocation: /a%2fb \r\n\r\n", Answer(location="/a%2fb")),
    "a redirect that no CA follows": (b"HTTP/1.1 303 See Other\r\nLocation: /a\r\n\r\n", Answer()),
    "a redirect to no URL": (b"HTTP/1.1 302 Found\r\nLocation: /a b\r\n\r\n", Answer()),
    "not HTTP": (b"SSH-2.0-OpenSSH_9.2\r\n", Answer()),
    "nothing": (b"", None),
}


@pytest.mark.parametrize("case", ANSWERS)
async def test_the_address_is_asked_directly_for_the_name(case, monkeypatch):
    sent, meaning = ANSWERS[case]
    requests = []

    async def answer(reader, writer):
        requests.append((await reader.readuntil(b"\r\n\r\n")).decode())
        writer.write(sent)
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1") as server:
        port = server.sockets[0].getsockname()[1]
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{port}")  # it would get the whole URL
        monkeypatch.setenv("no_proxy", "")
        assert await probe("127.0.0.1", Target("http", "a.test", port, "/x%2fy?q=%7e"), "token.thumb") == meaning
    assert requests[0].startswith(f"GET /x%2fy?q=%7e HTTP/1.1\r\nHost: a.test:{port}\r\n")
