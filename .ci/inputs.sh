# shellcheck shell=bash
# The inputs of the stages of .ci/run and of the parts of .ci/release, as pathspecs of git.
#
# A stage runs on each commit unless it has a row. Its row names what it is about; the rotation in .ci/run covers what it
# uses indirectly. A part keeps its pass while its inputs stay the same, so its row names all code that it runs.

readonly server=node/server/src checks=scripts/checks
readonly redis="raft/redis raft/lua client/wire/src/resp* $server/ports/redis_port* $server/ports/connections* $server/ports/failure* $server/ports/admission.rs"
readonly metrics="$server/observe* deploy/prometheus deploy/grafana scripts/deploy-check $checks/deploy"
readonly starters="$checks/support/cluster.py $checks/support/start-cluster $checks/support/install-clients $checks/support/programs.py"
readonly program="storage raft client node deploy/prometheus/rules deploy/grafana/dashboards"
readonly simulator="$program cluster-tests $checks/support"

# A change of these concerns every stage and every part.
readonly common_inputs="Cargo.toml Cargo.lock rust-toolchain.toml .cargo .ci/run .ci/release .ci/stages.sh"

declare -rA stage_inputs=(
    ['dashboards']="deploy/prometheus deploy/grafana deploy/systemd scripts/deploy-check $checks/deploy docs/operations/monitoring.md"
    ['live-dashboards']="$metrics"
    ['dev-monitoring']="node/cli/src/dev* deploy/prometheus/rules $checks/dev-monitoring $starters"
    ['console']="node/console $server/ports/http* $server/observe/history* node/admin/src/cluster_view* node/cli/src/dev* $checks/console $checks/browser $starters"
    ['redis-clients']="$redis $server/access* $checks/redis-clients $checks/clients $starters"
    ['redis-cases']="$redis $checks/redis-cts $checks/support/resp.py $starters"
    ['redis-applications']="$redis $checks/redis-apps $checks/clients/bullmq* $starters"
    ['kelp-commands']="raft/redis/src/own* raft/state/src/changes* $server/ports/redis_port* docs/redis/kelp-commands.md $checks/kelp-commands $checks/support/client_packages.py client/python client/js .ci/linters/package.json $starters"
    ['sentinel-clients']="$server/ports/redis_port/node/sentinel* $server/ports/redis_port/session/sentinel_mode.rs $server/ports/redis_port/outage.rs $server/ports/redis_port/node/cluster* $server/replica/leadership.rs raft/src/network* $checks/client-failover $checks/clients/tests/failover* $starters"
    ['backups']="node/backup node/transfer node/cli/src/transfer* node/cli/src/host/restore* raft/redis/src/rdb* raft/state/src/lineage* raft/src/replica* storage/src/database/backup* $server/replica/backups* $server/ports/services/backup* $checks/backups $checks/support/rdb_boundaries.py $checks/support/resp.py $starters"
    ['day-two']="node/cli/src/cluster* node/cli/src/host/restore* node/cli/src/transfer* node/admin $server/config* $server/replica/backups* $server/ports/services/shards* docs/operations/production.md $checks/day-two $checks/support/resp.py $starters"
    ['helm-templates']="deploy/helm deploy/prometheus/rules deploy/grafana/dashboards $checks/helm"
    ['engine-instructions']="storage cluster-tests/tools $checks/engine-instructions"
    ['chaos']="storage raft/src raft/state $server/replica* $server/node* node/verify node/workloads/src/bulk* node/cli/src/verify* scripts/chaos"
    # All code that these separate crates are built from, so that no change of the result goes unseen.
    ['tool-lints']="scripts/deploy-check $checks/history-oracle $checks/clients/redis-rs cluster-tests/kit node/history storage raft client clippy.toml"
)

# `seeds` stands for seeds-1 to seeds-10.
declare -rA part_inputs=(
    ['tests']="$simulator scripts/chaos scripts/bench scripts/fuzz scripts/xtask docs deploy README.md"
    ['crashes']="storage $checks/crashes"
    ['orders']="storage $checks/orders"
    ['storage-package']="storage docs/storage scripts/xtask"
    ['tool-crates']="$program cluster-tests/kit scripts/deploy-check $checks/history-oracle $checks/clients/redis-rs deploy docs/operations/monitoring.md clippy.toml"
    ['scenarios']="$simulator $checks/simulator"
    ['seeds']="$simulator $checks/simulator"
    ['planted-bugs']="$simulator $checks/planted-bugs"
    ['fuzz']="$program scripts/fuzz $checks/fuzz"
    ['upgrade']="$program $checks/upgrade $checks/support docs/operations/upgrades.md"
    ['backup-seeds']="$simulator $checks/backup-seeds $checks/simulator"
    ['shard-seeds']="$simulator $checks/shard-seeds $checks/simulator"
    ['shards']="$program $checks/shards $checks/shard-operator docs/reference/shards.md $checks/clients $checks/support"
    ['port-instructions']="$program $checks/costs $checks/support"
    ['pgo']="$program $checks/pgo $checks/costs $checks/verify $checks/support scripts/bench/bullmq_rate.js"
    ['differential']="$program $checks/differential $checks/redis-commands $checks/acl-rules $checks/support"
    ['full-nodes']="$program $checks/full-* $checks/support"
    ['full-volumes']="storage cluster-tests/tools $checks/full-volumes $checks/support"
    ['members']="$program scripts/chaos"
    ['alerts']="$simulator $metrics"
    ['helm']="$program deploy $checks/helm $checks/support"
    ['arm64']="$program $checks/arm64 $checks/support"
    ['other-systems']="$simulator scripts/bench scripts/fuzz scripts/xtask $checks/other-systems"
    ['portable']="$simulator scripts/chaos scripts/bench scripts/fuzz scripts/xtask docs deploy README.md $checks/portable"
    ['clocks']="$program $checks/clocks $checks/support"
    ['large-backup']="$program $checks/backups $checks/support"
    ['install']="$program deploy docs *.md LICENSE* .dockerignore scripts/xtask $checks/install $checks/support/install"
    ['failover']="$program cluster-tests/kit scripts/bench"
    ['comparisons']="$program cluster-tests/kit scripts/bench* $checks/costs $checks/support"
    ['advisories']="deny.toml"
)

# pathspecs INPUTS: fills the array `specs`, without the expansion of patterns by the shell.
pathspecs() {
    read -ra specs <<<"$common_inputs $1"
}

# has_changed INPUTS COMMIT: whether the work tree differs from the commit in these inputs.
has_changed() {
    pathspecs "$1"
    ! git diff --quiet "$2" -- "${specs[@]}" || [[ -n $(git ls-files --others --exclude-standard -- "${specs[@]}") ]]
}

# fingerprint INPUTS: a hash of their committed contents, and of the compiler's version.
fingerprint() {
    pathspecs "$1"
    { rustc --version; git ls-files --stage -- "${specs[@]}"; } | git hash-object --stdin
}

# A pathspec that matches nothing, as after a move, would silently switch its check off.
check_inputs() {
    local spec status=0
    pathspecs "${stage_inputs[*]} ${part_inputs[*]}"
    for spec in "${specs[@]}"; do
        if [[ -z $(git ls-files -- "$spec") ]]; then
            echo ".ci/inputs.sh: $spec matches no file" >&2
            status=1
        fi
    done
    return "$status"
}
