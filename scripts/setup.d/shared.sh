# What the parts of scripts/setup share.
unfinished=/var/cache/raftswarm/installing # exists from the start of an installation of ours until its success

say() { printf '\033[1m==> %s\033[0m\n' "$*"; }
fail() { printf 'setup: %s\n' "$*" >&2; exit 1; }

# Waits until no other set-up has a folder, and keeps it until this one ends: lock DESCRIPTOR FOLDER WHAT_THE_OTHER_DOES
# Every user can lock a folder, and no file stays behind. A set-up that another has called inherits that one's lock.
lock() {
    local status=0
    [ "/dev/fd/$1" -ef "$2" ] || eval "exec $1<\"\$2\""
    flock -n "$1" || status=$?
    case $status in
    0) ;;
    1) say "waiting for another set-up, which $3" >&2; flock "$1" ;;
    *) echo "setup: $2 cannot be locked, so run no other set-up now" >&2 ;;
    esac
}

# Always in this order, so that no two wait for each other.
lock_clone() { lock 7 . "works in this clone"; }
lock_system_packages() { lock 8 "${unfinished%/*}" "installs system packages"; }
