"""Default settings and limits."""

API_PORT = 2377  # Docker Swarm's own, which we replace
RAFT_PORT_OFFSET = 1  # the Raft transport listens on the API port plus this
WEB_PORT = 8377  # HTTPS: the web page and the JSON API
VXLAN_PORT = 4790  # 4789 is Docker Swarm's
TRANSFER_PORT = 4790  # TCP: images and volumes from node to node; where it is closed, managers relay them
WIREGUARD_PORT = 4792  # encrypted overlay traffic; network cards with RDMA keep 4791 for themselves
PROXY_UID = 65527  # HAProxy's user and group: an id that neither Debian nor systemd gives to an account

STATE_DIR = "/var/lib/raftswarm"
RUN_DIR = "/run/raftswarm"
SYSTEMD_UNIT = "raftswarm.service"
NO_BRIDGE_RULES_MARK = "/run/raftswarm-no-bridge-rules"  # made by boot.sh of `cluster local`, and by nothing else
CONFIG_FILE = "/etc/raftswarm/raftswarm.toml"

ELECTION_TIMEOUT_S = 0.58  # the default, and the least that can be set
MAX_ELECTION_TIMEOUT_S = 30.0
HEARTBEAT_PERIOD_S = 1.0
NODE_DOWN_AFTER_S = 3.0  # a frozen node has 2 s to come back without losing a task
LOAD_PERIOD_S = 5  # between two readings of a node's load
USAGE_STEP_S = 10  # between two points of the history of CPU and memory; nodes and managers must agree on it
USAGE_POINTS = 360  # an hour
RESTART_GRACE_S = 30.0
MAINTENANCE_GRACE_S = 600.0
KEPT_LOGS_DAYS = 14
KEPT_LOGS_BYTES = 2**30  # on each node
MAX_DRAIN_S = 60.0  # a task that has to stop waits no longer for other nodes to take it out of load balancing
MAX_LAG_S = 10.0  # nor for a node whose daemon runs and is further behind
MAX_REQUEST_DRAIN_S = 10.0  # nor, after that, for the requests that it has from proxies
MAX_START_DELAY_S = 2.0  # a new task waits no longer for other nodes to learn its addresses
ENGINE_LOST_AFTER_S = 25  # longer than a restart of Docker takes
ORPHAN_AFTER_S = 24 * 3600.0
NODES_DUE_AFTER_S = 300.0  # after a restore: time to reconnect the old nodes to the new manager

JOIN_TOKEN_VALIDITY_S = 86_400
SSO_TOKEN_DAYS = 30  # after their user's last login, tokens and contexts of single sign-on admit no one
CERTIFICATE_VALIDITY_S = 90 * 24 * 3600.0

TASK_HISTORY_LIMIT = 5  # SwarmKit keeps 5
SERVICE_HISTORY_LIMIT = 10
STACK_HISTORY_LIMIT = 10
SCHEDULE_HISTORY_LIMIT = 5  # runs of a scheduled job, and skipped ones

RESTART_DELAY_S = 5.0  # SwarmKit's
STOP_GRACE_PERIOD_S = 10.0  # Docker's
#: The longest grace period that a request to stop, restart or remove can give.
MAX_STOP_TIMEOUT_S = 24 * 3600
UPDATE_MONITOR_S = 5.0  # SwarmKit's
LISTEN_TIMEOUT_S = 180.0  # for a new task to listen where the old ones did; less than commands wait

SECRETS_FOLDER = "/run/secrets/"  # in a container

ADDRESS_POOLS = ("10.128.0.0/11",)
SUBNET_PREFIX_LENGTH = 24
ENGINE_SLICE_PREFIX_LENGTH = 30  # the first addresses of a subnet, which are left to the engines
ATTACHABLE_PREFIX_LENGTH = 28  # the part of an attachable network that each node gives to plain containers
MIN_IPV6_MTU = 1280  # RFC 8200
ENGINE_NETWORKS = frozenset({"host", "bridge", "none"})  # of the engine itself: a service may ask for one, alone
PUBLISHED_PORTS = (30000, 32767)  # where unnamed published ports are taken from, as in SwarmKit

MAX_REPLICAS = 100_000  # of one service; more is a typing error
MAX_OBJECT_SIZE_BYTES = 512 * 1024  # one Raft entry holds at least this
MAX_TASKS_SIZE_BYTES = 256 * 1024 * 1024  # of one service: its spec's size times the number of its tasks
MAX_STATE_BYTES = 512 * 1024 * 1024  # unless the cluster's settings have another limit
MAX_PUBLISHED_PORTS = 4096  # of one service; each is a chain of rules on every node
MAX_DESCRIPTION_BYTES = 64 * 1024  # what a worker says of its machine
MIN_FREE_DISK_BYTES = 100_000_000  # a disk with less is full
MAX_LISTENING_PORTS = 256  # of each protocol, that a worker reports
MAX_ROUTES = 64  # that a worker reports
MAX_PLAIN_CONTAINERS = 64  # whose names a worker reports
MAX_PLAIN_CONTAINER_NAMES = 4  # of each
MAX_PROBLEMS = 16  # of its networks, that a worker reports
MAX_PROBLEM_LENGTH = 1024  # characters of one
ADDED_DOCKERFILE = ".swarm.Dockerfile"  # where a context's archive has a Dockerfile that is not one of its files
BUILD_TIMEOUT_S = 3600
MAX_BUILDS_OF_NAMESPACE = 2  # at a time on a node, so that its users cannot take all slots
BUILD_CACHE_BYTES = 10 * 2**30  # that a node keeps after a build
BUILD_DISK_RESERVE_BYTES = 512 * 2**20  # a build is stopped when less is free: the node's tasks need the disk, too
MAX_CLONE_BYTES = 512 * 2**20  # of a followed commit: as it is fetched, and again as files
MAX_CLONE_FILES = 100_000  # with its folders
MAX_MISSING_INPUTS = 100  # of each kind, that a follow remembers
PREVIEWS, MAX_PREVIEWS = 5, 20  # of one follow; a change of its settings writes all of them in one commit
BRANCH_VARIABLE = "RAFTSWARM_BRANCH"  # has the label of a preview
GIT_ANSWER_TIMEOUT_S = 30  # for the head of a branch
GIT_CLONE_TIMEOUT_S = 600
GIT_DEPLOY_TIMEOUT_S = 2 * BUILD_TIMEOUT_S  # for all builds of a commit, and its deploy
GIT_CPU_S = 300  # of each process that reads a repository
GIT_MEMORY_BYTES = 2**30  # of each, too
GIT_GROUP_IDS = range(60800, 61184)  # one for each use of a repository; neither Debian nor systemd gives them out
MAX_SECRET_SIZE_BYTES = 500 * 1024  # Docker's
MAX_BACKUP_TARGETS = 8  # the leader runs a restic for each
MIN_PASSPHRASE_LENGTH = 12  # a stolen backup can be tried without limit
MAX_PASSWORD_BYTES = 1024
MAX_LOG_LINE_BYTES = 1024 * 1024  # longer lines are cut
LOG_WINDOW = 2  # chunks of one log that may be on their way to its reader

#: Other runtimes, such as gVisor, may keep their sockets out of the node's kernel.
PLAIN_RUNTIMES = frozenset({"", "runc", "io.containerd.runc.v2", "crun", "nvidia", "sysbox-runc"})
