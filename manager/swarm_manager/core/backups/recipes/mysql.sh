# MySQL and MariaDB. Of the system's own databases the dump has only the rows of the accounts, so a later release of the
# server can load it too.
LOGIN_REMEDY="set MYSQL_ROOT_PASSWORD or MARIADB_ROOT_PASSWORD to the password that root has now"
ALL_DATABASES='-- All databases of the server'
client=$(program mariadb mysql)
root_password=$(setting MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)
is_root_unknown=$(setting MARIADB_RANDOM_ROOT_PASSWORD MYSQL_RANDOM_ROOT_PASSWORD MARIADB_ROOT_PASSWORD_HASH)
image_user=$(setting MARIADB_USER MYSQL_USER)
image_password=$(setting MARIADB_PASSWORD MYSQL_PASSWORD)

connected() {
    tool=$1
    shift
    "$tool" --protocol=socket --host=localhost --user="$user" --default-character-set=utf8mb4 \
        --max-allowed-packet=1G "$@"
}

sql() {
    connected "$client" --batch --raw --skip-column-names --binary-mode --comments "$@"
}

# Print the option $2 if the program $1 has it.
if_known() {
    if "$1" --help | grep -q -e "${2%=*}"; then printf %s "$2"; fi
}

# Where nobody knows root's password, the image's user stands in, with the databases that it may read.
log_in() {
    log_in_as root "$root_password" || log_in_as root '' || {
        [ -n "$is_root_unknown" ] && [ -n "$image_user" ] && log_in_as "$image_user" "$image_password"
    }
    case $answer in
    *has-port*) return 0 ;;
    *no-port*) is_real_without_port ;;
    *'Access denied'*)
        answer="The server refuses the login of $user"
        return $REFUSED
        ;;
    *) return 1 ;;
    esac
}

log_in_as() {
    user=$1
    export MYSQL_PWD="$2"
    answer=$(sql -e "SELECT IF(@@skip_networking, 'no-port', 'has-port')" 2>&1)
}

# Select the expression $1 for each database that is not the system's.
for_databases() {
    sql -e "SELECT $1 FROM information_schema.schemata WHERE schema_name NOT LIKE '%lost+found'
        AND schema_name NOT LIKE '#mysql50#%'
        AND schema_name NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') ORDER BY 1"
}

# The first has the passwords.
account_tables() {
    sql -e "SELECT table_name FROM information_schema.tables WHERE table_schema = 'mysql' AND table_type = 'BASE TABLE'
        AND table_name IN ('global_priv', 'user', 'db', 'tables_priv', 'columns_priv', 'procs_priv', 'proxies_priv',
            'roles_mapping', 'global_grants', 'default_roles', 'role_edges')
        ORDER BY table_name NOT IN ('global_priv', 'user'), 1"
}

# Print the option that dumps the past rows of MariaDB's versioned tables, or warn that they are left out.
# With it, the dump of a table that is versioned by transaction ids would fail.
history_option() {
    versioned=$(sql -e "SELECT 1 FROM information_schema.tables WHERE table_type = 'SYSTEM VERSIONED' LIMIT 1")
    [ -n "$versioned" ] || return 0
    by_transaction=$(sql -e "SELECT 1 FROM information_schema.columns
        WHERE generation_expression = 'ROW START' AND data_type = 'bigint' LIMIT 1")
    option=$(if_known "$dumper" --dump-history)
    if [ -n "$option" ] && [ -z "$by_transaction" ]; then
        printf %s "$option"
    else
        warn "The dump lacks the history of versioned tables; it needs MariaDB 10.11, and versions by time."
    fi
}

# The server prints six digits of a FLOAT without a scale, although it stores more.
warn_of_rounding() {
    rounded=$(sql -e "SELECT CONCAT_WS('.', table_schema, table_name, column_name) FROM information_schema.columns
        WHERE data_type = 'float' AND numeric_scale IS NULL
        AND table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')
        AND (table_schema, table_name) NOT IN (SELECT table_schema, table_name FROM information_schema.views)
        ORDER BY 1 LIMIT 1")
    [ -n "$rounded" ] || return 0
    warn "The dump rounds FLOAT columns such as $(shortened 80 "$rounded") to six digits; make them DOUBLE."
}

# A transaction shows the tables of other engines as they are when each is read, and a lock would stop their writers.
warn_of_engines() {
    table=$(sql -e "SELECT CONCAT_WS('.', table_schema, table_name) FROM information_schema.tables
        WHERE engine IN ('MyISAM', 'Aria', 'ARCHIVE', 'CSV')
        AND table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') ORDER BY 1 LIMIT 1")
    [ -z "$table" ] || warn "In the dump, tables such as $(shortened 80 "$table") may not match; convert them to InnoDB."
}

dump() {
    dumper=$(program mariadb-dump mysqldump)
    options="--single-transaction --hex-blob --no-tablespaces $(if_known "$dumper" --set-gtid-purged=OFF)"
    databases=$(for_databases schema_name)
    printf '%s\n' "$ALL_DATABASES"
    if [ "$user" = root ]; then
        tables=$(account_tables)
        echo 'USE mysql;'
        connected "$dumper" $options --skip-comments --no-create-info --complete-insert --replace --skip-triggers \
            --skip-add-locks --skip-disable-keys mysql $tables
        echo 'FLUSH PRIVILEGES;'
    fi
    if [ -z "$databases" ]; then
        echo '-- Dump completed'
    else
        warn_of_rounding
        warn_of_engines
        options="$options $(history_option)"
        set -f
        IFS=$NEWLINE
        set -- $databases
        unset IFS
        connected "$dumper" $options --comments --routines --events --databases -- "$@"
    fi
    [ "$user" = root ] || warn "The dump has no accounts, and only what $user may read; for all, $LOGIN_REMEDY."
}

load() {
    case $start in
    "$ALL_DATABASES${NEWLINE}USE mysql;"*) prepare=drop_everything ;; # only root's dump lacks nothing
    "$ALL_DATABASES"* | *"${NEWLINE}CREATE DATABASE "*) prepare=: ;;
    *'/*!40'*) prepare=replace_one_database ;;
    *) refuse_format "MySQL or MariaDB" ;;
    esac
    if [ -n "${SWARM_FOREIGN_DUMP:-}" ]; then
        prepare=: # the dump drops the databases that it has
        own_databases=$(for_databases schema_name </dev/null)
        match_databases "$own_databases" "$(setting MARIADB_DATABASE MYSQL_DATABASE)" ''
    fi
    if [ "$user" = root ]; then # until the server's next start; a BLOB has twice its size in a dump
        sql -e 'SET GLOBAL max_allowed_packet = 1073741824, GLOBAL log_bin_trust_function_creators = 1'
    fi
    # A quoted statement may hold the hashes of passwords.
    run_to_the_end load_script "sql --force --unbuffered $(if_known "$client" --print-query-on-error=0)"
    case $start in
    "$ALL_DATABASES"*) ;;
    *) warn_of_other_command ;;
    esac
}

# These logins stay as they are: the next backup needs root's, and MariaDB's image keeps its health check's in a file.
load_script() {
    if [ "$user" = root ]; then
        tables=$(account_tables)
        set -- $tables
        kept="user = 'healthcheck'"
        if [ "$MYSQL_PWD" = "$root_password" ]; then # an interrupted setup leaves root without its password
            kept="$kept OR (user = 'root' AND host = 'localhost')"
        fi
        echo "CREATE TEMPORARY TABLE mysql.kept_logins AS SELECT * FROM mysql.$1 WHERE $kept;"
    fi
    echo 'SET autocommit = 1, foreign_key_checks = 0;'
    # MySQL 8.4 keeps the foreign keys of earlier releases, but would not create all of them again.
    restriction=$(sql -e "SHOW VARIABLES LIKE 'restrict_fk_on_non_standard_key'" </dev/null)
    [ -z "$restriction" ] || echo 'SET restrict_fk_on_non_standard_key = OFF;'
    $prepare
    source=whole_dump
    [ -z "${SWARM_FOREIGN_DUMP:-}" ] || source="pipe whole_dump adapt_foreign_dump"
    pipe "$source" "pipe mark_optional_objects adapt_dump"
    case $start in
    "$ALL_DATABASES"* | *'-- Host: '*) ;;
    *) echo "SELECT '$END_MARK';" ;; # a dump without comments has no last line to look for
    esac
    if [ "$user" = root ]; then
        echo "REPLACE INTO mysql.$1 SELECT * FROM mysql.kept_logins; FLUSH PRIVILEGES;"
    fi
}

# A dump drops only what it has, and a migration may have added more.
drop_everything() {
    for_databases "CONCAT('DROP DATABASE \`', REPLACE(schema_name, '\`', '\`\`'), '\`;')"
    drop_accounts
}

drop_accounts() {
    for table in ${tables:-}; do
        account="CONCAT(user, '@', host)"
        [ "$table" != role_edges ] || account="CONCAT(to_user, '@', to_host)"
        echo "DELETE FROM mysql.$table
            WHERE $account NOT IN ('root@localhost', 'mariadb.sys@localhost') AND $account NOT LIKE 'mysql.%';"
    done
}

replace_one_database() {
    database=$(printf '%s\n' "$start" | sed -n 's/^-- Host: .* Database: //p')
    [ -n "$database" ] || database=$(setting MARIADB_DATABASE MYSQL_DATABASE)
    [ -n "$database" ] || fail "The dump names no database; set MYSQL_DATABASE"
    printf 'DROP DATABASE IF EXISTS `%s`;\nCREATE DATABASE `%s`;\nUSE `%s`;\n' "$database" "$database" "$database"
}

# Select marks around each view, trigger, routine and event. All but views stand between two DELIMITER lines.
# The end of a trigger gets a line of its own, where no comment in the trigger's last line can hide it.
mark_optional_objects() {
    required="SELECT '$REQUIRED_MARK';"
    select_name='s/`//g; s/[^A-Za-z0-9_ .-]/?/g; '"s/.*/SELECT '$OPTIONAL_MARK&';/"
    sed -E '/^INSERT INTO `.*\);$/b
        /^\/\*!50001 CREATE ALGORITHM/ {
            :view
            N
            /\*\/;$/!b view
            h
            s/.*!50001 (VIEW `[^`]*`).*/\1/
            '"$select_name"'
            G
            s/$/ '"$required"'/
            b
        }
        /^DELIMITER ;;$/,/^DELIMITER ;$/ {
            /^DELIMITER ;;?$/i\
DELIMITER ;\
'"$required"'
            /^(\/\*!50(003|106) CREATE\*\/|CREATE DEFINER=[^ ]* (PROCEDURE|FUNCTION) )/ {
                h
                s/^(.*!50003|.*!50106|CREATE [^ ]*) +([A-Za-z]+ +(`[^`]*`|[^ ]*)).*/\2/
                '"$select_name"'
                s/$/;/
                G
            }
            s/ \*\/;;$/\
&/
        }'
}

# Leave out the accounts, and rename the matched database. One that has its new name in the dump has no tables, and goes.
adapt_foreign_dump() {
    renaming=
    if [ -n "$own_name" ]; then
        renaming="/^-- Current Database: /h
            /^-- Dump completed/b
            x
            /^-- Current Database: \`$own_name\`\$/ {
                x
                d
            }
            x
            /^(USE|CREATE DATABASE|ALTER DATABASE) /s/\`$dumped_name\`/\`$own_name\`/
            s/nextval\(\`$dumped_name\`\./nextval(/g
            /^\/\*!50003 CREATE/s/(TRIGGER|ON) +\`?$dumped_name\`? *\. */\1 /g"
    fi
    sed -E "/^USE mysql;\$/,/^FLUSH PRIVILEGES;\$/d
        /^(INSERT INTO |\()/b
        $renaming"
}

# Only root may create views, triggers and routines in another's name, and a foreign dump names accounts that are not
# here. A used server refuses GTID_PURGED.
adapt_dump() {
    drop_definer='/^(\/\*!5|CREATE DEFINER)/s/DEFINER=`[^`]*`@`[^`]*`//'
    [ "$user" != root ] || [ -n "${SWARM_FOREIGN_DUMP:-}" ] || drop_definer=
    sed -E -e '/^INSERT /b' -e "$drop_definer" -e '/^CREATE DATABASE [^`]*`mysql`/b' \
        -e 's/^CREATE DATABASE \/\*!32312 IF NOT EXISTS\*\/ ((`[^`]*`)+)/DROP DATABASE IF EXISTS \1; &/' \
        -e 's/^SET @@GLOBAL.GTID_PURGED=/SET @ignored=/' \
        -e "s/^-- Dump completed.*/SELECT '$END_MARK';/"
}

data_folder() {
    sql -e 'SELECT @@datadir'
}

log_folder() {
    cd "$(data_folder)" && cd "$(sql -e 'SELECT @@innodb_log_group_home_dir')" && pwd
}
