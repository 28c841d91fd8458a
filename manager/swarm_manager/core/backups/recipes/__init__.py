"""The shell scripts that dump and load databases."""

from importlib.resources import files

#: Begins the warning of a load that has brought back all rows, but not every index, trigger or view.
PARTIAL_LOAD = "The load went on after this error:"


def _script(name: str) -> str:
    parts = [files(__name__).joinpath(f"{part}.sh").read_text() for part in ("common", name)]
    return "".join([*parts, f"PARTIAL_LOAD='{PARTIAL_LOAD}'\n"])


POSTGRES = _script("postgres")
MYSQL = _script("mysql")
REDIS = _script("redis")
