# Redis and Valkey. The dump is an RDB file. A server reads one only when it starts, so the load replaces the files and
# keeps the running server from writing them again.
LOGIN_REMEDY="set REDIS_PASSWORD or REDIS_PASSWORD_FILE to the server's password"
client=$(program redis-cli valkey-cli)
client_password=$(setting VALKEYCLI_AUTH REDISCLI_AUTH)
unset VALKEYCLI_AUTH

# The SWARM_REDIS_* variables are words of the service's command line, which its shell would have expanded.
expanded() {
    (set +u && eval "printf %s $1") 2>/dev/null || true
}

# Print a configuration file with those that it includes.
config_lines() {
    [ -r "$1" ] || return 0
    tr -d '\r' <"$1" | while read -r key value || [ -n "$key" ]; do
        printf '%s %s\n' "$key" "$value"
        if [ "$key" = include ]; then config_lines "$(printf %s "$value" | tr -d "\"'")"; fi
    done
}

# Print the server's option $1: the word $2 of its command line, else the value in its configuration file.
option() {
    if [ -n "$2" ]; then
        expanded "$2"
        return
    fi
    config_lines "$config_file" | sed -n "s/^$1 //p" | tail -n 1 |
        sed -E -e '/^["'\'']/!b' -e '/^"/s/\\(.)/\1/g' -e "/^'/s/\\\\'/'/g" -e 's/^.(.*).$/\1/'
}

config_file=$(expanded "${SWARM_REDIS_CONFIG:-/usr/local/etc/redis/redis.conf}")
port=$(option port "${SWARM_REDIS_PORT:-}")
socket=$(option unixsocket "${SWARM_REDIS_UNIXSOCKET:-}")
server_password=$(option requirepass "${SWARM_REDIS_REQUIREPASS:-}")
image_password=$(setting REDIS_PASSWORD VALKEY_PASSWORD)

ask() {
    if [ -n "$socket" ]; then
        "$client" -s "$socket" --raw "$@"
    else
        "$client" -p "${port:-6379}" --raw "$@"
    fi
}

log_in() {
    for password in '' "$server_password" "$image_password" "$client_password"; do
        unset REDISCLI_AUTH
        [ -z "$password" ] || export REDISCLI_AUTH="$password"
        answer=$(ask PING 2>&1)
        case $answer in
        PONG | MISCONF*) return 0 ;;
        *NOAUTH*) ;;
        *) return 1 ;;
        esac
    done
    answer="The server refuses the login"
    return $REFUSED
}

# The client exits with 0 after an error, so answers are checked.
config() {
    answer=$(ask CONFIG GET "$1")
    case $answer in
    "$1"* | '') printf '%s\n' "$answer" | sed 1d ;;
    *) fail "The server refuses CONFIG GET; allow it, or back up the volume's files" ;;
    esac
}

set_config() {
    answer=$(ask CONFIG SET "$1" "$2")
    [ "$answer" = OK ] || fail "The server refuses to change '$1': $answer"
}

# Wait until the server writes no snapshot, and leave its report in $persistence.
wait_for_saves() {
    while :; do
        persistence=$(ask INFO persistence)
        case $persistence in
        *rdb_bgsave_in_progress:1* | *aof_rewrite_in_progress:1*) sleep 1 ;;
        *) return ;;
        esac
    done
}

enter_data_folder() {
    folder=$(config dir)
    snapshot=$(config dbfilename)
    cd "$folder"
}

# A save that is under way lacks the latest writes, so a new one is started.
dump() {
    if [ -n "${SWARM_GUESSED_DATABASE:-}" ] && [ -z "$(config save)" ] && [ "$(config appendonly)" = no ]; then
        fail "The server saves nothing, and would read a dump at its next start"
    fi
    [ -z "$(config aclfile)" ] || warn "The dump lacks the accounts of the server's ACL file."
    enter_data_folder
    while :; do
        answer=$(ask BGSAVE)
        wait_for_saves
        case $answer in
        *started*) break ;;
        *'in progress'* | *'child process'*) sleep 1 ;;
        *) fail "The server refuses to save: $answer" ;;
        esac
    done
    case $persistence in
    *rdb_last_bgsave_status:ok*) exec cat "./$snapshot" ;;
    *) fail "The server could not save its data; its log says why" ;;
    esac
}

load() {
    case $start in
    REDIS[0-9]* | VALKEY[0-9]*) ;;
    *) refuse_format "Redis or Valkey" ;;
    esac
    enter_data_folder
    trap 'rm -f restored.tmp' EXIT
    receive restored.tmp
    has_log=$(config appendonly)
    set_config save ''
    set_config appendonly no
    wait_for_saves
    mv restored.tmp "./$snapshot"
    [ "$has_log" = no ] || replace_log
    sync -f .
}

# Write the dump to the file $1, and have the server's own code read it.
receive() {
    checker=$(program redis-check-rdb valkey-check-rdb)
    umask 077
    whole_dump >"$1"
    # `redis-cli --rdb -` ends with a mark of 40 hexadecimal digits, which a log must not have.
    if [ "$(tail -c 40 "$1" | tr -cd 0-9a-f | wc -c)" -eq 40 ]; then
        truncate -s $(($(stat -c %s "$1") - 40)) "$1"
    fi
    "$checker" "$1" >/dev/null || fail "The dump is damaged, or of a later release than the server; restore another backup"
    [ "$(id -u)" != 0 ] || chown "$(stat -c %u:%g .)" "$1"
}

# With `appendonly`, the server reads only its log. An RDB file is a valid one, which Redis 7 moves into its folder.
replace_log() {
    log=$(config appendfilename)
    log=${log:-appendonly.aof}
    log_folder=$(config appenddirname)
    [ -z "$log_folder" ] || rm -f "./$log_folder/$log"*
    cp -p "./$snapshot" "./$log"
}

data_folder() {
    config dir
}
