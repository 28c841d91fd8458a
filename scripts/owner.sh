# Sourced by the scripts that may run as root. In another user's clone, it keeps root's caches out of that clone.
if [ "$EUID" = 0 ] && [ ! -O "$(dirname "${BASH_SOURCE[0]}")/.." ]; then
    root_caches=${RAFTSWARM_CACHE:-/var/cache/raftswarm}
    export PYTHONPYCACHEPREFIX=$root_caches/bytecode
    export HYPOTHESIS_STORAGE_DIRECTORY=$root_caches/hypothesis
    export PYTEST_ADDOPTS="-o 'cache_dir=$root_caches/pytest' ${PYTEST_ADDOPTS:-}"
    export GIT_OPTIONAL_LOCKS=0 # `git status` would write the index
fi

# Gives what root has built in the clone, which must be the working folder, to the clone's owner.
return_built_files() {
    [ "$EUID" = 0 ] && [ ! -O . ] || return 0
    find . -regextype posix-extended -type d \
        -regex '\./(\.venv|dist|\.hypothesis|\.[a-z_]+_cache)|.*/(__pycache__|node_modules|src/gen|http/page)' \
        -prune -exec chown -hR --from=root --reference=. {} +
}
