"""At least one command line for each command of the CLI, by what it does on the healthy shop.

`{wait}` is a timeout, `{closed}` a port that refuses connections; the other fields are ids. Commands before `&&`
prepare the last one.
"""


def _lines(text):
    return [line.strip() for line in text.strip().splitlines()]


#: These succeed for the shop's deployer, and for an admin.
OF_DEPLOYERS = _lines("""
    info
    status
    version
    completion bash
    web --no-open --url https://127.0.0.1:{closed}
    cluster inspect
    cluster versions
    node ls
    node inspect n2
    node ps n2
    node rebalance --dry-run
    rebalance --all --timeout {wait}
    events --since 1h --limit 5
    alert ls --all
    cluster log-drain set http://127.0.0.1:{closed}/push && cluster log-drain status
    up --timeout {wait}
    up --force-recreate --timeout {wait} web
    ps --all
    scale web=3 --timeout {wait}
    stop --wait-timeout {wait}
    stop -d && start --timeout {wait}
    restart --wait-timeout {wait}
    kill --signal HUP
    pause
    unpause
    service update -d --publish-add 8080:8000 shop_web && port web 8000
    build
    pull --ignore-buildable
    images
    ls
    down --wait-timeout {wait}
    down --volumes --wait-timeout {wait}
    logs
    compose up -d --wait-timeout {wait}
    compose up --wait --wait-timeout {wait} web
    compose run --rm --no-deps -T web ls
    compose exec -T --index 1 db psql
    compose attach --no-stdin db
    compose cp text db:/text
    compose ps --all --format json
    compose logs --no-color
    compose top db
    compose stats --no-stream
    compose events --since 1h --limit 1
    compose images
    compose ls
    compose version --short
    compose config --services
    compose build
    compose pull --ignore-buildable
    compose scale web=3 --wait-timeout {wait}
    compose stop --wait-timeout {wait}
    stop -d && compose start --wait-timeout {wait}
    compose restart --wait-timeout {wait}
    compose kill --signal HUP
    compose pause
    compose unpause
    stop -d web && compose rm -f web
    service update -d --publish-add 8080:8000 shop_web && compose port web 8000
    compose down --wait-timeout {wait}
    exec web ls
    exec db psql
    attach --no-stdin web
    run web ls
    run migrate
    run report
    cp text db:/text
    top db
    stats --no-stream
    service create --name shop_cache --network shop_default --timeout {wait} redis:7
    service diff shop_web
    service history shop_web
    service inspect shop_web shop_migrate shop_report shop_db shop_receipts
    service logs shop_db
    service ls
    service update -d --update-delay 1h --force shop_web && service pause shop_web
    service update -d --publish-add 8080:8000 shop_web && service port shop_web
    service update -d --canary 1 --env-add A=1 shop_web && service promote shop_web --timeout {wait}
    service ps shop_db shop_web
    service rebalance shop_web --timeout {wait}
    service restart shop_db --timeout {wait}
    service update -d --update-delay 1h --force shop_web && service pause shop_web && service resume -d shop_web
    service rm shop_web
    service rollback shop_web --timeout {wait}
    service rollback shop_migrate --timeout {wait}
    service runs shop_report
    service scale shop_web=1 --timeout {wait}
    service create -d --name shop_api --autoscale-max 4 --autoscale-cpu 0.5 nginx:1.27 && service scale -d shop_api=3
    service stop -d shop_db && service start shop_db --timeout {wait}
    service stop shop_db --timeout {wait}
    service update --env-add A=1 shop_web --timeout {wait}
    service update --force shop_report --timeout {wait}
    task inspect {task}
    task kill shop_db.1
    task logs {task}
    task restart {task} --timeout {wait}
    stack config -c compose.yaml
    stack deploy -c compose.yaml shop --timeout {wait}
    stack follow -d shop https://127.0.0.1:{closed}/shop.git --branch main -e A=1
    stack follow -d shop https://127.0.0.1:{closed}/shop.git && stack follow shop
    stack follow -d shop_pre https://127.0.0.1:{closed}/shop.git --branches preview/* --limit 2 && stack follow shop_pre
    stack follow -d shop https://127.0.0.1:{closed}/shop.git -e A=1 && stack follow -d shop -e B=2 --env-rm A
    stack follow -d shop https://127.0.0.1:{closed}/shop.git && stack sync -d shop
    stack follow -d shop https://127.0.0.1:{closed}/shop.git && stack unfollow shop
    stack follow -d shop https://127.0.0.1:{closed}/shop.git && stop -d
    stack history shop
    stack logs shop
    stack ls
    stack plan shop
    stack ps shop
    stack rm shop --timeout {wait}
    stack rollback shop --timeout {wait}
    rollback --timeout {wait}
    stack services shop
    network create shop_back
    network inspect shop_default
    network ls
    network rm shop_spare
    backups files shop_data
    backups get shop_data dump -
    backups ls
    backups ls shop_data
    backups restore --yes shop_data
    backups restore --yes /srv/shop/receipts
    backups restore shop_data --as shop_look
    backups run shop_data
    backups test
    route address ls
    route ca
    route inspect shop_web
    route logs
    route logs --status 5xx,404 --slower 1s
    route ls
    route pause --page text --allow 192.0.2.0/24
    route pause shop && up --timeout {wait}
    route pause shop && route resume
    image check
    image inspect {image}
    image ls
    system df
    volume backup --live shop_data new.backup
    volume create shop_new
    volume inspect shop_data
    volume ls
    volume move shop_data n3 --timeout 60
    volume prune --all --force
    volume restore --node n3 shop_copy data.backup
    volume rm shop_spare
    secret create shop_new text
    secret inspect shop_staff
    secret ls --all
    secret rm shop_spare
    secret update shop_signing_key text --timeout {wait}
    config
    config create shop_new text
    config inspect shop_receipts
    config ls --all
    config rm shop_spare
    config update shop_receipts text --timeout {wait}
    registry login other.test -u ann --password-stdin --namespace shop
    registry logout registry.test --namespace shop
    registry ls
    auth can-i update service shop_web
    auth whoami
    context ls
""")

#: These succeed for an admin, and are refused to the deployer.
OF_ADMINS = _lines("""
    backups target add second /more-backups --passphrase-file text
    backups target check --detach
    backups target inspect offsite
    backups target ls
    backups target rm --force offsite
    backups target sync
    backups target update offsite --url /moved
    backup state.backup --passphrase-file text
    cluster backup state.backup --passphrase-file text
    backups default --schedule @daily --time-zone UTC
    join-token create --uses 1
    join-token ls
    join-token manager
    join-token rm {join_token}
    join-token worker --rotate
    ca rotate --detach
    ca status
    cluster finalize --yes
    cluster update --task-history-limit 3
    cluster update --namespace shop --max-replicas 1 --default-memory-limit 64m
    cluster update --autolock on && unlock-key
    cluster log-drain set http://127.0.0.1:{closed}/push
    cluster log-drain set http://127.0.0.1:{closed}/push && cluster log-drain rm
    node drain n3 && node activate n3
    node drain n2
    node drain --move-volumes n2 --timeout 60
    node logs n2
    node promote --detach n3
    node rm --force n2
    node update --label-add disk=ssd n2
    alert channel add chat http://127.0.0.1:{closed}/hook --kind webhook
    alert channel ls
    alert channel add chat http://127.0.0.1:{closed}/hook --kind webhook && alert channel rm chat
    alert silence 'shop_*' --for 1h
    audit export
    audit ls
    audit verify
    doctor --node n2
    push
    compose push
    route acme --off
    route address add 192.0.2.11
    route address rm 192.0.2.10
    route config --http-port 8080
    image prune --force
    service create -d --name blog_web nginx:1.27
    service create -d --name shop_proxy --container-label swarm.docker.socket=true nginx:1.27
    secret rm blog_secret
    registry login other.test -u ann --password-stdin
    user create bob --role viewer
    user inspect vera
    user ls
    user passwd vera --password-stdin
    user rm vera
    user update dora --role-add operator
    group create guests
    group inspect staff
    group ls
    group rm staff
    group update staff --role-add viewer
    role create writer --allow 'update service'
    role inspect reader
    role ls
    role rm reader
    role update reader --allow-add 'get task'
    token create --user vera
    token ls
    token rm {token}
    sso off --yes
    sso show
    context create laptop --user vera
""")

#: These are refused to both. The answer to an admin has these words.
REFUSED = {
    "node demote --yes n1": "manager",
    "node rm n2": "is up",
    "cluster go-live --yes": "no rehearsal",
    "backups target rm offsite": "--force",
    "alert test": "channel",
    "stack sync shop": "follows no repository",
    "port-forward db {closed}:5432": "is taken",
    "network trace web nowhere:80": "nowhere",
    "network rm shop_default": "shop_db",
    "secret rm shop_staff": "shop_web",
    "config rm shop_receipts": "shop_receipts",
    "volume rm shop_data": "shop_db",
    "volume move /srv/shop/receipts n3": "folder",
    "volume cancel shop_data": "not being moved",
    "backups accept shop_data": "nothing to accept",
    "backups cancel shop_data": "is under way",
    "volume restore shop_data data.backup": "shop_db",
    "backups restore shop_data": "--yes",
    "backups restore --yes shop_data --into shop_spare": "start its service",
    "image rm {image}": "in use",
    "route renew other.localhost": "route ls",
    "service update -d --cap-add SYS_ADMIN shop_web": "policy",
    "service update -d --mount-rm /var/lib/postgresql/data shop_db": "x-backup",
    "sso set --issuer https://127.0.0.1:{closed} --client-id shop --role staff=viewer": "127.0.0.1",
}

#: These are not run, by the reason.
LEFT_OUT = {
    "It prints a line of usage, which is no advice; test_ordinary_day.py runs it.": ("help",),
    "They are other names of the commands in `backups target`.": tuple(
        f"backup-target {verb}" for verb in ("add", "check", "inspect", "ls", "rm", "sync", "update")
    ),
    "They change this machine's daemon and data.": (
        "init",
        "join",
        "leave",
        "rejoin",
        "restore",
        "cluster restore",
        "recover",
        "unlock",
    ),
    "It starts a cluster of its own; test_simulation.py runs it.": ("cluster simulate",),
    "They change other machines over ssh.": (
        "cluster up",
        "cluster add",
        "cluster remove",
        "cluster upgrade",
        "cluster reboot",
        "cluster down",
    ),
    "They change this machine's engine.": ("cluster local up", "cluster local down"),
    "They read this machine's engine, or its logs and firewall.": ("import", "image push", "debug bundle"),
    "They only store or read credentials on this machine, whatever runs in the cluster.": (
        "login",
        "token unpack",
        "context export",
        "context import",
        "context rm",
        "context show",
        "context use",
    ),
}
