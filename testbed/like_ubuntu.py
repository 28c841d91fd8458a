"""Gives a machine of Debian's testing release the programs by which Ubuntu 26.04 differs from Debian 13.

That release has Python 3.14 already. The kernel stays this machine's, and there is no AppArmor, netplan or snap.
"""

from testbed.machine import Machine

# Ubuntu keeps GNU's cp, mv and rm.
_RUST_PROGRAMS = """
for program in /usr/lib/cargo/bin/coreutils/*; do
    name=${program##*/}
    case $name in cp | mv | rm) continue ;; esac
    [ ! -e "/usr/bin/$name" ] || ln -sf coreutils "/usr/bin/$name"
done
chmod u+s /usr/lib/cargo/bin/sudo
ln -sf sudo-rs /usr/bin/sudo
"""

_NETWORKD_AND_RESOLVED = r"""
address=$(ip -4 -brief address show eth0 | awk '{print $3}')
router=$(ip -4 route show default | awk '{print $3}')
printf '[Match]\nName=eth0\n[Network]\nAddress=%s\nGateway=%s\n' $address $router >/etc/systemd/network/eth0.network
ln -sf ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
systemctl enable systemd-networkd systemd-resolved
systemctl restart systemd-networkd systemd-resolved
"""

# Ubuntu's Docker 29 chooses this store by itself, so daemon.json stays free for `cluster up` to write.
_CONTAINERD_STORE = """
echo 'DOCKER_OPTS="--feature containerd-snapshotter=true"' >/etc/default/docker
"""


def make_like_ubuntu(machine: Machine) -> None:
    """Change a fresh machine of `roots.TESTING`, before Docker is installed on it."""
    for script in (_RUST_PROGRAMS, _NETWORKD_AND_RESOLVED, _CONTAINERD_STORE):
        machine.shell(script)
