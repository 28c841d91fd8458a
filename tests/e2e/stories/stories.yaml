# Everyday command lines, as the manual writes them. outcomes.json has the exit code and the effect of each.
#
# After `=>` comes a probe: a shell command that prints the line's effect. It asks the engine, or reads the line's
# output from the file `out`; stories.py has its functions. A comment tells equal lines of a story apart.
#
# All stories share one node, so each uses names of its own and removes its services.
#
# With `needs`, a story gets a `second node`, which the line `power-off n2` kills, or a `git server` in its folder `git`.

cluster:
  files: {passphrase: a passphrase for tests only, short: abc}
  lines: |
    swarm-cli version
    swarm-cli info
    swarm-cli completion bash  => printed swarm-cli
    swarm-cli node ls  => printed n1 Ready Active Leader
    swarm-cli node ls --format json  => grep -oi '"ready[_a-z]*"' out
    swarm-cli node update --label-add disk=ssd n1
    swarm-cli node inspect n1  => printed ssd
    swarm-cli node update --label-rm disk n1
    swarm-cli node inspect n1 # without the label  => printed n1 ssd
    swarm-cli node inspect --format json n1  => head -c1 out
    swarm-cli node update --availability pause n1
    swarm-cli node ls # paused  => printed Pause Active
    swarm-cli node activate n1
    swarm-cli node inspect n9
    swarm-cli node rm n1
    swarm-cli join-token worker  => printed 'swarm-cli join' --token
    swarm-cli join-token -q manager  => wc -w < out
    swarm-cli join-token --rotate worker
    swarm-cli cluster update --task-history-limit 7
    swarm-cli cluster update --autopilot 24h
    swarm-cli cluster inspect --format json  => grep -o 'history[a-z_]*": [0-9"]*' out
    swarm-cli backup --passphrase-file passphrase cluster.backup  => ls *.backup
    swarm-cli backup --check --passphrase-file passphrase cluster.backup
    swarm-cli backup --passphrase-file short weak.backup  => ls *.backup
    swarm-cli no-such-command

contexts:
  lines: |
    swarm-cli context create laptop
    swarm-cli context create laptop # again
    swarm-cli context export laptop laptop.json
    swarm-cli context import work laptop.json
    swarm-cli --context work node ls  => printed n1
    swarm-cli context rm work
    swarm-cli context ls  => printed laptop work

services:
  files: {first.txt: first, second.txt: second}
  lines: |
    swarm-cli network create --subnet 10.77.0.0/24 front
    swarm-cli network create front
    swarm-cli network ls  => printed front overlay
    swarm-cli network inspect front  => printed 10.77.0.0/24
    printf hush | swarm-cli secret create password -
    swarm-cli secret ls  => printed password
    swarm-cli secret inspect password  => printed password hush
    swarm-cli config create page ./first.txt
    swarm-cli config ls  => printed page
    swarm-cli service create --name web --init --network front --secret password --config source=page,target=/www/index.html -e 'NODE={{.Node.Hostname}}' -p 8080:80 --update-monitor 100ms busybox:local httpd -f -h /www  => inside web env | grep NODE; inside web cat /run/secrets/password
    swarm-cli service create --name web busybox:local
    swarm-cli service create --name other -p 8080:80 busybox:local
    swarm-cli service ls  => printed web replicated 1/1 8080 other
    swarm-cli service ps web  => printed web.1 n1 Running
    swarm-cli node ps n1  => printed web.1
    swarm-cli service inspect web  => printed busybox:local
    swarm-cli service update --env-add COLOUR=red web  => inside web env | grep -e NODE -e COLOUR | sort
    swarm-cli service history web
    swarm-cli service rollback web  => inside web env | grep -e NODE -e COLOUR | sort
    swarm-cli config update page ./second.txt  => inside web wget -qO- 127.0.0.1
    swarm-cli service scale web=2  => running web
    swarm-cli service scale web=many
    swarm-cli service resume web
    swarm-cli secret rm password # in use
    swarm-cli network rm front # in use
    swarm-cli service rm web  => running web
    swarm-cli service rm web # again
    swarm-cli secret rm password
    swarm-cli config rm page
    swarm-cli network rm front

jobs:
  lines: |
    swarm-cli service create --mode replicated-job --replicas 2 --max-concurrent 2 --name batch busybox:local true
    swarm-cli service ps batch  => grep -c Complete out
    swarm-cli service create --mode global-job --restart-condition none --name scan busybox:local false
    swarm-cli service create --mode replicated-job --schedule '0 3 29 2 *' --time-zone Europe/Berlin --name leap busybox:local true
    swarm-cli service runs leap
    swarm-cli service create --timeout 1 --constraint node.labels.zone==none --name waiting busybox:local true
    swarm-cli service rm batch scan leap waiting

stacks:
  files:
    compose.yaml: &application |
      x-server: &server
        image: busybox:local
        command: sh -c 'echo begun; exec httpd -f'
        stop_signal: SIGKILL
        deploy: {update_config: {monitor: 100ms}}
      services:
        db: {<<: *server, volumes: ["data:/data"]}
        web: {<<: *server, depends_on: [db], tmpfs: [/scratch], environment: {COLOUR: "${COLOUR:-red}"}}
      volumes: {data: {}}
    broken.yaml: "services: ["
  lines: |
    swarm-cli stack config -c compose.yaml  => printed red busybox:local
    swarm-cli stack deploy -c broken.yaml stacks
    swarm-cli stack deploy --dry-run -c compose.yaml stacks  => running stacks
    swarm-cli stack deploy -c compose.yaml stacks  => running stacks; docker ps -q -f name=stacks > before
    swarm-cli up  => docker ps -q -f name=stacks | cmp - before && echo same containers
    swarm-cli up --dry-run
    swarm-cli stack ls  => printed stacks
    swarm-cli stack services stacks  => printed stacks_db stacks_web 1/1
    swarm-cli stack ps stacks  => printed db.1 web.1
    swarm-cli ps  => printed db.1 web.1
    swarm-cli scale web=2  => running stacks
    swarm-cli down  => running stacks; volumes stacks
    swarm-cli stack rm stacks

values:
  lines: |
    swarm-cli service create --name 'no name' busybox:local
    swarm-cli service create --name relative --workdir srv busybox:local
    swarm-cli network create --subnet 10.0.0.0/33 wide
    swarm-cli network create --opt foo=bar optioned
    swarm-cli service create -d --replicas 0 --name port-ingress --network ingress busybox:local
    swarm-cli service create -d --replicas 0 --name port-ssh -p 22:80 busybox:local
    swarm-cli service create -d --replicas 0 --name port-page -p 8377:80 busybox:local
    swarm-cli service create -d --replicas 0 --name port-http -p 80:80 busybox:local
    swarm-cli service rm $(swarm-cli service ls | grep -o 'port-[a-z]*')

keys:
  files:
    outside.yaml: |
      services:
        dns: {image: "busybox:local", command: httpd -f, init: true, networks: {lan: {ipv4_address: 172.30.6.5}}}
      networks: {lan: {ipam: {config: [{subnet: 172.30.5.0/24}]}}}
    no-subnet.yaml: |
      services:
        dns: {image: "busybox:local", command: httpd -f, init: true, networks: {default: {ipv4_address: 172.30.7.5}}}
    own-backup.yaml: |
      services: {db: {image: "busybox:local", deploy: {replicas: 0}, volumes: ["data:/data"]}}
      volumes: {data: {x-backup: nightly}}
    no-target.yaml: |
      services: {db: {image: "busybox:local", deploy: {replicas: 0}, volumes: ["data:/data"]}}
      volumes: {data: {x-backup: true}}
    mixed-backup.yaml: |
      services: {db: {image: "busybox:local", deploy: {replicas: 0}, volumes: ["data:/data"]}}
      volumes: {data: {x-backup: {schedule: nightly, tool: borg}}}
    own-routes.yaml: |
      services: {web: {image: "busybox:local", deploy: {replicas: 0}, x-routes: {gateway: east}}}
    plain.yaml: |
      services: {web: {image: "busybox:local", deploy: {replicas: 0}}}
  lines: |
    swarm-cli stack deploy -c outside.yaml keys-a  => running keys-a
    swarm-cli stack deploy -c no-subnet.yaml keys-b  => running keys-b
    swarm-cli stack deploy -c own-backup.yaml keys-c
    swarm-cli stack deploy -c no-target.yaml keys-c
    swarm-cli stack deploy -c mixed-backup.yaml keys-c
    swarm-cli stack deploy -c own-routes.yaml keys-c
    swarm-cli stack deploy -c plain.yaml keys-c
    swarm-cli stack rm $(swarm-cli stack ls | grep -o 'keys-[a-z]')  => running keys

project:
  files: {compose.yaml: *application, note: remember, names: "ann\nbob\n"}
  lines: |
    swarm-cli config --services  => sort out
    swarm-cli stack plan
    swarm-cli up  => running project
    swarm-cli ls  => printed project
    swarm-cli images  => printed busybox
    swarm-cli logs --tail 2 web  => printed begun
    swarm-cli service logs project_db  => printed begun
    swarm-cli service ls --filter name=project --format '{{.Name}}: {{.Replicas}}'  => sort out
    swarm-cli top
    swarm-cli events --since 1h --until 0s  => printed project_web
    swarm-cli exec -u root -w /scratch -e DEBUG=1 web env  => printed DEBUG=1 COLOUR=red
    swarm-cli exec web sh -c 'exit 7'
    swarm-cli exec -i web cat < note  => cat out
    while read name; do swarm-cli exec web echo $name; done < names  => cat out
    swarm-cli cp note db:/data  => inside project_db cat /data/note
    swarm-cli cp db:/data/note copy  => cat copy
    swarm-cli cp note web:/scratch  => inside project_web ls /scratch
    swarm-cli run web env  => printed COLOUR=red
    swarm-cli pause web  => docker ps -q -f status=paused | wc -l
    swarm-cli up # paused  => docker ps -q -f status=paused | wc -l
    swarm-cli scale web=1 # paused
    swarm-cli start web # paused
    swarm-cli unpause web  => docker ps -q -f status=paused | wc -l
    swarm-cli stop web  => running project
    swarm-cli start web  => running project
    COLOUR=blue swarm-cli up  => inside project_web env | grep COLOUR
    swarm-cli stack history project
    swarm-cli stack rollback project  => inside project_web env | grep COLOUR
    swarm-cli volume ls  => printed project_data
    swarm-cli down db  => running project
    swarm-cli down --volumes -p project  => running project

renames:
  files:
    compose.yaml: &writer |
      services:
        db:
          image: busybox:local
          command: sh -c 'touch /data/rows; exec httpd -f'
          stop_signal: SIGKILL
          volumes: ["old:/data"]
          deploy: {update_config: {monitor: 100ms}}
      volumes: {old: {}}
  lines: |
    swarm-cli up  => volumes renames
    sed s/old/new/ compose.yaml > volume.yaml; sed s/db/store/ compose.yaml > service.yaml
    swarm-cli up -f service.yaml  => running renames
    swarm-cli up -f volume.yaml --dry-run
    swarm-cli up -f volume.yaml  => volumes renames
    swarm-cli service update --mount-rm /data renames_db  => inside renames_db grep -c ' /data ' /proc/mounts
    swarm-cli stack rm renames  => running renames

orphans:
  files:
    compose.yaml: |
      services: {web: {image: "busybox:local", deploy: {replicas: 0}}}
    more.yaml: |
      services: {extra: {image: "busybox:local", deploy: {replicas: 0}}}
  lines: |
    swarm-cli up -f compose.yaml -f more.yaml
    swarm-cli down
    swarm-cli service ls  => printed orphans_web orphans_extra
    swarm-cli down --remove-orphans
    swarm-cli service ls # at the end  => printed orphans_web orphans_extra

# With one node the task has nowhere to go. Whether it would take its data along shows when the node is back.
drain:
  lines: |
    docker create --name base busybox:local && docker commit -c 'VOLUME /data' base with-volume:local
    swarm-cli service create --name cache --init with-volume:local sh -c 'echo begun >> /data/starts; exec httpd -f'  => running cache
    swarm-cli node drain --wait n1  => running cache
    swarm-cli node activate n1
    swarm-cli service scale cache=1  => inside cache cat /data/starts
    swarm-cli service rm cache  => running cache

access:
  lines: |
    swarm-cli user create bob --role deployer --namespace shop
    swarm-cli user create 'no name'
    swarm-cli role create restarter --allow 'get,update service web-*'
    swarm-cli group create support --role restarter --namespace shop
    swarm-cli user create carol --group support
    swarm-cli user ls  => printed admin bob carol
    swarm-cli auth can-i update service shop_web-1 --user carol  => printed yes
    swarm-cli auth can-i update node --user carol
    swarm-cli context create bob-laptop --user bob
    swarm-cli --context bob-laptop auth whoami  => printed bob deployer
    swarm-cli --context bob-laptop network create foreign
    swarm-cli token create --user bob --for 30d --name pipeline  => wc -w < out
    swarm-cli token ls  => printed pipeline
    swarm-cli user update bob --disable
    swarm-cli --context bob-laptop service ls
    swarm-cli user rm bob
    swarm-cli join-token create --role worker --for 2h --uses 3
    swarm-cli cluster update --policy restricted --bind-root /srv/shop --namespace shop
    swarm-cli cluster update --policy restricted --bind-root srv --namespace shop
    swarm-cli audit --since 1d --kind user  => printed carol
    swarm-cli audit verify
    swarm-cli cluster versions

consent:
  files: {compose.yaml: *writer, names: "ann\nbob\n"}
  lines: |
    swarm-cli up  => running consent
    swarm-cli exec db cat < names  => cat out
    while read name; do swarm-cli exec --no-stdin db echo $name; done < names  => cat out
    sed -i s/db/store/ compose.yaml
    swarm-cli up --remove-orphans  => running consent
    sed -i s/old/new/ compose.yaml
    swarm-cli up --allow-mount-changes  => volumes consent
    swarm-cli down -v  => volumes consent

sites:
  lines: |
    swarm-cli service create -d --replicas 0 --name site --route shop.test,port=80 busybox:local
    swarm-cli service update --route-add shop.test/api,port=80,strip_prefix site
    swarm-cli route ls  => printed shop.test /api
    swarm-cli service update --route-rm shop.test/api site
    swarm-cli route inspect shop.test  => printed site /api
    swarm-cli service create -d --replicas 0 --name proxy -p 80:80 busybox:local
    swarm-cli route address ls
    swarm-cli web  => printed https:// :8377/login
    swarm-cli cluster update --web off
    swarm-cli service rm site
    swarm-cli cluster update --web on
    swarm-cli alert ls
    swarm-cli alert silence n1 --for 4h --comment 'new disks'
    swarm-cli backup-target ls
    swarm-cli backups ls
    swarm-cli backups default --target offsite --keep daily=7,weekly=4

# The numbers fill many blocks and are the same in each run, so the record holds the digests of what came back.
backups:
  files:
    passphrase: a passphrase for tests only
    compose.yaml: |
      services:
        db: {image: "busybox:local", command: httpd -f, stop_signal: SIGKILL, volumes: ["files:/files", "rows:/rows"]}
      volumes:
        files: {x-backup: {schedule: "0 3 29 2 *"}}
        rows: {x-backup: {schedule: "0 3 29 2 *", dump: base64 /rows/table, load: base64 -d > /rows/table}}
  lines: |
    mkdir target && swarm-cli backup-target add shelf $PWD/target --passphrase-file passphrase
    swarm-cli up  => running backups
    swarm-cli exec db sh -c 'seq 200000 > /files/photo; seq 3000 > /rows/table'  => digests backups_files backups_rows
    swarm-cli backups restore --yes backups_files # without a backup  => digests backups_files
    swarm-cli backups run
    swarm-cli backups ls  => printed backups_files backups_rows shelf
    swarm-cli exec db sh -c 'echo damage | tee /files/photo /files/later /rows/table'  => digests backups_files backups_rows
    swarm-cli backups restore backups_files # without consent  => digests backups_files
    swarm-cli backups restore backups_files --as backups_copy  => digests backups_copy backups_files
    swarm-cli backups restore --yes backups_files  => digests backups_files backups_rows; running backups
    swarm-cli up # after the restore
    swarm-cli backups restore --yes backups_rows  => digests backups_files backups_rows; running backups
    swarm-cli down -v  => volumes backups
    swarm-cli backups restore --yes backups_files # after its removal  => digests backups_files
    swarm-cli backup-target rm --force shelf

# What 0.3 and 0.4 do differently: two volumes of one moment, data that shrink, a load that needs the network, a pipe.
restores:
  files:
    passphrase: a passphrase for tests only
    compose.yaml: |
      x-server: &server {image: "busybox:local", command: httpd -f, stop_signal: SIGKILL}
      x-rarely: &rarely {schedule: "0 3 29 2 *"}
      services:
        app: {<<: *server, volumes: ["left:/left", "right:/right"]}
        db: {<<: *server, volumes: ["queue:/queue", "rows:/rows", "piped:/piped"]}
      volumes:
        left: {x-backup: {<<: *rarely, consistency: pause}}
        right: {x-backup: {<<: *rarely, consistency: pause}}
        queue: {x-backup: *rarely}
        rows: {x-backup: {<<: *rarely, dump: cat /rows/table, load: "ip route | grep -q default && cat > /rows/table"}}
        piped: {x-backup: {<<: *rarely, dump: grep absent /rows/table | gzip, load: gunzip > /piped/table}}
  lines: |
    mkdir target && swarm-cli backup-target add attic $PWD/target --passphrase-file passphrase
    swarm-cli up  => running restores
    swarm-cli exec app sh -c 'echo old | tee /left/file /right/file'
    swarm-cli exec db sh -c 'seq 900000 > /queue/jobs; echo old > /rows/table'
    swarm-cli backups run restores_left restores_right restores_queue restores_rows
    swarm-cli exec app sh -c 'echo new | tee /left/file /right/file'
    swarm-cli exec db sh -c 'seq 3 > /queue/jobs; echo new > /rows/table'
    swarm-cli backups run restores_queue
    swarm-cli backups restore --yes restores_left  => digests restores_left restores_right
    swarm-cli backups restore --yes restores_rows  => digests restores_rows
    swarm-cli backups restore --yes restores_queue  => digests restores_queue
    swarm-cli up # after the restores
    swarm-cli backups run restores_piped
    swarm-cli down -v  => volumes restores
    swarm-cli backup-target rm --force attic

bounds:
  files:
    compose.yaml: |
      services:
        db:
          image: busybox:local
          command: sh -c 'echo begun; echo listening; exec httpd -f'
          stop_signal: SIGKILL
          deploy: {replicas: 2, x-max-unavailable: 1}
  lines: |
    swarm-cli cluster update --namespace bounds --max-replicas 2
    swarm-cli up  => running bounds
    swarm-cli scale db=3  => running bounds
    swarm-cli node update --availability maintenance n1  => running bounds
    swarm-cli node activate n1
    swarm-cli cluster update --namespace bounds --max-replicas 0
    swarm-cli scale db=3 # without the quota  => running bounds
    swarm-cli logs --grep '^listen' db  => printed begun listening
    swarm-cli down  => docker ps -aq -f name=bounds | wc -l
    swarm-cli service logs bounds_db  => grep -c begun out
    swarm-cli cluster update --kept-logs-age 14d --kept-logs-size 1g
    swarm-cli cluster log-drain status

elastic:
  lines: |
    swarm-cli service create --name elastic --stop-signal SIGKILL --autoscale-min 2 --autoscale-max 3 --autoscale-cpu 0.5 busybox:local httpd -f  => running elastic
    swarm-cli service ls  => printed 'autoscale 2-3'
    swarm-cli service scale elastic=1  => running elastic
    swarm-cli service update --no-autoscale elastic  => running elastic
    swarm-cli service scale elastic=1 # without autoscaling  => running elastic
    swarm-cli service rm elastic  => running elastic

follows:
  needs: [git server]
  files:
    git/work/compose.yaml: |
      services:
        web:
          image: busybox:local
          command: httpd -f
          stop_signal: SIGKILL
          environment: {WORDS: "first ${COLOUR}"}
          deploy: {update_config: {monitor: 100ms}}
    commit: &commit |
      cd "$1" && git add --all && git -c user.name=Ann -c user.email=ann@example.com commit -m "$2"
  lines: |
    sh commit git/work Begin && git -C git/work push ../shop.git main
    swarm-cli secret create follows_token git/token
    swarm-cli stack follow follows $(cat git/url) --secret follows_token -e COLOUR=red  => inside follows env | grep WORDS
    sed -i s/first/second/ git/work/compose.yaml && sh commit git/work Reword && git -C git/work push ../shop.git main
    swarm-cli stack sync follows  => inside follows env | grep WORDS
    swarm-cli stack ls  => printed current Reword
    swarm-cli stack rollback follows  => inside follows env | grep WORDS
    swarm-cli stack follow follows  => printed suspended
    swarm-cli stack sync --resume follows  => inside follows env | grep WORDS
    swarm-cli stack unfollow follows  => running follows
    swarm-cli stack sync follows # no longer followed
    swarm-cli stack rm follows  => running follows

# The whole project is mounted. New code arrives, and the database stays as the container has written it.
# The image has no SQLite, so the container appends to the file.
with-git:
  files:
    with-git/compose.yaml: &whole-project |
      services:
        web:
          image: busybox:local
          command: httpd -f
          stop_signal: SIGKILL
          working_dir: /app
          volumes: [".:/app"]
          deploy: {update_config: {monitor: 100ms}}
    with-git/.gitignore: db.sqlite3
    with-git/main.py: first
    with-git/unused.py: first
    commit: *commit
    add-table: &add-table |
      import sqlite3, sys
      sqlite3.connect(sys.argv[1]).execute(f"create table {sys.argv[2]} (name)")
  lines: |
    python3 add-table with-git/db.sqlite3 orders && git init with-git && sh commit with-git Begin
    swarm-cli up -f with-git/compose.yaml  => inside with-git sh -c 'grep . *.py; head -c6 db.sqlite3'
    swarm-cli exec with-git_web sh -c 'echo teapot >> db.sqlite3'
    echo second | tee with-git/main.py with-git/added.py && rm with-git/unused.py && sh commit with-git Change
    swarm-cli up -f with-git/compose.yaml # new code  => inside with-git sh -c 'grep . *.py; tail -c7 db.sqlite3'
    echo third > with-git/main.py && python3 add-table with-git/db.sqlite3 trials
    swarm-cli up -f with-git/compose.yaml # after a local run  => inside with-git sh -c 'grep . *.py; tail -c7 db.sqlite3'
    swarm-cli down -f with-git/compose.yaml  => running with-git
    swarm-cli up -f with-git/compose.yaml # after down  => inside with-git sh -c 'grep . *.py; tail -c7 db.sqlite3'
    swarm-cli stack rm with-git  => running with-git

no-git:
  files:
    no-git/compose.yaml: *whole-project
    no-git/main.py: first
    no-git/unused.py: first
    add-table: *add-table
  lines: |
    python3 add-table no-git/db.sqlite3 orders
    swarm-cli up -f no-git/compose.yaml  => inside no-git sh -c 'grep . *.py; head -c6 db.sqlite3'
    swarm-cli exec no-git_web sh -c 'echo teapot >> db.sqlite3'
    echo second | tee no-git/main.py no-git/added.py && rm no-git/unused.py
    swarm-cli up -f no-git/compose.yaml # new code  => inside no-git sh -c 'grep . *.py; tail -c7 db.sqlite3'
    echo third > no-git/main.py && python3 add-table no-git/db.sqlite3 trials
    swarm-cli up -f no-git/compose.yaml # after a local run  => inside no-git sh -c 'grep . *.py; tail -c7 db.sqlite3'
    swarm-cli stack rm no-git  => running no-git

# Git ignores ./dist, and its mount lacks `:ro`. Still it holds no replica: both begin on n2, and leave it when it dies.
rebuilt:
  needs: [second node]
  files:
    .gitignore: dist/
    compose.yaml: |
      services:
        web:
          image: busybox:local
          command: httpd -f -h /www
          stop_signal: SIGKILL
          volumes: ["./dist:/www"]
          deploy: {replicas: 2, update_config: {monitor: 100ms}}
    build: |
      rm -rf dist && mkdir -p dist/assets && echo "$1" | tee dist/index.html "dist/assets/$1.js" "dist/assets/$1.png"
    served: |
      for slot in 1 2; do swarm-cli exec rebuilt_web.$slot sh -c 'wget -qO- 127.0.0.1; ls /www/assets'; done
    commit: *commit
  lines: |
    git init && sh build first && sh commit . Begin
    swarm-cli node update --availability pause n1
    swarm-cli up  => running rebuilt; sh served
    swarm-cli node activate n1
    sh build second
    swarm-cli up # rebuilt  => running rebuilt; sh served
    swarm-cli volume ls  => printed rebuilt
    power-off n2
    timeout 60 sh -c 'until [ $(docker ps -q -f name=^rebuilt | wc -l) = 2 ]; do sleep 0.5; done'  => running rebuilt; sh served
    swarm-cli node rm n2
    swarm-cli down  => running rebuilt

# The container has changed a file that the user changes too, and the user deletes another.
set-aside:
  files:
    set-aside/compose.yaml: *whole-project
    set-aside/.gitignore: local.conf
    set-aside/local.conf: first
    set-aside/site.conf: first
    set-aside/unused.conf: first
    commit: *commit
  lines: |
    git init set-aside && sh commit set-aside Begin
    swarm-cli up -f set-aside/compose.yaml  => inside set-aside sh -c 'grep . *.conf'
    swarm-cli exec set-aside_web sh -c 'echo written > site.conf'
    timeout 60 sh -c 'until swarm-cli volume ls -q | grep ^set-aside > volume; do sleep 0.5; done'
    echo second > set-aside/site.conf && rm set-aside/unused.conf set-aside/local.conf && sh commit set-aside Change
    swarm-cli up -f set-aside/compose.yaml --overwrite-files --dry-run  => printed site.conf unused.conf
    swarm-cli up -f set-aside/compose.yaml # a conflict  => inside set-aside sh -c 'grep . *.conf'
    swarm-cli up -f set-aside/compose.yaml --overwrite-files  => inside set-aside sh -c 'grep . *.conf'
    swarm-cli volume backup --removed $(cat volume) aside.tar.gz  => tar -tf aside.tar.gz | grep -o '[a-z]*\.conf$' | sort
    swarm-cli down -f set-aside/compose.yaml --volumes  => running set-aside
    swarm-cli volume rm $(cat volume)  => volumes set-aside

# The folder is too large for a deploy, so it is uploaded. That takes a client whose path no node has.
uploaded:
  files:
    compose.yaml: |
      services:
        db:
          image: busybox:local
          command: httpd -f
          stop_signal: SIGKILL
          volumes: ["./data:/data"]
          deploy: {update_config: {monitor: 100ms}}
    data/edition: first
    elsewhere: |
      unshare --mount sh -ec 'mount --bind . /mnt; cd /mnt; exec "$@"' - "$@"
  lines: |
    head -c 21M /dev/zero > data/table
    sh elsewhere swarm-cli up -p uploaded  => inside uploaded sh -c 'cat /data/edition; wc -c < /data/table'
    echo second > data/edition
    sh elsewhere swarm-cli up -p uploaded # changed  => inside uploaded cat /data/edition
    swarm-cli exec uploaded_db sh -c 'echo written > /data/edition' && echo third > data/edition
    sh elsewhere swarm-cli up -p uploaded # a conflict  => inside uploaded cat /data/edition
    sh elsewhere swarm-cli up -p uploaded --overwrite-files=/data  => inside uploaded cat /data/edition
    swarm-cli stack rm uploaded  => running uploaded

settings:
  needs: [git server]
  files:
    git/work/compose.yaml: |
      services:
        web:
          image: busybox:local
          command: httpd -f
          stop_signal: SIGKILL
          environment: {WORDS: "${COLOUR:-plain} ${SIZE}", COMMIT: "${RAFTSWARM_COMMIT}"}
          deploy: {update_config: {monitor: 100ms}}
    commit: *commit
  lines: |
    sh commit git/work Begin && git -C git/work push ../shop.git main
    swarm-cli secret create settings_token git/token
    swarm-cli stack follow settings $(cat git/url) --secret settings_token -e COLOUR=red -e SIZE=small  => inside settings env | grep -c COMMIT=$(git -C git/work rev-parse HEAD)
    swarm-cli stack follow settings -e SIZE=large  => inside settings env | grep WORDS
    swarm-cli stack follow settings --env-rm COLOUR  => inside settings env | grep WORDS
    sed -i s/SIZE/SHAPE/ git/work/compose.yaml && sh commit git/work Reshape && git -C git/work push ../shop.git main
    swarm-cli stack sync settings # lacks a variable  => inside settings env | grep WORDS
    swarm-cli stack follow settings --overwrite  => inside settings env | grep WORDS
    swarm-cli stack unfollow settings
    swarm-cli stack rm settings  => running settings
