# What the parts of scripts/setup share.
unfinished=/var/cache/raftswarm/installing # exists from the start of an installation of ours until its success

say() { printf '\033[1m==> %s\033[0m\n' "$*"; }
fail() { printf 'setup: %s\n' "$*" >&2; exit 1; }
