#cloud-config
# Joins a new machine to a cluster as a worker on first boot. Replace these values:
#
#   https://files.example.org/berth   a web server with the release files
#   gpu-1:7181                        any server in the cluster
#   JOIN-TOKEN                        the token from: berth admin cluster token create --uses 10 --ttl 2h
#
# The token stays in the user data, both on the node and at your provider, so keep --uses and --ttl low.
#
# The worker gets no runs until you run "berth admin node accept". To skip that step, first run:
#   berth admin cluster set --auto-accept joining
write_files:
  - path: /etc/berth/berthd.toml
    content: |
      # The node name defaults to the host name. To list all keys: berthd config keys
      log_format = "json"
  - path: /run/berth-token
    permissions: "0600"
    content: JOIN-TOKEN
runcmd:
  - |
    set -e
    trap 'rm -f /run/berth-token' EXIT
    release=https://files.example.org/berth
    curl --fail --silent --show-error --location --retry 10 --retry-connrefused --output /run/berth-install.sh "$release/install.sh"
    sh /run/berth-install.sh "$release"
    # The servers may still be starting. Joining is idempotent.
    for attempt in $(seq 30); do
      berthd join gpu-1:7181 --token-file /run/berth-token && exit
      sleep 10
    done
    exit 1
