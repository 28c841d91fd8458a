# Starts a node of a local cluster. $1 is the address and prefix length of its engine's default bridge, and $2
# has the settings of its relay.
set -e
cd /sys/fs/cgroup
if [ -e cgroup.controllers ]; then # v2: a group that hands controllers down may hold no process
    mkdir -p node
    until sed 's/[^ ]*/+&/g' cgroup.controllers >cgroup.subtree_control; do
        for pid in $(cat cgroup.procs); do echo "$pid" >node/cgroup.procs || true; done
        sleep 0.1
    done 2>/dev/null
fi
cd /
mount --make-rshared /

# WSL's kernel has no nftables for bridges. The daemon then restricts the tasks instead (net/kernel/local_node.py).
filters() { echo "table $1 trial { chain trial { type filter hook prerouting priority -300; }; }" | nft --check -f -; }
if filters ip && ! filters bridge 2>/dev/null; then touch /run/raftswarm-no-bridge-rules; fi

# The node's name server is on its loopback, which builds cannot reach. Docker would give them public ones instead.
dnsmasq --conf-file=/dev/null --no-hosts --bind-dynamic --listen-address="${1%/*}"

printf %s "$2" >/run/relay.cfg
haproxy -D -f /run/relay.cfg

while true; do
    dockerd --live-restore --userland-proxy=false --log-level=warn --bip="$1" --dns="${1%/*}" \
        --mtu="$(cat /sys/class/net/eth0/mtu)" || sleep 1
done &
until docker version >/dev/null 2>&1; do sleep 0.2; done
exec swarm-worker
