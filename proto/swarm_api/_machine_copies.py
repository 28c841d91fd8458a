"""What the leader and a copy of a node's machine agree on."""

#: Trailing metadata of a refused session: the caller is a copy, and the node runs at this address.
ORIGINAL_ADDRESS = "original-address"
REPORT_PERIOD_S = 60.0
