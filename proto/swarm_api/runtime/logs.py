"""Logs of a daemon: one line an event on stderr, as JSON or, on a terminal, for people."""

import logging
import sys

from swarm_api.runtime._unwanted import unimportable

with unimportable("rich"):  # structlog would load it for tracebacks in colour, and a daemon would keep 4 MiB
    import structlog

get_logger = structlog.get_logger  # for a program's first module, which must not import structlog itself


def configure(level: str, style: str) -> None:
    """Log events of structlog and of the standard library from `level` on; both as in `daemon_settings`."""
    shared: list[structlog.types.Processor] = [
        structlog.stdlib.add_log_level,
        structlog.stdlib.add_logger_name,
        structlog.processors.TimeStamper(fmt="iso", utc=True),
        structlog.processors.format_exc_info,
    ]
    structlog.configure(
        processors=[*shared, structlog.stdlib.ProcessorFormatter.wrap_for_formatter],
        logger_factory=structlog.stdlib.LoggerFactory(),
        wrapper_class=structlog.stdlib.BoundLogger,
        cache_logger_on_first_use=True,
    )
    is_console = style == "console" or (style == "auto" and sys.stderr.isatty())
    renderer = (
        structlog.dev.ConsoleRenderer(colors=sys.stderr.isatty()) if is_console else structlog.processors.JSONRenderer()
    )
    drop_meta = structlog.stdlib.ProcessorFormatter.remove_processors_meta
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(foreign_pre_chain=shared, processors=[drop_meta, renderer])
    )
    logging.basicConfig(handlers=[handler], level=level.upper(), force=True)
