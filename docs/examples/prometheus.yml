# Example configuration of a Prometheus that scrapes berth. The alerts and the
# dashboard of the package expect the job name berth.
global:
  scrape_interval: 30s

rule_files:
  - /etc/prometheus/berth/alerts.yml # packaging/prometheus/alerts.yml

scrape_configs:
  # All nodes of the cluster, at the address in metrics.listen of their berthd.toml.
  - job_name: berth
    scheme: https
    authorization:
      credentials_file: /etc/prometheus/berth/token # same content as metrics.bearer_file on the nodes
    tls_config:
      ca_file: /etc/prometheus/berth/ca.pem # authority that has signed metrics.tls_cert of the nodes
      min_version: TLS13
    static_configs:
      - targets: ["gpu-1.lab:7182", "gpu-2.lab:7182"]

  # A Prometheus on the same node needs neither token nor certificate: it uses http_listen.
  # - job_name: berth
  #   static_configs:
  #     - targets: ["127.0.0.1:7180"]
