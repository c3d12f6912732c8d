# shellcheck shell=bash disable=SC2154 # scripts/checks/install sets the variables.
# Builds deploy/container/Containerfile with the release binary and starts deploy/compose/compose.yaml. Checks that the three
# containers serve requests, also with one down, and that Prometheus scrapes them. A node and the client then change to
# the packaged image. Needs the packages docker.io, docker-compose, prometheus, redis-tools and busybox-static.
#
# No image is pulled: the base and Prometheus images are built from local binaries and their libraries. Grafana is left
# out. A private Docker daemon runs in its own namespaces and exits with this script.
need dockerd docker-compose prometheus redis-cli busybox

export DOCKER_HOST=unix://$work/docker.sock DOCKER_BUILDKIT=1 COMPOSE_PROJECT_NAME=kelp-check
# The client of the same package as the engine: it needs no plugin to build.
docker=/usr/bin/docker
compose() { docker-compose --file deploy/compose/compose.yaml "$@"; }
kelp() { compose run --rm -T kelp --timeout 10s "$@" 2>"$work/kelp.log"; }

finish() {
    local status=$?
    if ((status != 0)); then
        tail -n 30 "$work/kelp.log" || true
        compose logs --tail 20 || true
    fi
    compose down --volumes --timeout 5 >/dev/null 2>&1 || true
    kill "$engine" 2>/dev/null && wait "$engine" || true
    umount --recursive --lazy "$work"/* 2>/dev/null || true
}

# image TAG PROGRAM [ENTRYPOINT]: builds an image with a binary, its libraries and a shell.
image() {
    local root=$work/base file
    mkdir -p "$root/bin" "$root/tmp"
    for file in "$2" $(ldd "$2" 2>/dev/null | grep -o '/[^ ]*' || true); do
        mkdir -p "$root$(dirname "$file")"
        cp --dereference "$file" "$root$file"
    done
    cp "$(command -v busybox)" "$root/bin/busybox"
    for file in sh chown wget; do ln -sf busybox "$root/bin/$file"; done
    tar --create --directory "$root" . | "$docker" import ${3:+--change "ENTRYPOINT [\"$3\"]"} - "$1" >/dev/null
    rm -r "$root"
}

healthy() { [[ $("$docker" inspect --format '{{.State.Health.Status}}' "kelp-check_$1_1") == healthy ]]; }
scraped() { # COUNT: Prometheus sees this many nodes up
    compose exec -T prometheus wget -qO - 'http://127.0.0.1:9090/api/v1/query?query=sum(up)' | grep -q "\"$1\""
}

# The project's name, its published ports and builds, and that it still finds the volumes of the project `compose`.
check_file() (
    unset COMPOSE_PROJECT_NAME
    compose config >"$work/config"
    [[ $(grep -c '^    build:' "$work/config") == 1 ]]
    [[ $(grep -cE '127\.0\.0\.1:(3000:3000|9090:9090)' "$work/config") == 2 ]]
    "$docker" volume create compose_authority >/dev/null
    touch "$work/data/volumes/compose_authority/_data/ca.key"
    compose up --no-build --exit-code-from certificates certificates >/dev/null 2>&1
    [[ $("$docker" ps --all --format '{{.Names}}') == kelp_certificates_1 ]]
    # The service has found a CA, and so has made none.
    [[ $(ls "$work/data/volumes/compose_authority/_data") == ca.key && -d $work/data/volumes/compose_n1-data ]]
    compose down --volumes >/dev/null 2>&1
)

ip link set lo up
dockerd --data-root "$work/data" --exec-root "$work/exec" --host "$DOCKER_HOST" --pidfile "$work/docker.pid" \
    >"$work/dockerd.log" 2>&1 &
engine=$!
trap finish EXIT
within 30 "$docker" version

image kelp-check-base target/release/kelp
image "$(grep -o 'prom/prometheus:.*' deploy/compose/compose.yaml)" "$(command -v prometheus)" "$(command -v prometheus)"
"$docker" build --quiet --tag kelp --file deploy/container/Containerfile \
    --build-arg BUILD=prebuilt --build-arg BASE=kelp-check-base . >/dev/null
echo "image of $("$docker" image inspect --format '{{.Size}}' kelp) bytes"
check_file

compose up --detach --no-build n1 n2 n3 prometheus >/dev/null 2>&1
for node in n1 n2 n3; do until_true healthy "$node"; done
echo "three containers are healthy after $SECONDS s"
kelp --endpoints n1:4800 put grown "in containers"
[[ $(kelp --endpoints n2:4800 get grown) == "in containers" ]]
app=$work/data/volumes/kelp-check_app-certificates/_data
redis=(redis-cli --tls --cacert "$app/ca.crt" --cert "$app/client.crt" --key "$app/client.key" -h localhost -p 6381)
[[ $("${redis[@]}" get grown) == "in containers" ]]
within 30 scraped 3
scraper=$work/data/volumes/kelp-check_prometheus-certificates/_data
[[ $(redis-cli --tls --cacert "$scraper/ca.crt" --cert "$scraper/client.crt" --key "$scraper/client.key" -h localhost -p 6381 get grown) == NOPERM* ]]
[[ $(compose exec -T n1 kelp --certs /etc/kelp/certs user whoami -o raw) == admin ]]
leader=$(kelp status -o json | grep -o '"leader":[0-9]' | tail -c 2)
follower=n$((leader % 3 + 1)) leader=n$leader
"$docker" kill "kelp-check_${leader}_1" >/dev/null
kelp put grown "still"
[[ $(kelp --endpoints "$follower:4800" get grown) == "still" ]]
compose start "$leader" >/dev/null 2>&1
until_true healthy "$leader"
[[ $(kelp --endpoints "$leader:4800" get grown) == "still" ]]
kelp status
echo "two containers served while the leader was dead, and it is back after $SECONDS s"

tag=$("$docker" load --quiet --input "$packages"/kelp-*-image.tar.gz | sed -n 's/^Loaded image: //p')
settings() {
    local field
    for field in User Env ExposedPorts Volumes StopSignal Healthcheck Entrypoint Cmd; do
        "$docker" image inspect --format "$field {{json .Config.$field}}" "$1"
    done
}
diff <(settings kelp) <(settings "$tag")
# With a new volume, which must get the owner that the image sets.
bundle=kelp-check_n1-certificates:/etc/kelp/certs:ro
"$docker" run --detach --name kelp-check_alone_1 --network none --volume "$bundle" "$tag" \
    start --join 127.0.0.1:4801 >/dev/null
"$docker" tag "$tag" kelp
compose up --detach --no-build --no-deps "$leader" >/dev/null 2>&1
[[ $("$docker" inspect --format '{{.Image}}' "kelp-check_${leader}_1") == $("$docker" inspect --format '{{.Id}}' "$tag") ]]
for node in alone "$leader"; do until_true healthy "$node"; done
[[ $(kelp --endpoints "$leader:4800" get grown) == "still" ]]
"$docker" rm --force kelp-check_alone_1 >/dev/null
echo "the packaged image $tag serves, alone and in the cluster, after $SECONDS s"
