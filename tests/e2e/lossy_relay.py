"""Stands in for `python3` on a manager's machine, and breaks ssh's connection before a request is answered.

That happens once for each request that has the text in /run/lossy/text. The manager still gets the request.
"""

import contextlib
import hashlib
import os
import subprocess
import sys
import threading
import time
from pathlib import Path

FOLDER = Path("/run/lossy")
PYTHON = "/usr/bin/python3"
_PREFACE_BYTES, _HEADER_BYTES, _DATA = 24, 9, 0  # of HTTP/2


def main() -> None:
    if "-S" not in sys.argv:  # not the relay
        os.execv(PYTHON, [PYTHON, *sys.argv[1:]])
    relay = subprocess.Popen([PYTHON, *sys.argv[1:]], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
    assert relay.stdin is not None
    is_muted = threading.Event()
    threading.Thread(target=_answer, args=(relay, is_muted), daemon=True).start()
    relay.stdin.write(sys.stdin.buffer.read(_PREFACE_BYTES))
    while not is_muted.is_set() and (header := sys.stdin.buffer.read(_HEADER_BYTES)):
        payload = sys.stdin.buffer.read(int.from_bytes(header[:3]))
        if header[3] == _DATA and (FOLDER / "text").read_bytes() in payload:
            with contextlib.suppress(FileExistsError):
                (FOLDER / f"lost-{hashlib.sha256(payload).hexdigest()}").touch(exist_ok=False)
                is_muted.set()
        relay.stdin.write(header + payload)
    if is_muted.is_set():
        time.sleep(0.3)  # for the manager to act
        subprocess.run(["sh", FOLDER / "hang-up"], check=False)


def _answer(relay: "subprocess.Popen[bytes]", is_muted: threading.Event) -> None:
    assert relay.stdout is not None
    while (data := relay.stdout.read(65536)) and not is_muted.is_set():
        os.write(1, data)


if __name__ == "__main__":
    main()
