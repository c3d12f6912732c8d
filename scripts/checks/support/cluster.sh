# shellcheck shell=bash
# Starts the clusters of the shell checks, as cluster.py does for Python. The caller stops the job `$!`.

# start_cluster PROGRAM DIRECTORY LOG [OPTION...]: starts `kelp dev` on free ports, and waits until it is ready.
start_cluster() {
    : >"$3"
    "$1" dev --base-port 0 --dir "$2" "${@:4}" >"$3" 2>&1 &
    # It gives up by itself if its nodes do not get ready.
    until grep --quiet '^stop the cluster' "$3"; do
        kill -0 $! 2>/dev/null || { cat "$3" >&2 && return 1; }
        sleep 0.1
    done
}

# issue_certificates PROGRAM FOLDER: those of three nodes.
issue_certificates() {
    local node
    "$1" certs init --ca-dir "$2/authority"
    for node in 1 2 3; do
        "$1" certs issue --ca-dir "$2/authority" --node "$node" --host 127.0.0.1 --out "$2/certs$node"
    done
} >/dev/null

# start_node PROGRAM FOLDER NODE PORT OPTION...: starts a node on four ports from PORT. FOLDER has its certificates and its log.
start_node() {
    "$1" start --certs "$2/certs$3" --client "127.0.0.1:$4" --peer "127.0.0.1:$(($4 + 1))" --http "127.0.0.1:$(($4 + 2))" \
        --resp "127.0.0.1:$(($4 + 3))" "${@:5}" 2>>"$2/log$3" &
}
