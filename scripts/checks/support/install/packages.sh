# shellcheck shell=bash disable=SC2154 # scripts/checks/install sets the variables.
# Tests the files of `cargo xtask package` in a new Debian system that has neither Rust nor the repository, with the
# commands of docs/operations/install.md and docs/reference/deployment.md. Needs a Debian mirror, and the packages
# mmdebstrap, systemd-container, binutils, openssh-client, prometheus, curl, openssl and python3.
#
# The system boots under systemd-nspawn and has only a loopback network.
need mmdebstrap systemd-nspawn objcopy promtool curl openssl python3

readonly root=$work/system
readonly home=$root/srv
container= init= listener=

# run COMMAND...: in the system, in the folder with the packages.
run() {
    nsenter --target "$init" --mount --uts --ipc --net --pid --root --wd -- env -i --chdir /srv LANG=C.UTF-8 \
        PATH=/usr/local/bin:/usr/bin:/usr/sbin KELP_TIMEOUT=60s "$@" </dev/null
}
# beside COMMAND...: a program of this machine, in the network of the system.
beside() { nsenter --target "$init" --net "$@"; }
state() { run systemctl show kelp --property="$1" --value; }
is() { [[ $(state "$1") == "$2" ]]; }
ready() { beside curl --silent --fail http://127.0.0.1:4802/readyz >/dev/null; }
started_again() { (($(state NRestarts) > $1)); }
has_data() { [[ $(run kelp get greeting) == hello ]]; }

# block PAGE TAG: the commands of the page's block with this tag.
block() { sed -n "/^\`\`\`sh $2\$/,/^\`\`\`\$/{/^\`\`\`/!p}" "docs/$1.md" | grep .; }
# follow PAGE TAG: runs them in the system.
follow() {
    local commands
    commands=$(block "$1" "$2")
    run bash -euo pipefail -c "$commands" &>"$work/last.log"
}

find_init() { init=$(pgrep --parent "$container" --exact systemd); }
has_booted() { [[ $(run systemctl is-system-running) =~ running|degraded ]]; }
boot() {
    systemd-nspawn --quiet --boot --directory="$root" --private-network --register=no --keep-unit \
        --machine="kelp-check-$$" </dev/null >"$work/console.log" 2>&1 &
    container=$!
    until_true find_init
    until_true has_booted
}
shut_down() {
    kill -TERM "$container" 2>/dev/null && wait "$container" || true
    container= init=
}

finish() {
    if (($? != 0)); then
        tail -n 30 "$work/last.log" || true
        [[ -z $init ]] || run journalctl --unit kelp --no-pager --output cat --lines 30 || true
    fi
    [[ -z $listener ]] || kill "$listener" || true
    [[ -z $container ]] || shut_down
}
trap finish EXIT

check_files() {
    local verify symbols
    (umask 077 && TZ=Asia/Tokyo cargo xtask package --binary "$binary" --out "$work/again" >/dev/null)
    diff "$packages/SHA256SUMS" "$work/again/SHA256SUMS"
    passed "a second run gives the same files"

    verify=$(block operations/install verify)
    verifies() (cd "$work/again" && bash -euo pipefail -c "$verify")
    cp "$packages/SHA256SUMS.sig" "$work/again/"
    cp "$key.pub" "$work/again/kelp.pub"
    verifies &>"$work/last.log"
    (($(grep -c ': OK$' "$work/last.log") == 5))
    echo >>"$work/again/sbom.cdx.json"
    fails verifies
    (cd "$work/again" && sha256sum kelp[-_]* sbom.cdx.json >SHA256SUMS)
    fails verifies
    passed "checksums and signature verify, and not after a change"

    tar --extract --file "$packages"/kelp-*-linux.tar.gz --directory "$work" --strip-components 1
    symbols=$(echo "$packages"/*.debug)
    fails grep ' T main$' <(nm "$work/bin/kelp" 2>&1)
    nm "$symbols" | grep ' T main$' >/dev/null
    build_id() { readelf --notes "$1" 2>/dev/null | grep 'Build ID'; }
    [[ $(build_id "$symbols") == "$(build_id "$work/bin/kelp")" ]]
    readelf --string-dump .gnu_debuglink "$work/bin/kelp" | grep -F "${symbols##*/}" >/dev/null
    python3 - "$packages/sbom.cdx.json" "$work/share/doc/kelp/THIRD-PARTY-LICENSES" <<'END'
import json, sys
bom, licenses = json.load(open(sys.argv[1])), open(sys.argv[2]).read()
texts = licenses[licenses.index("====="):]
names = {part["name"] for part in bom["components"]}
assert {"openraft", "rustls", "aws-lc-sys", "kelp-storage"} <= names and not {"proptest", "xtask"} & names
references = {part["bom-ref"] for part in bom["components"] + [bom["metadata"]["component"]]}
assert references == {edge["ref"] for edge in bom["dependencies"]}
assert all(f"\n{part['bom-ref']}: " in texts for part in bom["components"] if "purl" in part)
END
    passed "the symbols fit, and each crate of the bill of materials has its licence"
}

create_system() {
    mmdebstrap --variant=apt --dpkgopt=force-unsafe-io --include=systemd,libnss-systemd,man-db,bash-completion,zsh,fish \
        "$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" "$root" </dev/null &>"$work/last.log"
    printf '127.0.0.1 localhost\n' >"$root/etc/hosts"
    cp "$packages"/kelp{_*.deb,-*-linux.tar.gz} scripts/checks/support/install/program "$home/"
    boot
    fails run kelp --version
    passed "a new Debian system runs"
}

# check_installed PREFIX
check_installed() {
    local command shared=$root$1/share fish=(fish)
    [[ $(run sh -c 'command -v kelp') == "$1/bin/kelp" ]]
    run setpriv --reuid nobody --regid nogroup --clear-groups ./program

    [[ $(run bash -c '. /usr/share/bash-completion/bash_completion; _completion_loader kelp
        COMP_WORDS=(kelp sca) COMP_CWORD=1; _kelp kelp sca kelp; echo "${COMPREPLY[*]}"') == scan ]]
    [[ $(run zsh -fc 'autoload compinit; compinit -D; autoload +X $_comps[kelp]; which _kelp') == *'scan:List keys'* ]]
    [[ $1 == /usr ]] || fish=(env "XDG_DATA_DIRS=$1/share" fish)
    [[ $(run "${fish[@]}" -c 'complete --do-complete "kelp sca"') == scan$'\t'* ]]

    run kelp --help | sed -n '/^Keys:/,/^Options:/s/^  \([a-z][a-z-]*\) .*/kelp-\1/p' | grep kelp- >"$work/pages"
    run man --where $(<"$work/pages") >/dev/null
    for command in kelp 'kelp put' 'kelp certs issue'; do
        run man --warnings "${command// /-}" >"$work/page" 2>"$work/last.log"
        grep -q "^ *${command// / *} *\[" "$work/page"
        [[ ! -s $work/last.log ]]
    done

    # scripts/checks/deploy runs the queries of these dashboards on a live cluster.
    diff --recursive deploy/grafana/dashboards "$shared/kelp/grafana/dashboards"
    diff --recursive deploy/grafana/provisioning "$shared/kelp/grafana/provisioning"
    promtool check config "$shared/kelp/prometheus/prometheus.yml" | grep 'SUCCESS: [1-9][0-9]* rules found' >/dev/null
    diff --recursive deploy/prometheus/rules "$shared/kelp/prometheus/rules"
    [[ -s $shared/doc/kelp/docs/operations/monitoring.md ]]
    passed "completions, man pages, rules and dashboards are found in $1"
}

check_archive() {
    run find /usr/local ! -type d | sort >"$work/before"
    follow operations/install archive
    check_installed /usr/local
    follow reference/deployment certificates
    follow reference/deployment service
    until_true ready
    run kelp put greeting hello
    follow operations/install remove-archive
    run find /usr/local ! -type d | sort | diff "$work/before" -
    is ActiveState inactive
    passed "the archive's service runs, and its removal leaves no file"
}

check_debian_package() {
    local process
    dpkg-deb --raw-extract "$packages"/*.deb "$work/older"
    sed -i 's/^Version: .*/&~older/' "$work/older/DEBIAN/control"
    dpkg-deb -Znone --build "$work/older" "$home/older.deb" >/dev/null
    # The package must make the group itself. The certificates keep their place for the next step.
    run mv /etc/kelp /srv/etc
    run groupdel kelp-certs
    run dpkg --install older.deb &>"$work/last.log"
    is ActiveState inactive
    is UnitFileState disabled
    [[ $(run stat --format '%a %G' /etc/kelp/certs) == '750 kelp-certs' ]]
    run mv etc/kelp.toml /etc/kelp/
    install_bundle n1
    run systemctl enable --quiet --now kelp
    until_true ready
    has_data
    passed "the Debian package starts nothing by itself, and its service opens the data"

    process=$(state MainPID)
    follow operations/install debian
    grep -q 'systemctl restart kelp' "$work/last.log"
    is MainPID "$process"
    [[ $(run readlink "/proc/$process/exe") == '/usr/bin/kelp (deleted)' ]]
    run systemctl restart kelp
    until_true ready
    [[ $(run readlink "/proc/$(state MainPID)/exe") == /usr/bin/kelp ]]
    has_data
    [[ -z $(run dpkg --verify kelp) ]]
    passed "an upgrade leaves the restart to the operator"
    check_installed /usr
    run setpriv --reuid nobody --regid nogroup --clear-groups env --unset KELP_TIMEOUT kelp verify &>"$work/last.log"
    [[ -x $root/usr/share/kelp/verify/ssh-faults.sh ]]
    passed "kelp verify as a plain user: $(tail -n 1 "$work/last.log")"

    follow operations/install remove-debian
    is ActiveState inactive
    fails run kelp --version
    run dpkg --purge kelp &>"$work/last.log"
    [[ ! -L $root/etc/systemd/system/multi-user.target.wants/kelp.service ]]
    follow operations/install debian
    run systemctl enable --quiet kelp
    shut_down
    boot
    until_true ready
    has_data
    passed "removal and purge keep the data, and the service starts with the system"
}

install_bundle() { run install -m 0640 -g kelp-certs "$1"/{ca.crt,node.crt,node.key} /etc/kelp/certs/; }

check_restarts() {
    run systemctl kill --signal KILL kelp
    until_true started_again 0
    until_true ready
    passed "it is started again after a crash"

    run systemctl stop kelp
    is Result success
    is ExecMainStatus 0
    nsenter --target "$init" --net python3 -c \
        'import socket, time; taken = socket.create_server(("127.0.0.1", 4800)); time.sleep(3600)' &
    listener=$!
    until_true run bash -c '</dev/tcp/127.0.0.1/4800'
    run systemctl start kelp
    # More restarts than systemd allows by default.
    until_true started_again 6
    kill "$listener"
    listener=
    until_true ready
    passed "it is started until its port is free"

    run systemctl stop kelp
    run mount -t tmpfs -o size=8k tmpfs /var/lib/kelp
    run systemctl start kelp
    until_true is ExecMainStatus 6
    run umount /var/lib/kelp
    until_true ready
    passed "it is started until its disk has space"
}

# upgrade_dynamic_user VALUE: writes under a dynamic user, as releases before 0.3.0 did, and then changes to this unit.
upgrade_dynamic_user() {
    local override=$root/etc/systemd/system/kelp.service
    run userdel kelp
    sed 's/^User=kelp$/DynamicUser=yes/; /^Requires=kelp-setup/d' deploy/systemd/kelp.service >"$override"
    run systemctl daemon-reload
    run systemctl start kelp
    until_true ready
    [[ -L $root/var/lib/kelp ]]
    run kelp put written "$1"
    rm "$override"
    run systemctl daemon-reload
    run systemctl restart kelp
    until_true ready
    is NRestarts 0
    [[ ! -L $root/var/lib/kelp && $(run kelp get written) == "$1" ]]
    run systemctl stop kelp
}

check_data_directory() {
    run systemctl stop kelp
    upgrade_dynamic_user "on the system's disk"
    passed "the data of a dynamic user moves to /var/lib/kelp"

    run mv /var/lib/kelp /srv/data
    run mkdir /var/lib/private/kelp
    run mount -t tmpfs tmpfs /var/lib/private/kelp
    upgrade_dynamic_user "on its own disk"
    run umount /var/lib/kelp
    run systemctl start kelp
    until_true ready
    [[ $(run kelp get written) == "on its own disk" ]]
    passed "a dynamic user's data disk stays in use"

    follow reference/deployment delete
    [[ -z $(run ls -A /var/lib/private/kelp) ]]
    run umount /var/lib/kelp /var/lib/private/kelp
    run mount --bind /srv/data /var/lib/kelp
    run systemctl start kelp
    until_true ready
    has_data
    passed "the manual deletes the data, and a disk can be mounted at /var/lib/kelp"
}

serial() { beside openssl s_client -connect 127.0.0.1:4800 </dev/null 2>/dev/null | openssl x509 -noout -serial; }
is_renewed() { [[ $(serial) == "$(openssl x509 -noout -serial -in "$home/renewed/node.crt")" ]]; }

check_reload() {
    local process
    process=$(state MainPID)
    run kelp certs issue --ca-dir authority --node 1 --out renewed &>"$work/last.log"
    install_bundle renewed
    run systemctl reload kelp
    until_true is_renewed
    is MainPID "$process"
    passed "it reloads its certificate"
}

# stays_down STATUS: the node exits with STATUS and is not restarted.
stays_down() {
    run systemctl restart kelp || true
    until_true is ActiveState failed
    is ExecMainStatus "$1"
    is SubState failed
    is NRestarts 0
}

check_permanent_failures() {
    run kelp certs init --ca-dir other &>"$work/last.log"
    run kelp certs issue --ca-dir other --node 1 --out other-1 &>"$work/last.log"
    install_bundle other-1
    stays_down 5
    install_bundle renewed
    echo 'unknown = 1' >>"$root/etc/kelp/kelp.toml"
    stays_down 2
    passed "it stays down when a new start cannot help"
}

check_files
create_system
check_archive
check_debian_package
check_restarts
check_data_directory
check_reload
check_permanent_failures
