"""An S3 server in memory, which fails the reads that a test chooses."""

from collections.abc import Callable

from aiohttp import web

CUT = "cut"
_CODES = {"403": "AccessDenied", "429": "TooManyRequests", "500": "InternalError", "503": "SlowDown", "504": "Timeout"}
FAULTS = (*_CODES, CUT)
_HEADERS = {"Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT", "ETag": '"x"'}


class Bucket:
    """`fault_of` gets an object's key or a listing's prefix, and returns one of FAULTS or an empty text."""

    def __init__(self, objects: dict[str, bytes]) -> None:
        self.objects = objects
        self.fault_of: Callable[[str], str] = lambda _: ""

    async def answer(self, request: web.BaseRequest) -> web.StreamResponse:
        key = request.path.removeprefix("/bucket").lstrip("/")
        if request.method == "PUT":
            self.objects[key] = await _signed_chunks(request)
            return web.Response(headers=_HEADERS)
        if request.method == "DELETE":
            self.objects.pop(key, None)
            return web.Response(status=204)
        prefix = request.query.get("prefix", "")
        fault = self.fault_of(key or prefix)
        if fault in _CODES:
            return _failure(int(fault), _CODES[fault], "Access Denied." if fault == "403" else "Try again.")
        if key and key not in self.objects:
            return _failure(404, "NoSuchKey", "The specified key does not exist.")
        body = self.objects[key][request.http_range] if key else self._listing(prefix)
        response = web.StreamResponse(status=206 if "Range" in request.headers else 200, headers=_HEADERS)
        response.content_length = len(body)
        response.force_close()
        await response.prepare(request)
        if request.method != "HEAD":
            await response.write(body[: len(body) // 2] if fault == CUT else body)
        return response

    def _listing(self, prefix: str) -> bytes:
        sizes = {key: len(content) for key, content in self.objects.items() if key.startswith(prefix)}
        rows = "".join(f"<Contents><Key>{key}</Key><Size>{size}</Size></Contents>" for key, size in sizes.items())
        return f"<ListBucketResult>{rows}</ListBucketResult>".encode()


def _failure(status: int, code: str, text: str) -> web.Response:
    return web.Response(status=status, text=f"<Error><Code>{code}</Code><Message>{text}</Message></Error>")


async def _signed_chunks(request: web.BaseRequest) -> bytes:
    content = b""
    while size := int((await request.content.readline()).partition(b";")[0], 16):
        content += (await request.content.readexactly(size + 2))[:-2]
    return content
