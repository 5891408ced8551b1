# Example Prometheus config for scraping berth. The bundled alerts and dashboard
# expect the job name berth.
global:
  scrape_interval: 30s

rule_files:
  - /etc/prometheus/berth/alerts.yml # packaging/prometheus/alerts.yml

scrape_configs:
  # List every node, using the metrics.listen address from its berthd.toml.
  - job_name: berth
    scheme: https
    authorization:
      credentials_file: /etc/prometheus/berth/token # same content as metrics.bearer_file on the nodes
    tls_config:
      ca_file: /etc/prometheus/berth/ca.pem # the CA that signed the nodes' metrics.tls_cert
      min_version: TLS13
    static_configs:
      - targets: ["gpu-1.lab:7182", "gpu-2.lab:7182"]

  # On the same node, Prometheus can scrape http_listen without a token or certificate.
  # - job_name: berth
  #   static_configs:
  #     - targets: ["127.0.0.1:7180"]
