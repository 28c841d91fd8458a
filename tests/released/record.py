"""Record a release with its own code, as root: python -m tests.released.record COMMIT"""

import argparse
import json
import lzma
import os
import shutil
import tempfile
from pathlib import Path

from testbed import releases
from testbed.cluster import Testbed
from testbed.layout import CHECKOUT
from testbed.process import run
from testbed.swarm import STATE_DIR
from tests.released.depot import Depot
from tests.released.records import RECORDS
from tests.released.sample import IMAGE, STORED, Sample
from tests.released.site import FOLDER, Site
from tests.released.studio import Studio

BUF = CHECKOUT / "manager/web/node_modules/.bin/buf"


def record_protocol(sources: Path, record: Path) -> None:
    """Keep the compiled .proto files, so that `buf breaking` needs neither git's history nor a network."""
    run([BUF, "build", sources / "proto", "--exclude-source-info", "-o", record / "api.binpb.gz"])


def record_state(build: releases.Build, record: Path) -> None:
    with Testbed(f"record-{os.getpid()}") as testbed:
        (host,) = testbed.renew(1, [IMAGE])
        build.install(host)
        sample = Sample(host, may_lack_commands=True)
        sample.make()
        Site(sample).make()
        studio = Studio(sample)
        studio.make()
        Depot(sample).make()
        listings = {line: found for line in STORED if (found := sample.listing(line)) is not None}
        (record / "listings.json.xz").write_bytes(lzma.compress(json.dumps(listings, indent=1).encode()))
        sample.swarm.cli("backup", host.folder / "cluster.backup", "--passphrase-file", "/run/shop/secret")
        shutil.copyfile(host.folder / "cluster.backup", record / "cluster.backup")
        sample.run("backup-target sync")
        studio.save_volumes()
        host.power_off()  # nothing may write while the files are read
        host.power_on()
        host.run(["tar", "-cJf", record / "node.tar.xz", "-C", STATE_DIR, "--exclude=./log", "."])
        host.run(["tar", "-cJf", record / "site.tar.xz", "-C", FOLDER, "."])
        host.run(["tar", "-cJf", record / "context.tar.xz", "-C", host.environment()["HOME"], ".config/raftswarm"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit")
    parser.add_argument(
        "--state-only", action="store_true", help="for a commit that is not a release, but was installed"
    )
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as source, tempfile.TemporaryDirectory() as unfinished:
        build = releases.of_commit(options.commit, Path(source))
        record = RECORDS / (f"{build.version}-{options.commit}" if options.state_only else build.version)
        if (record / "node.tar.xz").exists():
            parser.error(f"{record} exists, and a record is never made again")
        if not options.state_only:
            record_protocol(Path(source), Path(unfinished))
        record_state(build, Path(unfinished))
        shutil.copytree(unfinished, record, dirs_exist_ok=True)
    print(f"recorded {record}")


if __name__ == "__main__":
    main()
