# Three nodes, Prometheus and Grafana on one machine:
#
#   docker compose --file deploy/compose/compose.yaml up --build
#
# docs/operations/kubernetes.md goes on from there. Every node has its own volume of certificates; the key of the
# authority lies in one that no node sees. The file .env names the project.

version: "3.8"

x-node: &node
  image: kelp
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 15s
  depends_on:
    certificates:
      condition: service_completed_successfully

x-node-environment: &node-environment
  KELP_JOIN: n1:4801,n2:4801,n3:4801
  # A client certificate has only the rights of its user.
  KELP_AUTH: "true"
  # /livez and /readyz for load balancers on this network, which have no certificate.
  KELP_HEALTH: 0.0.0.0:4799

services:
  # Makes the authority and all bundles once; later starts find them.
  certificates:
    image: kelp
    # Only this service builds the image: builds of one tag at the same time can fail.
    build:
      context: ../..
      dockerfile: deploy/container/Containerfile
    user: "0:0"
    entrypoint: ["/bin/sh", "-euc"]
    command:
      - |
        cd /certificates
        if [ -e authority/ca.key ]; then exit 0; fi
        kelp certs init --ca-dir authority
        for node in n1 n2 n3; do
          kelp certs issue --ca-dir authority --node "$${node#n}" --host "$$node" --host localhost --out "$$node"
        done
        kelp certs issue --ca-dir authority --client app --out app
        kelp certs issue --ca-dir authority --client prometheus --out prometheus
        chown -R 65532:65532 n1 n2 n3 app
        chown -R 65534:65534 prometheus
    volumes:
      - authority:/certificates/authority
      - n1-certificates:/certificates/n1
      - n2-certificates:/certificates/n2
      - n3-certificates:/certificates/n3
      - app-certificates:/certificates/app
      - prometheus-certificates:/certificates/prometheus

  n1:
    <<: *node
    environment: { <<: *node-environment, KELP_NAME: n1 }
    ports: ["4800:4800", "6379:6379"]
    volumes: ["n1-certificates:/etc/kelp/certs:ro", "n1-data:/var/lib/kelp"]

  n2:
    <<: *node
    environment: { <<: *node-environment, KELP_NAME: n2 }
    ports: ["4810:4800", "6380:6379"]
    volumes: ["n2-certificates:/etc/kelp/certs:ro", "n2-data:/var/lib/kelp"]

  n3:
    <<: *node
    environment: { <<: *node-environment, KELP_NAME: n3 }
    ports: ["4820:4800", "6381:6379"]
    volumes: ["n3-certificates:/etc/kelp/certs:ro", "n3-data:/var/lib/kelp"]

  # Gives each client certificate its user, at every start. The certificate of a node is an administrator.
  users:
    image: kelp
    pull_policy: never
    depends_on: ["n1", "n2", "n3"]
    environment:
      KELP_ENDPOINTS: n1:4800,n2:4800,n3:4800
    entrypoint: ["/bin/sh", "-euc"]
    command:
      - |
        add() { kelp --certs /etc/kelp/certs --timeout 2m user add --replace "$$@"; }
        add app --role write,metrics --certificate app
        add prometheus --role metrics --certificate prometheus
    volumes: ["n1-certificates:/etc/kelp/certs:ro"]

  # A client, as the user app: `docker compose run --rm kelp status`.
  kelp:
    image: kelp
    pull_policy: never
    profiles: ["tools"]
    environment:
      KELP_ENDPOINTS: n1:4800,n2:4800,n3:4800
      KELP_CA: /etc/kelp/app/ca.crt
      KELP_CERT: /etc/kelp/app/client.crt
      KELP_KEY: /etc/kelp/app/client.key
    volumes: ["app-certificates:/etc/kelp/app:ro"]

  prometheus:
    image: prom/prometheus:v3.16.0
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
    ports: ["127.0.0.1:9090:9090"]
    depends_on:
      users:
        condition: service_completed_successfully
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus/rules:/etc/prometheus/rules:ro
      - prometheus-certificates:/etc/prometheus/certificates:ro
      - prometheus-data:/prometheus

  # http://localhost:3000, without login: dashboards Kelp cluster and Kelp node.
  grafana:
    image: grafana/grafana:13.2.3
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/kelp-cluster.json
      # An update that fails, as without the internet, would take the plugin of the data source with it.
      GF_PLUGINS_PREINSTALL_AUTO_UPDATE: "false"
    ports: ["127.0.0.1:3000:3000"]
    depends_on: ["prometheus"]
    volumes:
      - ./grafana-datasource.yaml:/etc/grafana/provisioning/datasources/prometheus.yaml:ro
      - ../grafana/provisioning/dashboards:/etc/grafana/provisioning/dashboards:ro
      - ../grafana/dashboards:/var/lib/grafana/dashboards:ro

# These names do not follow the project's: they are those from when it was called `compose`, and so keep their data.
volumes:
  authority: { name: "${KELP_VOLUME_PREFIX:-compose}_authority" }
  app-certificates: { name: "${KELP_VOLUME_PREFIX:-compose}_app-certificates" }
  n1-certificates: { name: "${KELP_VOLUME_PREFIX:-compose}_n1-certificates" }
  n2-certificates: { name: "${KELP_VOLUME_PREFIX:-compose}_n2-certificates" }
  n3-certificates: { name: "${KELP_VOLUME_PREFIX:-compose}_n3-certificates" }
  prometheus-certificates: { name: "${KELP_VOLUME_PREFIX:-compose}_prometheus-certificates" }
  n1-data: { name: "${KELP_VOLUME_PREFIX:-compose}_n1-data" }
  n2-data: { name: "${KELP_VOLUME_PREFIX:-compose}_n2-data" }
  n3-data: { name: "${KELP_VOLUME_PREFIX:-compose}_n3-data" }
  prometheus-data: { name: "${KELP_VOLUME_PREFIX:-compose}_prometheus-data" }
