"""The part of each soak that a release runs, as a line of the shell. A test fails until a new soak has one.

Together they have to fit into about two hours on two cores. Seeds are fixed, so that a second try meets what failed in
the first.
"""

_DATA_MODES = ("releases", "backups", "containers", "plain", "stacks", "replicas", "budgets")

WITHOUT_PYTEST = ("data", "network", "traefik")

#: These judge times, or need both cores.
ALONE = {
    "network": "scripts/soak network --seconds 0 --faults kill,update,leader,power",
    "fleet": "SOAK_NODES=12 scripts/soak fleet",
    "nfs": "scripts/soak nfs",
}

#: The longest are first, so that none runs by itself at the end.
SIDE_BY_SIDE = {
    "arm64": "scripts/soak arm64 -k 'programs_start or native or system_call or OwnKernel'",
    "upgrade": "scripts/soak upgrade",
    "operator": "SOAK_SEED=1 SOAK_ROUNDS=2 scripts/soak operator",
    "ssh": "scripts/soak ssh -k upgrade_of_five",
    "week": "SOAK_SEED=1 scripts/soak week",
    "disaster": "SOAK_SEED=1 scripts/soak disaster",
    "applications": "SOAK_SEED=1 SOAK_APPLICATIONS=blog SOAK_DAYS=fresh_clone,drain scripts/soak applications",
    "month": "SOAK_STEPS=maintenance,new_password,major_upgrade scripts/soak month",
    "twins": "SOAK_ROUNDS=10 scripts/soak twins",
    "local": "scripts/soak local -k 'not (tutorial or package or cgroup)'",
    "machines": "SOAK_SEED=1 scripts/soak machines -k named",
    "hour": "SOAK_MINUTES=0 SOAK_ROUNDS=2 scripts/soak hour -k no_order_is_lost",
    "install": "scripts/soak install -k 'trixie-28-package and (new_user or encrypts) or arm64'",
    "bare": "scripts/soak bare",
    "systemd": "scripts/soak systemd -k 'reboot_of_the_leader or restart_of_the_unit'",
    "reboot": "scripts/soak reboot -k killed_run",
    "postgres": "scripts/soak postgres -k commands_of_the_readme",
    "python": "scripts/soak python 3.14 tests/released tests/unit/worker",
    "kernels": "scripts/soak kernels -k 'bookworm and just_booted'",
    "readme": "scripts/soak readme -k 'copied_clone or need_no_root'",
    "oracle": "SOAK_SEED=0 SOAK_ROUNDS=6 scripts/soak oracle -k is_in_the_manual",
    "distance": "scripts/soak distance -k far_managers",
    "firewalls": "scripts/soak firewalls -k 'not off'",
    "backups": "scripts/soak backups -k 'worker-middle or damaged_pack'",
    "moments": "SOAK_ROUNDS=12 scripts/soak moments",
    "volumes": "scripts/soak volumes -k 'copying-source or stopping-leader'",
    "images": "scripts/soak images -k 'damaged_layer or (resumes and sender)'",
    "builds": "scripts/soak builds -k 'local_build or (loses and builder)'",
    "disconnect": "scripts/soak disconnect -k a_cable",
    "streams": "scripts/soak streams -k 'manager_cut_off or worker_frozen'",
    "containerd": "scripts/soak containerd -n 0 -k test_main_job",
    "traefik": "scripts/soak traefik --seed 1 --rounds 20",
    "data": "scripts/soak data --seeds 20",
    **{f"data {mode}": f"scripts/soak data --seeds 20 --{mode}" for mode in _DATA_MODES},
}
