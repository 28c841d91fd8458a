-- Gives the roles the state of a dump, within the last transaction of a restore.
-- The passwords of the secrets and of the members stay, because those of the dump may be old.
CREATE TEMPORARY TABLE kept AS SELECT rolname, rolpassword FROM pg_authid
 WHERE rolname IN ('postgres', 'replicator', 'app') OR rolname ~ '^postgres_ha_';

-- A dump names only what differs from a new role.
SELECT format('ALTER ROLE %I RESET ALL', rolname),
       format('ALTER ROLE %I PASSWORD NULL CONNECTION LIMIT -1', rolname),
       format('COMMENT ON ROLE %I IS NULL', rolname)
  FROM pg_roles WHERE rolname !~ '^pg_' \gexec
UPDATE pg_authid SET rolvaliduntil = NULL WHERE rolvaliduntil IS NOT NULL;  -- no statement removes this limit
SELECT format('REVOKE %s FROM %s GRANTED BY %s CASCADE', roleid::regrole, member::regrole, grantor::regrole)
  FROM pg_auth_members WHERE member >= 16384 \gexec
SELECT DISTINCT format('REVOKE ALL ON PARAMETER %s FROM %s CASCADE', parname, coalesce(quote_ident(rolname), 'PUBLIC'))
  FROM pg_parameter_acl CROSS JOIN aclexplode(paracl) LEFT JOIN pg_roles ON pg_roles.oid = grantee
 WHERE rolname IS DISTINCT FROM 'postgres' \gexec

-- DUMP

SELECT format('ALTER ROLE %I PASSWORD %L', rolname, rolpassword) FROM pg_temp.kept \gexec
