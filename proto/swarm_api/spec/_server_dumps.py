"""How the dumps of whole database servers begin. Loading one replaces all databases of a server."""

POSTGRES_START = b"--\n-- PostgreSQL database cluster dump\n"
MYSQL_START = b"-- All databases of the server\n"

#: In the environment of a built-in load: the dump is another service's, and this server keeps its accounts and names.
FOREIGN_DUMP = "SWARM_FOREIGN_DUMP=1"
