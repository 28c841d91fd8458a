"""The shell scripts that dump and load databases."""

from importlib.resources import files


def _script(name: str) -> str:
    return "".join(files(__name__).joinpath(f"{part}.sh").read_text() for part in ("common", name))


POSTGRES = _script("postgres")
MYSQL = _script("mysql")
REDIS = _script("redis")
