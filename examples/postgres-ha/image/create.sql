-- Runs once, in a new database. It also prepares each test of a backup, so add your own roles here too.
\getenv superuser SUPERUSER
\getenv replication REPLICATION
\getenv app APP
ALTER ROLE postgres PASSWORD :'superuser';
CREATE ROLE replicator LOGIN REPLICATION PASSWORD :'replication';
CREATE ROLE app LOGIN PASSWORD :'app';
CREATE DATABASE app OWNER app;
