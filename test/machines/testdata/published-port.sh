#!/usr/bin/env bash
# Usage: unshare --net bash published-port.sh BERTHD
#
# Runs the demo lab in a second network namespace, forwards ports to it as "docker run -p" does, and visits it.
set -euo pipefail
readonly berthd=$1
cookies=$(mktemp)

fail() {
	echo "FAILED: $*"
	exit 1
}

# expect STATUS CURL-ARGUMENT...
expect() {
	local status
	status=$(curl -q -s --noproxy '*' -o /dev/null -w '%{http_code}' -b "$cookies" -c "$cookies" "${@:2}") || true
	[[ $status == "$1" ]] || fail "curl ${*:2}: status $status, want $1"
}

# start_lab ADDRESS sets link, BERTH_ADDR and BERTH_TOKEN to what the lab prints.
start_lab() {
	local line=""
	exec {output}< <(exec nsenter -t $container --net "$berthd" run --demo --http-listen "$1")
	lab=$!
	until [[ $line == "export BERTH_ADDR="* ]]; do
		read -r -u $output line || fail "the lab didn't start"
		[[ $line != http://* ]] || link=$line
	done
	eval "$line"
}

exec {ready}< <(exec unshare --net sh -c 'echo; exec sleep infinity')
container=$! lab=""
trap 'kill $container $lab; rm "$cookies"' EXIT
read -r -u $ready

ip link set lo up
ip link add docker0 type veth peer name eth0 netns $container
ip address add 172.17.0.1/16 dev docker0
ip link set docker0 up
nsenter -t $container --net sh -ec 'ip link set lo up; ip address add 172.17.0.2/16 dev eth0; ip link set eth0 up'
echo 1 >/proc/sys/net/ipv4/conf/docker0/route_localnet
nft -f - <<EOF
table ip docker {
	chain out { type nat hook output priority -100; ip daddr 127.0.0.1 tcp dport { 7190, 8000 } dnat to 172.17.0.2:7190; }
	chain post { type nat hook postrouting priority 100; ip saddr 127.0.0.0/8 oifname docker0 masquerade; }
}
EOF

# On a loopback address, which is the default, the lab can't be reached.
start_lab 127.0.0.1:7190
expect 000 "$link"
kill $lab
wait $lab

start_lab 0.0.0.0:7190
[[ $link == http://localhost:7190/demo/* ]] || fail "the lab printed the link $link"
expect 200 -H "Authorization: Bearer $BERTH_TOKEN" "$BERTH_ADDR/berth/v1/instances"

# A browser can sign in and use its session, even if the published port has another number.
for port in 7190 8000; do
	origin=http://localhost:$port
	: >"$cookies"
	expect 401 -H "Origin: $origin" "$origin/berth/v1/instances"
	expect 404 "$origin/demo/guessed"
	expect 200 --location "${link/7190/$port}"
	expect 200 -H "Origin: $origin" "$origin/berth/v1/instances"
	expect 403 -H "Origin: http://evil.example" "$origin/berth/v1/instances"
done

# The session is useless under another name, such as that of a site which resolves to the lab.
session=$(awk 'NF == 7 {print $6 "=" $7}' "$cookies")
expect 403 -b "$session" -H "Origin: http://172.17.0.2:7190" http://172.17.0.2:7190/berth/v1/instances
