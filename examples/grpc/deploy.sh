#!/bin/bash
# Deploys a compose file with grpcurl and jq, and waits up to 25 s until its services run.
#
#   ./deploy.sh FOLDER STACK FILE [NAME=VALUE...]
#
# FOLDER is what `swarm-cli token unpack` wrote. grpcurl learns the API by reflection.
set -euo pipefail
[ $# -ge 3 ] || { echo "usage: $0 FOLDER STACK FILE [NAME=VALUE...]" >&2; exit 2; }
folder=$1 stack=$2 file=$3
shift 3

# One call, with the request on standard input. grpcurl takes one address and no retry policy, so this asks each
# manager in turn, up to twice.
call() {
    local request manager answer status=1
    request=$(cat)
    for manager in $(jq -r '.managers + .managers | .[]' "$folder/connection.json"); do
        answer=$(grpcurl -cacert "$folder/ca.crt" -cert "$folder/client.crt" -key "$folder/client.key" \
            -authority swarm-manager -connect-timeout 3 -keepalive-time 10 -max-time 40 \
            -emit-defaults -d @ "$manager" "swarm.v1.Control/$1" <<<"$request") && status=0 || status=$?
        # 1: no connection. Otherwise 64 plus gRPC's code: CANCELLED, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED, UNAVAILABLE.
        case $status in 1 | 65 | 68 | 72 | 78) sleep 1 ;; *) break ;; esac
    done
    [ "$status" = 0 ] || return "$status"
    echo "$answer"
}

# The request's id is the same in every attempt, so that the deploy happens once.
id=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
request=$(jq -n --arg name "$stack" --arg id "$id" --rawfile source "$file" '{
    name: $name,
    request_id: $id,
    source: $source,
    compose: {variables: $ARGS.positional | map(capture("(?<key>[^=]+)=(?<value>.*)")) | from_entries}
}' --args "$@")
deployed=$(call DeployStack <<<"$request")
jq -r '.warnings[]' <<<"$deployed" >&2
jq -r '.changes[] | "\(.name) \(.action)"' <<<"$deployed"

waited=$(jq '{
    services: [.changes[] | select(.kind == "OBJECT_KIND_SERVICE").name],
    since_version: .version
}' <<<"$deployed" | call WaitServices)
jq -r '.progress | to_entries[] | "\(.key) \(.value.verdict) \(.value.reason)"' <<<"$waited"
jq -e 'all(.progress[].verdict; IN("VERDICT_CONVERGED", "VERDICT_STOPPED"))' <<<"$waited" >/dev/null
