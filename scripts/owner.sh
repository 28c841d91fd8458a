# Sourced by the scripts that may run as root. In another user's clone, it keeps root's caches out of that clone.
if [ "$EUID" = 0 ] && [ ! -O "$(dirname "${BASH_SOURCE[0]}")/.." ]; then
    root_caches=${RAFTSWARM_CACHE:-/var/cache/raftswarm}
    export PYTHONPYCACHEPREFIX=$root_caches/bytecode
    export HYPOTHESIS_STORAGE_DIRECTORY=$root_caches/hypothesis
    export PYTEST_ADDOPTS="-o 'cache_dir=$root_caches/pytest' ${PYTEST_ADDOPTS:-}"
    export GIT_OPTIONAL_LOCKS=0 # `git status` would write the index
fi
