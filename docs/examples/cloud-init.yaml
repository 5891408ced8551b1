#cloud-config
# Makes a new machine a worker of a cluster at its first boot. Replace three things:
#
#   https://files.example.org/berth   a web server with the files of a release
#   gpu-1:7181                        a server of the cluster
#   JOIN-TOKEN                        the token from: berth admin cluster token create --uses 10 --ttl 2h
#
# The token stays in the user data, on the node and at its provider: give the token only the uses and the time that
# you need. The worker gets runs after "berth admin node accept", or at once if "berth admin cluster set --auto-accept joining" came first.
write_files:
  - path: /etc/berth/berthd.toml
    content: |
      # The node has the name of the host. For all keys, run: berthd config keys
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
    # The servers may be starting too. A repeated join is no error.
    for attempt in $(seq 30); do
      berthd join gpu-1:7181 --token-file /run/berth-token && exit
      sleep 10
    done
    exit 1
