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

# One call at the first manager, with the request on standard input.
call() {
    grpcurl -cacert "$folder/ca.crt" -cert "$folder/client.crt" -key "$folder/client.key" -authority swarm-manager \
        -emit-defaults -d @ "$(jq -r '.managers[0]' "$folder/connection.json")" "swarm.v1.Control/$1"
}

request=$(jq -n --arg name "$stack" --rawfile source "$file" '{
    name: $name,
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
