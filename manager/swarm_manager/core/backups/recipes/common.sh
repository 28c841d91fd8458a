# What all recipes share. They run in the database's container with `sh -eu`, which may be dash, bash or BusyBox.
# Each defines `log_in`, `data_folder`, `dump` and `load`, and may define `log_folder`.
# The next line tells the worker to leave the script as it is.
# checks its pipes
export LC_ALL=C
REFUSED=2
END_MARK=end-of-the-dump
# A load selects these before and after an object that holds no rows. The first is followed by the object's name.
OPTIONAL_MARK=optional-object:
REQUIRED_MARK=required-objects
FAILED_MARK=the-client-failed
NEWLINE='
'

fail() {
    printf '%s\n' "$*" >&2
    exit 1
}

# The worker passes this on if it is the last thing said. After a load it also keeps the old files.
warn() {
    printf 'raftswarm-warning: %s\n' "$*" >&2
}

# A dump of single tables looks like a whole one from before a migration.
warn_of_other_command() {
    warn "Another command made this dump. It replaces whole databases, also tables that it left out."
}

# Print the first of these programs that the image has.
program() {
    for name; do
        if command -v "$name"; then return; fi
    done
    fail "The image has no $1 in its PATH; check the database in x-backup, or write 'dump' and 'load' there"
}

# Print the first of these variables that has a value, by itself or in the file that NAME_FILE names.
setting() {
    for name; do
        eval "value=\${$name:-} file=\${${name}_FILE:-}"
        if [ -n "$value" ]; then
            printf %s "$value"
            return
        elif [ -n "$file" ]; then
            cat "$file"
            return
        fi
    done
}

# Run `$1 | $2`, and fail if either does: dash has no pipefail.
pipe() {
    { ended=$({ { set -e; eval "$1"; echo well >&3; } | { set -e; eval "$2"; } >&4; } 3>&1); } 4>&1
    [ "$ended" = well ]
}

# Call `log_in` until it succeeds, for about $1 seconds. It leaves the reason of a failure in $answer.
# A few refusals are tolerated, because an image sets its passwords while its temporary server runs.
wait_for_server() {
    tries=0
    refusals=0
    until log_in </dev/null; do
        [ $? != $REFUSED ] || refusals=$((refusals + 1))
        tries=$((tries + 1))
        [ $refusals -lt 5 ] || fail "$answer; $LOGIN_REMEDY"
        [ $tries -lt "$1" ] || fail "The server did not get ready: $answer"
        sleep 1
    done
}

# An image sets up new data with a temporary server that has no TCP port, and then makes the real one process 1.
is_real_without_port() {
    answer="it has no TCP port, like the temporary server of an image"
    grep -qxE 'postgres|mysqld|mariadbd' /proc/1/comm
}

# Call $1 if the server's data are on none of the service's mounts, as a load would then go with its container.
check_data_folder() {
    [ -n "${SWARM_MOUNTS:-}" ] || return 0
    is_on_mounts data_folder "$SWARM_MOUNTS" ||
        "$1" "The server keeps its data in $data, outside the service's volumes; a restore needs the volume mounted there."
    if [ -n "${SWARM_NAMED_VOLUME:-}" ] && ! is_below "$data" "$(readlink -f "$SWARM_NAMED_VOLUME")"; then
        "$1" "The server keeps its data in $data, not in this volume; restore --into the one that is mounted there."
    fi
    [ -n "${SWARM_NEW_VOLUME:-}" ] || return 0
    is_on_mounts data_folder "$SWARM_NEW_VOLUME" && is_on_mounts log_folder "$SWARM_NEW_VOLUME" ||
        "$1" "The server also needs $data, which one new volume would lack; restore --into the volume of another stack."
}

is_below() {
    case $1/ in "$2"/*) ;; *) return 1 ;; esac
}

log_folder() {
    data_folder
}

# Say whether the folder that $1 prints is on one of the mounts $2, or cannot be told. Leave its path in $data.
is_on_mounts() {
    data=$($1 </dev/null 2>/dev/null) && data=$(readlink -f "$data" 2>/dev/null) || return 0
    holder=$data
    while [ -n "$holder" ] && ! is_mount_point "$holder"; do
        holder=${holder%/*}
    done
    printf '%s\n' "$2" | while IFS= read -r target; do readlink -f "$target" || :; done | grep -qxF "${holder:-/}"
}

is_mount_point() {
    cut -d' ' -f2 /proc/self/mounts | sed 's/\\040/ /g' | grep -qxF "$1"
}

# Call `load` with the dump unpacked. $start is the text at its beginning, and `whole_dump` prints all of it.
# The format is not known, because the service may have had its own dump command earlier.
read_dump() {
    start_in_octal=$(dd bs=1 count=2048 2>/dev/null | od -An -v -to1 | tr -d '\n' | tr ' ' '\\')
    start=$(printf "$start_in_octal" | tr -d '\000')
    case $start_in_octal in
    '\037\213'*) pipe whole_dump "pipe 'gzip -dc' read_dump" ;;
    '\050\265\057\375'*) pipe whole_dump "pipe 'zstd -dc' read_dump" ;;
    '\375\067\172\130\132'*) pipe whole_dump "pipe 'xz -dc' read_dump" ;;
    '\102\132\150'*) pipe whole_dump "pipe 'bzip2 -dc' read_dump" ;;
    *) load ;;
    esac
}

whole_dump() {
    printf "$start_in_octal"
    cat
}

refuse_format() {
    fail "The backup is no dump of $1; put the 'dump' and 'load' of its time back into x-backup"
}

# For the dump of another service. This server has the databases $1. If it lacks one of the dump, set $dumped_name and
# $own_name. Only a dump's sole database is renamed: to the one that the service names, $2, or to the image's, $3, if the
# server has no other.
match_databases() {
    [ -n "${SWARM_DUMPED_DATABASES+set}" ] ||
        fail "Another command made this dump, so its passwords cannot be left out; give this volume its 'dump' and 'load'"
    dumped_name='' own_name=''
    missing=$(lines_without "$SWARM_DUMPED_WITH_TABLES" "$1")
    spare=$(lines_without "$1" "$SWARM_DUMPED_WITH_TABLES")
    [ -n "$missing" ] && [ -n "$spare" ] || return 0
    if [ "$missing" != "$SWARM_DUMPED_WITH_TABLES" ] && [ "$spare" = postgres ]; then return 0; fi # every server has it
    [ "$missing" = "$SWARM_DUMPED_WITH_TABLES" ] || refuse_match
    if printf '%s\n' "$spare" | grep -qxF -e "$2"; then spare=$2; fi
    case $spare in "$2" | "$3") ;; *) refuse_match ;; esac
    case $missing$spare in *[!A-Za-z0-9_-]*) refuse_match ;; esac # several names, or one that would need quotes
    dumped_name=$missing own_name=$spare
}

refuse_match() {
    fail "The dump's databases ($(listed "$missing")) cannot be matched with this server's ($(listed "$spare"));" \
        "create databases of the dump's names here, and restore again"
}

# Print the lines of $1 that $2 lacks.
lines_without() {
    printf '%s\n' "$1" | grep -vxF -e "$2" | grep . || :
}

listed() {
    shortened 60 "$(printf %s "$1" | tr '\n' ' ')"
}

# Send the SQL that $1 prints to the client $2. Clients take a cut script for a whole one, so it must select END_MARK.
run_to_the_end() {
    set +e # a `||` would turn -e off inside the pipe, too
    answers=$(set -e; pipe "$1" "$2 2>&1 || echo $FAILED_MARK")
    send_status=$?
    set -e
    printf '%s\n' "$answers" | judge_answers $send_status
}

# Read what the client printed, and fail unless all rows are loaded. $1 is the exit status of what sent the SQL.
judge_answers() {
    object='' missing='' first_error='' previous='' has_ended=''
    while IFS= read -r line; do
        case $line in
        "$OPTIONAL_MARK"*)
            [ -z "$object" ] || fail "The client did not find the end of $object, so rows may be missing"
            object=${line#"$OPTIONAL_MARK"}
            ;;
        "$REQUIRED_MARK") object= ;;
        "$END_MARK") has_ended=yes ;;
        "$FAILED_MARK") fail "$previous" ;;
        ERROR* | psql:*ERROR:*)
            [ -n "$object" ] || fail "$line"
            missing="${missing%", $object"}, $object"
            first_error=${first_error:-$line}
            ;;
        esac
        previous=$line
    done
    [ "$1" = 0 ] || exit "$1"
    [ -n "$has_ended" ] || fail "The dump is cut short; restore another backup"
    [ -z "$missing" ] || report_missing "${missing#, }" "$first_error"
}

# Name the objects $1 and the error $2. A test fails, so that the cause is removed before a restore is needed.
report_missing() {
    if [ -n "${SWARM_TEST_RESTORE:-}" ]; then
        fail "All rows load, but a restore would lack $(shortened 110 "$1"). $(shortened 130 "$2")"
    fi
    warn "The database lacks $(shortened 450 "$1")."
    warn "$PARTIAL_LOAD $(shortened 120 "$2")"
}

# Print at most $1 characters of $2, in the ASCII that a warning may have.
shortened() {
    printf '%s\n' "$2" | sed -E "s/[^ -~]/?/g" | {
        IFS= read -r text
        printf "%.$1s" "$text"
        [ ${#text} -le "$1" ] || printf ...
    }
}
