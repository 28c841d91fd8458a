FROM debian:trixie-slim
# First, so that what an interrupted build leaves has the label too.
LABEL raftswarm.local=image
RUN apt-get update && apt-get install -y --no-install-recommends docker.io docker-cli dnsmasq-base python3 nftables \
    iptables iproute2 wireguard-tools kmod haproxy git xz-utils restic openssh-client ca-certificates
COPY raftswarm.deb boot.sh /
RUN apt-get install -y --no-install-recommends /raftswarm.deb
CMD ["sh", "/boot.sh"]
