"""A service on n2 with the volumes shop_data and shop_logs, each with the backups `older` and `newer`."""

from tests.unit.cli.test_backup_restores import shop as shop
