# Prometheus for the three nodes of compose.yaml. HTTP beyond loopback is TLS. The user of its certificate has the role metrics.

global:
  scrape_interval: 5s
  evaluation_interval: 5s
  external_labels:
    # Where your people read the pages of this repository: the links in alerts begin with it.
    kelp_docs: https://pages.example/kelp

rule_files:
  - rules/*.yml

scrape_configs:
  - job_name: kelp
    scheme: https
    tls_config:
      ca_file: certificates/ca.crt
      cert_file: certificates/client.crt
      key_file: certificates/client.key
    static_configs:
      - targets: ["n1:4802"]
        labels: { instance: n1 }
      - targets: ["n2:4802"]
        labels: { instance: n2 }
      - targets: ["n3:4802"]
        labels: { instance: n3 }
