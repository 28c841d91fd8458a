# Answers --help before anything is set up. Source it before the script changes its folder.
asked_script=$(cd "$(dirname "$0")" && pwd)/${0##*/}

asks_for_help() {
    local word
    for word; do
        case $word in -h | --help) return 0 ;; esac
    done
    return 1
}

# If the arguments ask for help, prints the comment at the top of the script, and exits.
answer_help() {
    asks_for_help "$@" || return 0
    awk 'NR > 1 { if (!sub(/^# ?/, "")) exit; print }' "$asked_script"
    exit 0
}

# The same for a script that runs a Python module, which answers if it is installed: answer_help_of MODULE ARGUMENT...
answer_help_of() {
    asks_for_help "${@:2}" || return 0
    "${RAFTSWARM_VENV:-$PWD/.venv}/bin/python" -m "$1" --help 2>/dev/null && exit 0
    (answer_help --help)
    printf '\nAfter scripts/setup python, this also lists the options.\n'
    exit 0
}
