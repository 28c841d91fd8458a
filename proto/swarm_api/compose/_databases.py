"""The words for databases in `x-backup`."""

from swarm_api.specs_pb2 import BackupPolicy

DATABASES = {
    "postgres": BackupPolicy.DATABASE_POSTGRES,
    "postgresql": BackupPolicy.DATABASE_POSTGRES,
    "mysql": BackupPolicy.DATABASE_MYSQL,
    "mariadb": BackupPolicy.DATABASE_MYSQL,
    "redis": BackupPolicy.DATABASE_REDIS,
    "valkey": BackupPolicy.DATABASE_REDIS,
}
