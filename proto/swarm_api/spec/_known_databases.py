"""The services that are known to be database servers, of which two must never open the same files."""

import posixpath

from swarm_api.images.image_names import parse_image
from swarm_api.specs_pb2 import BackupPolicy, ServiceSpec

#: By the last part of an image's name, the kind that `x-backup` has for it, if any.
DATABASE_IMAGES: dict[str, BackupPolicy.Database.ValueType] = {
    **dict.fromkeys(("postgres", "postgresql", "postgis", "pgvector", "timescaledb"), BackupPolicy.DATABASE_POSTGRES),
    **dict.fromkeys(("mysql", "mariadb", "percona", "percona-server"), BackupPolicy.DATABASE_MYSQL),
    **dict.fromkeys(("redis", "redis-stack", "redis-stack-server", "valkey"), BackupPolicy.DATABASE_REDIS),
    **dict.fromkeys(
        (
            *("cassandra", "clickhouse", "clickhouse-server", "cockroach", "couchdb", "elasticsearch", "etcd"),
            *("influxdb", "kafka", "mongo", "mongodb", "neo4j", "opensearch", "rabbitmq", "zookeeper"),
        ),
        BackupPolicy.DATABASE_UNSPECIFIED,
    ),
}


def is_known_database(spec: ServiceSpec) -> bool:
    """Say whether the service has the image of a database, or is backed up as one."""
    return is_database_image(spec.task.container.image) or any(backup.policy.database for backup in spec.backups)


def is_database_image(image: str) -> bool:
    """Say whether the image has the name of a database."""
    return _last_part(image) in DATABASE_IMAGES


def database_of_image(spec: ServiceSpec) -> BackupPolicy.Database.ValueType:
    """Return the kind that `x-backup` has for the service's image, if any."""
    return DATABASE_IMAGES.get(_last_part(spec.task.container.image), BackupPolicy.DATABASE_UNSPECIFIED)


def _last_part(image: str) -> str:
    return posixpath.basename(parse_image(image).path)
