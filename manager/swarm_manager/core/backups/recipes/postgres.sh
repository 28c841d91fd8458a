# PostgreSQL. The dump is that of pg_dumpall, so psql can also load it by hand.
LOGIN_REMEDY="set POSTGRES_USER and POSTGRES_PASSWORD to those of a superuser"
psql=$(program psql)
image_user=$(setting POSTGRES_USER)
image_password=$(setting POSTGRES_PASSWORD PGPASSWORD)
client_user=${PGUSER:-}
client_password=${PGPASSWORD:-$image_password}
export PGOPTIONS='-c client_min_messages=error -c statement_timeout=0'

# Terse errors quote no statement, which may hold a password's hash.
sql() {
    "$psql" --no-psqlrc --no-password -qAt -v ON_ERROR_STOP=1 -v VERBOSITY=terse -d template1 "$@"
}

log_in() {
    find_server
    answer=$(pg_isready -U "${image_user:-postgres}" -d template1 2>&1) || return 1
    if ! log_in_as "${image_user:-postgres}" "$image_password"; then
        [ -n "$client_user" ] && log_in_as "$client_user" "$client_password" || return $REFUSED
    fi
    addresses=$(sql -c 'SHOW listen_addresses' 2>/dev/null) || return 1
    [ -n "$addresses" ] || is_real_without_port
}

# PGHOST may be meant for other services, and the port may be on the command line.
find_server() {
    lock=${PGDATA:-}/postmaster.pid
    [ -r "$lock" ] || return 0
    PGPORT=$(sed -n 4p "$lock")
    PGHOST=$(sed -n 5p "$lock")
    export PGPORT PGHOST="${PGHOST:-127.0.0.1}"
    unset PGHOSTADDR
}

log_in_as() {
    export PGUSER="$1" PGPASSWORD="$2"
    answer=$(sql -c 'SHOW is_superuser' 2>&1) || return 1
    case $answer in *on) return 0 ;; esac
    answer="$1 is no superuser"
    return 1
}

dump() {
    altered=$(sql -c "SELECT 1 FROM pg_file_settings WHERE sourcefile LIKE '%/postgresql.auto.conf'" 2>/dev/null) || :
    [ -z "$altered" ] || warn "The dump lacks what ALTER SYSTEM has set; put that into the service's command."
    exec pg_dumpall --no-password --clean --if-exists
}

# Only the text up to the first object's heading tells the format: a row may hold anything.
load() {
    # No standby can reach this container to confirm a commit.
    PGOPTIONS="$PGOPTIONS -c synchronous_commit=local -c default_transaction_read_only=off"
    # A parallel build of an index needs more shared memory than a container has. Errors are recognized in English.
    parallel=$(sql -c "SELECT name FROM pg_settings WHERE name = 'max_parallel_maintenance_workers'" </dev/null)
    PGOPTIONS="$PGOPTIONS -c lc_messages=C${parallel:+ -c $parallel=0}"
    if [ -n "${SWARM_FOREIGN_DUMP:-}" ]; then
        load_foreign_dump
        return
    fi
    case ${start%%; Schema: *} in
    PGDMP* | toc.dat*) pipe whole_dump "pipe archive_as_sql read_dump" ;;
    *'-- PostgreSQL database cluster dump'*)
        drop_everything
        run_to_the_end "pipe marked_dump adapt_cluster_dump" "sql -d postgres"
        ;;
    *'-- PostgreSQL database dump'*'; Type: DATABASE')
        run_to_the_end "pipe marked_dump adapt_database_dump" sql
        warn_of_other_command
        ;;
    *'-- PostgreSQL database dump'*) load_into_default_database ;;
    *) refuse_format PostgreSQL ;;
    esac
}

archive_as_sql() {
    pg_restore --create --file=-
    cat >/dev/null
}

# Leave the server as initdb made it. A dump drops only what it has, and a migration may have added more.
drop_everything() {
    drop_databases "$(sql -c 'SELECT datname FROM pg_database' </dev/null)"
    sql <<'SQL'
CREATE DATABASE postgres TEMPLATE template0;
SELECT format('DROP TABLESPACE %I', spcname) FROM pg_tablespace WHERE spcname !~ '^pg_' \gexec
SELECT format(statement, rolname)
  FROM pg_roles, (VALUES (1, 'REASSIGN OWNED BY %I TO CURRENT_USER'), (2, 'DROP OWNED BY %I'), (3, 'DROP ROLE %I'))
       AS steps (step, statement)
 WHERE oid >= 16384 AND rolname <> current_user ORDER BY step, oid DESC \gexec
ALTER ROLE CURRENT_USER RESET ALL;
SQL
}

# Drop those databases that are lines of $1.
drop_databases() {
    pipe list_held_databases release_databases
    sql -v names="$1" <<'SQL'
SELECT format('ALTER DATABASE %I ALLOW_CONNECTIONS false IS_TEMPLATE false', datname),
       format('SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datid = %s', oid),
       format('DROP DATABASE %I', datname)
  FROM pg_database
 WHERE datname NOT IN ('template0', 'template1') AND strpos(E'\n' || :'names' || E'\n', E'\n' || datname || E'\n') > 0 \gexec
SQL
}

# A database with a subscription or a prepared transaction cannot be dropped. Print a connection string for each.
list_held_databases() {
    sql <<'SQL'
SELECT format($$dbname='%s'$$, regexp_replace(datname, $$['\\]$$, $$\\\&$$, 'g')) FROM pg_database
 WHERE oid IN (SELECT subdbid FROM pg_subscription) OR datname IN (SELECT database FROM pg_prepared_xacts);
SQL
}

# Without its slot, a subscription is dropped without asking its publisher.
release_databases() {
    while read -r connection; do
        sql -d "$connection" <<'SQL'
SELECT format('ROLLBACK PREPARED %L', gid) FROM pg_prepared_xacts WHERE database = current_database() \gexec
SELECT format('ALTER SUBSCRIPTION %I DISABLE', subname),
       format('ALTER SUBSCRIPTION %I SET (slot_name = NONE)', subname),
       format('DROP SUBSCRIPTION %I', subname)
  FROM pg_subscription JOIN pg_database ON pg_database.oid = subdbid WHERE datname = current_database() \gexec
SQL
    done
}

# Such a dump does not name its database. Loaded into the wrong one, it would seem to be restored.
load_into_default_database() {
    database=$(setting PGDATABASE POSTGRES_DB)
    database=${database:-$PGUSER}
    others=$(echo "SELECT 1 FROM pg_database WHERE NOT datistemplate AND datname NOT IN ('postgres', :'name')" |
        sql -v name="$database")
    if [ -n "$others" ] && [ -z "${PGDATABASE:-}" ]; then
        fail "The dump does not say which of the server's databases it holds; set PGDATABASE in the service"
    fi
    sql -v name="$database" <<'SQL'
DROP DATABASE IF EXISTS :"name";
CREATE DATABASE :"name" TEMPLATE template0;
SQL
    run_to_the_end "pipe marked_dump adapt_database_dump" 'sql -d "$database"'
    warn_of_other_command
}

# Replace the databases that the dump of another service has. This server's roles stay as they are, with their rights.
load_foreign_dump() {
    databases=$(sql -c 'SELECT datname FROM pg_database WHERE datallowconn AND NOT datistemplate' </dev/null)
    with_tables=$(for_lines "$databases" print_if_it_has_tables)
    home=$(setting POSTGRES_DB POSTGRES_USER)
    home=${home:-postgres}
    # Every server has the database postgres, so that counts only with tables, or as the image's.
    in_use=$(lines_without "$databases" "$(lines_without postgres "$with_tables$NEWLINE$home")")
    match_databases "$in_use" "$(setting POSTGRES_DB)" "$home"
    rights=$(for_lines "$databases" print_rights)
    drop_databases "$SWARM_DUMPED_DATABASES"
    echo "SELECT 'CREATE DATABASE postgres TEMPLATE template0'
        WHERE 'postgres' NOT IN (SELECT datname FROM pg_database) \\gexec" | sql
    run_to_the_end "pipe marked_dump 'pipe leave_out_logins adapt_cluster_dump'" "sql -d postgres"
    if [ -n "$own_name" ]; then
        drop_databases "$own_name"
        sql -v dumped="$dumped_name" -v own="$own_name" <<'SQL'
ALTER DATABASE :"dumped" ALLOW_CONNECTIONS false;
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = :'dumped';
ALTER DATABASE :"dumped" RENAME TO :"own";
ALTER DATABASE :"own" ALLOW_CONNECTIONS true;
SELECT 'CREATE DATABASE postgres TEMPLATE template0' WHERE 'postgres' NOT IN (SELECT datname FROM pg_database) \gexec
SQL
    fi
    printf '%s\n' "$rights" | sql
}

# Call $2 with each line of $1.
for_lines() {
    printf '%s\n' "$1" | while IFS= read -r line; do "$2" "$line" </dev/null || exit; done
}

connection_to() {
    printf "dbname='%s'" "$(printf '%s\n' "$1" | sed "s/['\\\\]/\\\\&/g")"
}

print_if_it_has_tables() {
    sql -d "$(connection_to "$1")" -c "SELECT current_database() FROM pg_class
        WHERE oid >= 16384 AND relkind IN ('r', 'p') AND oid NOT IN (SELECT objid FROM pg_depend WHERE deptype = 'e') LIMIT 1"
}

# Print a script that gives this server's roles the rights that they now have in the database $1, if it is replaced.
# A role that owns tables there, or may create some, gets all of them, and joins their owners unless those can log in.
print_rights() {
    printf '%s\n' "$SWARM_DUMPED_DATABASES" "$own_name" | grep -qxF -e "$1" || return 0
    printf '\\connect -reuse-previous=on "%s"\n' "$(connection_to "$1" | sed 's/"/""/g')"
    sql -d "$(connection_to "$1")" <<'SQL'
SET search_path = '';
SELECT format('ALTER DATABASE %I OWNER TO %I;', datname, pg_get_userbyid(datdba))
  FROM pg_database WHERE datname = current_database();
WITH objects (name, owner, acl) AS (
    SELECT format('DATABASE %I', datname), datdba, datacl FROM pg_database WHERE datname = current_database()
    UNION ALL SELECT format('SCHEMA %I', nspname), nspowner, nspacl FROM pg_namespace
               WHERE nspname !~ '^(pg_|information_schema$)'
    UNION ALL SELECT format('TABLE %s', oid::regclass), relowner, relacl FROM pg_class
               WHERE oid >= 16384 AND relkind IN ('r', 'p', 'v', 'm', 'S')
), rights (role, privilege, name) AS (
    SELECT grantee, privilege_type, name FROM objects, aclexplode(acl)
    UNION SELECT owner, 'ALL', name FROM objects
), statements (text) AS (
    SELECT format('BEGIN GRANT %s ON %s TO %I; EXCEPTION WHEN undefined_table OR invalid_schema_name THEN END',
                  privilege, name, rolname)
      FROM rights JOIN pg_roles ON pg_roles.oid = role WHERE NOT rolsuper AND rolname !~ '^pg_'
    UNION SELECT format($do$DECLARE heir name := %L; item name; BEGIN
        FOR item IN SELECT nspname FROM pg_namespace WHERE nspname !~ '^(pg_|information_schema$)' LOOP
            EXECUTE format('GRANT ALL ON SCHEMA %%1$I TO %%2$I; GRANT ALL ON ALL TABLES IN SCHEMA %%1$I TO %%2$I;
                            GRANT ALL ON ALL SEQUENCES IN SCHEMA %%1$I TO %%2$I', item, heir);
        END LOOP;
        FOR item IN SELECT rolname FROM pg_roles WHERE oid IN (SELECT relowner FROM pg_class WHERE oid >= 16384)
                        AND NOT (rolsuper OR rolcanlogin OR pg_has_role(oid, heir, 'MEMBER')) LOOP
            EXECUTE format('GRANT %%I TO %%I', item, heir);
        END LOOP; END$do$, rolname)
      FROM rights JOIN pg_roles ON pg_roles.oid = role
     WHERE NOT rolsuper AND rolname !~ '^pg_' AND privilege IN ('ALL', 'CREATE')
)
SELECT format('DO %L;', text) FROM statements;
SQL
}

# A role that only the dump has comes without a password or powers, and cannot log in.
leave_out_logins() {
    sed -E "1,/^-- PostgreSQL database dump\$/ {
        /^ALTER ROLE $ROLE_NAME WITH /d
        /^ALTER ROLE .* PASSWORD '/d
        s/ GRANTED BY .*;\$/;/
    }"
}

# Parts of the sed scripts below. ENSURE_ROLE is a replacement that creates the role \1 unless it exists.
SKIP_ROWS='/^COPY .* FROM stdin;$/,/^\\\.$/b'
ENSURE_ROLE='DO $do$BEGIN EXECUTE $$CREATE ROLE \1$$; EXCEPTION WHEN duplicate_object OR reserved_name THEN END$do$;'
ROLE_NAME='([a-z0-9_]+|"[^"$]+")'

# The heading of an object in a schema. At a database's first one, its schemas and extensions exist.
IN_A_SCHEMA='^-- (Data for )?Name: .*; Schema: [^-]'
# A dump empties search_path, but a function in an index or a generated column may need it: use the database's own, and
# then its other schemas. No client reaches this server. TimescaleDB has to be told when a restore begins and ends.
BEGIN_DATABASE="DO \$do\$DECLARE home name; BEGIN \
    FOR home IN SELECT nspname FROM pg_extension JOIN pg_namespace n ON n.oid = extnamespace \
                 WHERE extname = 'timescaledb' \
    LOOP EXECUTE format('SELECT %I.timescaledb_pre_restore()', home); END LOOP; \
    PERFORM set_config(name, concat_ws(',', 'pg_catalog', nullif(reset_val, ''), ( \
                SELECT string_agg(quote_ident(nspname), ',' ORDER BY nspname <> 'public', oid) FROM pg_namespace \
                 WHERE nspname !~ '^(pg_|information_schema\$)')), false) \
       FROM pg_settings WHERE name = 'search_path' AND setting = ''; \
END\$do\$;"
END_DATABASE="DO \$do\$DECLARE home name; BEGIN \
    FOR home IN SELECT nspname FROM pg_extension JOIN pg_namespace n ON n.oid = extnamespace \
                 WHERE extname = 'timescaledb' AND current_setting('timescaledb.restoring', true) = 'on' \
    LOOP EXECUTE format('SELECT %I.timescaledb_post_restore()', home); END LOOP; \
END\$do\$;"

# The objects that a load can do without. Comments and grants fail with the view that they are for.
OPTIONAL_TYPES='INDEX|INDEX ATTACH|STATISTICS|CONSTRAINT|FK CONSTRAINT|CHECK CONSTRAINT|TRIGGER|EVENT TRIGGER|RULE'
OPTIONAL_TYPES="$OPTIONAL_TYPES|VIEW|MATERIALIZED VIEW|MATERIALIZED VIEW DATA|COMMENT|ACL"

marked_dump() {
    pipe whole_dump mark_optional_objects
}

# After each heading, select a mark, and tell psql whether to stop at an error: after a failed COPY it would run rows.
# Newer dumps forbid commands of psql by \restrict. The hold space has that line, whose key lifts the ban.
mark_optional_objects() {
    sed -E "$SKIP_ROWS
        $(skip_function_bodies)"'
        /^\\restrict /h
        /^-- ((Data for )?Name: .*; Type: .*; Schema: |PostgreSQL database dump complete$)/!b
        /^-- PostgreSQL/a\
-- PostgreSQL database dump complete
        /^-- PostgreSQL/!p
        /^-- (Data for )?Name: [^;]*; Type: ('"$OPTIONAL_TYPES"'); Schema: /!s/.*/\\set ON_ERROR_STOP on/
        /^-- / {
            s/^[^:]*: ([^;]*); Type: ([^;]*);.*/\2 \1/
            s/[^A-Za-z0-9_ .-]/?/g
            s/.*/select $$'$OPTIONAL_MARK'&$$; \\set ON_ERROR_STOP off/
        }
        s/^/select $$'$REQUIRED_MARK'$$; /
        G
        s/(.*)(\n)\\(restrict .*)/\\un\3\2\1\2\\\3/'
}

# Print a sed script that passes over the text of functions, into which someone may have pasted the headings of a dump.
skip_function_bodies() {
    for tag in '' _ _X _XX; do
        printf '%s\n' "/^    AS [\$]${tag}[\$]/ {" ":body$tag" "/[\$]${tag}[\$];\$/b" n "b body$tag" '}'
    done
}

# Passwords are held back until the end, because psql logs in again for each database.
# A background worker such as pg_cron's is back in the database postgres by the time that the dump drops it.
adapt_cluster_dump() {
    end_sessions="SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'postgres';"
    sed -E "$SKIP_ROWS
        1,/^-- PostgreSQL database dump\$/ {
            /^DROP (DATABASE|ROLE|TABLESPACE) /d
            s/^CREATE ROLE $ROLE_NAME;\$/$ENSURE_ROLE/
            /^ALTER ROLE .* WITH .* PASSWORD '/ {
                H
                s/ PASSWORD '[^']*'//
            }
        }
        /^\\\\connect /,/$IN_A_SCHEMA/ {
            /$IN_A_SCHEMA/s/^/$BEGIN_DATABASE/
        }
        /^\\\\connect /s/^/$END_DATABASE/
        s/^DROP DATABASE (IF EXISTS )?postgres;\$/ALTER DATABASE postgres ALLOW_CONNECTIONS false; $end_sessions &/
        /^-- PostgreSQL database cluster dump complete\$/ {
            s/.*/SET default_transaction_read_only = off; $END_DATABASE SELECT '$END_MARK';/
            G
        }"
}

# The dump of one database has no roles. Those that it names and the server lacks are created, and cannot log in.
# The hold space has the heading of the current object, so that the text of a function is never changed.
adapt_database_dump() {
    sed -E "$SKIP_ROWS
        1,/^-- (Data for )?Name: / {
            /^(DROP|ALTER) /d
        }
        1,/$IN_A_SCHEMA/ {
            /$IN_A_SCHEMA/i\\
$BEGIN_DATABASE
        }
        s/^-- PostgreSQL database dump complete\$/$END_DATABASE SELECT '$END_MARK';/
        /^-- Name: /h
        /^-- Name: .*; Owner: [^-\"\$][^\"\$;]*\$/ {
            s/.*; Owner: (.*)/\"\\1\"/
            s/(.*)/$ENSURE_ROLE/
            b
        }
        x
        /; Type: (DATABASE|POLICY|ACL|DEFAULT ACL);/! {
            x
            b
        }
        x
        s/^CREATE DATABASE (.*) WITH TEMPLATE = template0 /DROP DATABASE IF EXISTS \\1; &/
        s/^[A-Z].* TO $ROLE_NAME(;| WITH | USING )/$ENSURE_ROLE &/"
}

data_folder() {
    sql -c 'SHOW data_directory'
}

log_folder() {
    echo "$(data_folder)/pg_wal"
}
