"""How managers say that their nodes are simulated, as those of `swarm-cli cluster simulate` are."""

#: A key in the trailing metadata of their answers to users.
SIMULATED = "swarm-simulated"
SIMULATED_NOTICE = "This cluster's nodes are simulated: no container runs, and no port or route answers."
