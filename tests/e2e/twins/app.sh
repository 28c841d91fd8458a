#!/bin/sh
# The program of all services, and the questions that the test asks inside their containers.
set -u

# The id makes a repeated request count once. The recorder may hold the answer back, which makes a one-shot long.
report() {
    until wget -qO /dev/null "$RECORDER/$id/$1"; do sleep 0.2; done &
    wait
}

case $1 in
serve)
    trap 'exit 0' TERM
    [ "${FAULT:-}" != converts ] || echo "$RELEASE" > /data/converted
    [ -z "${FAULT:-}" ] || exit 5
    mkdir -p /own /www
    echo "$RELEASE" > /www/index.html
    httpd -f -h /www &
    wait
    ;;
once) # NAME EXIT_CODE
    trap 'exit 143' TERM
    id=$(cat /proc/sys/kernel/random/uuid)
    report "began/$2"
    [ ! -d /dumps ] || echo "$2" | tee /dumps/latest > "/dumps/$2"
    report "ended/$2"
    exit "$3"
    ;;
look) # prints the release, and then each file with its text
    timeout 5 wget -qO- http://127.0.0.1/ || exit
    # A written folder of the project also has the node's record, as the manual says.
    grep -rs '' /own /data /site.conf /public /pictures /notes /state.txt | grep -v '^[^:]*/\.raftswarm-sent:' |
        sed "s/:$(hostname)\$/:its host name/"
    ;;
ask) # TIMES
    for _ in $(seq "$2"); do timeout 5 wget -qO- http://web/ || { echo nothing; break; }; done
    ;;
mark) # NAME
    rm -f /own/*
    hostname > "/own/$2"
    ;;
share) # NAME PATH...
    name=$2
    shift 2
    for path; do
        [ ! -d "$path" ] || echo kept > "$path/$name"
        [ ! -f "$path" ] || echo "$name" >> "$path"
    done
    ;;
draft) # TEXT
    echo "$2" > /notes/draft.txt
    ;;
esac
