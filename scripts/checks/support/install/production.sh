# shellcheck shell=bash disable=SC2154 # scripts/checks/install sets the variables.
# Runs each command of docs/operations/production.md and checks the result. Needs the packages haproxy, prometheus,
# redis-tools, curl, openssl and iproute2.
#
# Each host has its own network and its own copy of /etc. The network has no route to the outside. Two programs are
# replaced: `scp` copies between the hosts' folders, and `systemctl` starts a service's program as its user.
# The part `packages` tests the unit under systemd, and the check `day-two` the balancer without a node.
need haproxy prometheus redis-cli curl openssl ip ss python3

readonly page=docs/operations/production.md
readonly workstation=10.0.0.10 service=10.0.0.20 nodes=(10.0.0.1 10.0.0.2 10.0.0.3)
declare -A process_of

# on HOST COMMANDS: runs shell commands in the host's home folder.
on() {
    nsenter --target "${process_of[$1]}" --net --mount env -i --chdir "$work/$1/home" \
        HOME="$work/$1/home" PATH="$work/bin:/usr/local/bin:/usr/bin:/usr/sbin:/bin:/sbin" KELP_TIMEOUT=30s \
        bash -euo pipefail -c "$2" </dev/null
}

# answers PATTERN COMMANDS: the output of commands on the workstation, followed by their exit code, must match.
answers() {
    local output code=0
    output=$(on $workstation "$2" 2>&1) || code=$?
    [[ "$output (exit $code)" =~ $1 ]] || { echo "$2: expected '$1', got: $output (exit $code)" >&2; return 1; }
}

show_logs() {
    local status=$?
    ((status == 0)) || tail -n 15 "$work"/*/home/*.log >&2 || true
}

install_replacements() {
    mkdir "$work/bin"
    cat >"$work/bin/scp" <<'END'
#!/bin/bash -eu
target=${!#}
host=${target#root@}
cp "${@:1:$#-1}" "$HOME/../../${host%%:*}/home/${target#*:}"
END
    cat >"$work/bin/systemctl" <<'END'
#!/bin/bash -eu
unit() { sed -n "s/^$1=//p" /usr/local/lib/systemd/system/kelp.service | sed 's|%S|/var/lib|'; }
case "$*" in
daemon-reload) exit ;;
"enable --now kelp")
    install -d -m 0700 -o nobody /var/lib/kelp
    set -- kelp setpriv --reuid nobody --regid nogroup --groups "$(unit SupplementaryGroups)" \
        env $(unit Environment) $(unit ExecStart) ;;
"restart haproxy")
    mkdir -p /run/haproxy
    set -- haproxy haproxy -db -f /etc/haproxy/haproxy.cfg ;;
"restart prometheus")
    install -d -o prometheus /var/lib/prometheus
    set -- prometheus setpriv --reuid prometheus --regid prometheus --clear-groups prometheus ;;
*) echo "systemctl $*: not known to scripts/checks/install" >&2; exit 1 ;;
esac
"${@:2}" &>>"$HOME/$1.log" &
echo $! >"$HOME/$1.pid"
END
    chmod +x "$work"/bin/*
}

add_host() {
    local host=$1 folder=$work/$1 link=host${1##*.}
    mkdir -p "$folder"/{home,upper,work}
    unshare --net --mount sh -ec "
        mount -t overlay overlay -o lowerdir=/etc,upperdir=$folder/upper,workdir=$folder/work /etc
        for own in /var/lib /var/backups /run /usr/local; do mount -t tmpfs -o mode=0755 tmpfs \$own; done
        touch $folder/up
        exec sleep infinity" &
    process_of[$host]=$!
    until_true test -e "$folder/up"
    ip link add name "$link" type veth peer name eth0 netns "${process_of[$host]}"
    ip link set "$link" master switch up
    on "$host" "ip link set lo up; ip link set eth0 up; ip address add $host/24 dev eth0"
}

is_ready() { on $workstation "curl --silent --fail --max-time 2 http://$1:4802/readyz"; }

# HAProxy has checked its servers, and all are up.
balances() {
    on $service "python3 -c \"
import socket
admin = socket.socket(socket.AF_UNIX)
admin.connect('/run/haproxy/admin.sock')
admin.sendall(b'show stat\n')
stat = admin.makefile().read()
assert (stat.count(',L7OK,'), stat.count(',DOWN,')) == (6, 0)\""
}

# measures QUERY VALUE
measures() {
    on $service "curl --silent --fail http://127.0.0.1:9090/api/v1/query --data-urlencode 'query=$1'" | grep -F ",\"$2\"]"
}

# Runs each block of the page on the hosts that its first line names.
follow_page() {
    local line hosts='' block host
    while IFS= read -r line; do
        case $hosts$line in
        '```sh workstation') hosts=$workstation block= ;;
        '```sh service') hosts=$service block= ;;
        '```sh nodes') hosts=${nodes[*]} block= ;;
        '```'*) echo "$page: a block names no host: $line" >&2; return 1 ;;
        "$hosts"'```')
            for host in $hosts; do on "$host" "$block"; done
            if [[ $block == *'--now kelp'* ]]; then
                for host in $hosts; do until_true is_ready "$host"; done
                until_true on $workstation "kelp --certs admin --endpoints ${nodes[0]}:4800 status"
            elif [[ $block == *'restart haproxy'* ]]; then
                until_true balances
            fi
            hosts= ;;
        *) block+=$line$'\n' ;;
        esac
    done <"$page"
}

check_refusals() {
    local node=${nodes[0]}
    local client="KELP_LOGIN_FILE=none kelp --endpoints $node:4800" redis="redis-cli -h $node"
    local curl="curl --silent --output /dev/null --write-out '%{http_code}' --cacert ca.crt"
    local app='--user app --password-file app.password'
    echo "-- plaintext"
    answers 'TLS.*exit 5' "$client get app:greeting"
    answers 'only over TLS.*exit 5' "$client $app get app:greeting"
    answers '^ERR' "$redis PING"
    answers '^4[0-9][0-9]' "$curl http://$node:4802/metrics"
    answers '^200' "$curl http://$node:4802/readyz"
    echo "-- no credential"
    answers 'login refused.*exit 5' "$client --ca ca.crt get app:greeting"
    answers '^NOAUTH' "$redis --tls --cacert ca.crt PING"
    answers '^401' "$curl https://$node:4802/metrics"
    answers '^200' "$curl https://$node:4802/readyz"
    echo "-- a certificate without a user"
    on $workstation "kelp certs issue --ca-dir authority --client other --out other" 2>/dev/null
    local other='--cert other/client.crt --key other/client.key'
    answers 'login refused.*exit 5' "$client --certs other get app:greeting"
    answers '^NOAUTH' "$redis --tls --cacert ca.crt $other PING"
    echo "-- missing rights"
    answers 'no permissions.*exit 5' "$client --ca ca.crt $app put other v"
    answers '^403' "$curl --user app:\$(cat app.password) https://$node:4802/metrics"
    answers 'ann .*set user app.*backup .*backup' "kelp audit --endpoints $node:4800"
}

check_backup() {
    echo "-- the backup"
    local value secret
    value=$(openssl rand -hex 32)
    on $workstation "kelp --endpoints ${nodes[0]}:4800 put app:random $value"
    on $service "/etc/cron.hourly/kelp-backup >/dev/null; cat \$(find /var/backups/kelp -type f) >backup.bytes"
    od -An -v -tx1 "$work/$service/home/backup.bytes" | tr -d ' \n' >"$work/backup.hex"
    holds() { grep -q "$(printf %s "$1" | od -An -v -tx1 | tr -d ' \n')" "$work/backup.hex"; }
    holds "${value:0:16}" || { echo "the search does not find a value in the backup" >&2; return 1; }
    for secret in "$work/$workstation"/home/{authority/ca.key,admin/client.key} "$work"/*/upper/kelp/certs/node.key; do
        # The private number as bytes, and the end of the line that holds it in the PEM text.
        value=$(openssl pkey -in "$secret" -noout -text | sed -n '/^priv:/{n;p}' | tr -d ' :')
        ((${#value} == 30))
        if grep -q "${value:2}" "$work/backup.hex" || holds "$(sed -n 2p "$secret" | cut -c 49-64)"; then
            echo "the backup holds $secret" >&2
            return 1
        fi
    done
}

check_metrics() {
    echo "-- the metrics"
    until_true measures 'count(kelp_raft_feature_version)' 3
    on $service "curl --silent --fail http://127.0.0.1:9090/api/v1/rules" | grep KelpCertificateExpires >/dev/null
}

trap show_logs EXIT
mount -t tmpfs -o mode=0755 tmpfs "$work"
install_replacements
ip link add name switch type bridge
ip link set switch up
for host in $workstation $service "${nodes[@]}"; do add_host "$host"; done
cp "$packages"/kelp-*-linux.tar.gz "$work/$workstation/home/"
on $workstation "tar --extract --file kelp-*-linux.tar.gz --directory /usr/local --strip-components 1"

follow_page
check_refusals
check_backup
check_metrics
passed "the production page works"
