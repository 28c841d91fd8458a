-- Runs once, in a new database.
\getenv superuser SUPERUSER
\getenv replication REPLICATION
\getenv app APP
ALTER ROLE postgres PASSWORD :'superuser';
CREATE ROLE replicator LOGIN REPLICATION PASSWORD :'replication';
CREATE ROLE app LOGIN PASSWORD :'app';
CREATE DATABASE app OWNER app;
