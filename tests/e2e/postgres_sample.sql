-- What a backup of examples/postgres-ha must bring back, besides rows.
CREATE ROLE readers;
CREATE ROLE "Odd ""name" LOGIN PASSWORD 'hush' CONNECTION LIMIT 7 IN ROLE readers;
COMMENT ON ROLE readers IS 'may read';
ALTER ROLE "Odd ""name" SET work_mem = '9MB';
GRANT SET ON PARAMETER log_statement TO readers;
ALTER DATABASE app SET search_path = "$user", public, "Other";
ALTER ROLE app IN DATABASE app SET statement_timeout = '1h';
CREATE DATABASE "wiki = é's" OWNER "Odd ""name" TEMPLATE template0 ENCODING LATIN1 LOCALE 'C';
COMMENT ON DATABASE "wiki = é's" IS 'second';
REVOKE CONNECT ON DATABASE "wiki = é's" FROM PUBLIC;
GRANT CONNECT ON DATABASE "wiki = é's" TO readers;
CREATE TABLE in_postgres AS SELECT 1 AS id;

\connect template1
CREATE TABLE in_template AS SELECT 1 AS id;

\connect -reuse-previous=on "dbname='wiki = é\'s' client_encoding=UTF8"
CREATE FUNCTION inner_step(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT upper($1)';
CREATE FUNCTION outer_step(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN inner_step($1); END';
CREATE TABLE pages (body text, loud text GENERATED ALWAYS AS (outer_step(body)) STORED);
INSERT INTO pages VALUES ('-- postgres-ha 0 {"part": "end"}'), ('\connect app'), ('café');
GRANT SELECT ON pages TO readers;
SELECT lo_from_bytea(4711, 'large');
CREATE PUBLICATION everything FOR ALL TABLES;
CREATE SUBSCRIPTION elsewhere CONNECTION 'host=nowhere' PUBLICATION other WITH (connect = false);

\connect postgres
ALTER DATABASE "wiki = é's" SET default_transaction_read_only = on;
