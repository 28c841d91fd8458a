"""Paths in a compose file: relative ones begin in its folder."""

import os
from pathlib import Path

from swarm_api.compose.file_source import DISK, FileSource


def with_home(path: object, files: FileSource = DISK) -> str:
    """The path with `~` or `~USER` replaced; as in a shell, that of an unknown user stays."""
    return files.with_home(str(path))


def absolute(folder: Path, path: object, files: FileSource = DISK) -> str:
    """The path without `~` and `..`; links are kept, so that names do not depend on where a folder really is."""
    return os.path.normpath(folder / with_home(path, files))


def is_remote(context: str) -> bool:
    """Whether a build's context is a repository or an archive elsewhere."""
    return "://" in context or context.startswith(("git@", "github.com/"))


def build_context(folder: Path, context: str, files: FileSource = DISK) -> str:
    """The folder or the remote address that a build reads."""
    return context if is_remote(context) else absolute(folder, context, files)


def additional_context(folder: Path, context: str, files: FileSource = DISK) -> str:
    """An entry of `additional_contexts`: a folder, a remote address, `docker-image://NAME` or `service:NAME`."""
    return context if ":" in context else build_context(folder, context, files)
