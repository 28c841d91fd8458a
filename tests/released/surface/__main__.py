"""Print the surface of the Raftswarm that Python finds first."""

from tests.released.surface import http, library, programs, protocol
from tests.released.surface.facts import to_text

print(
    to_text(dict([*protocol.facts(), *http.facts(), *programs.facts(), *library.facts(library.public_paths())])), end=""
)
