#!/usr/bin/env bash
# Downloads third-party test data to .testdata. See docs/internals/testing.md#external-test-data.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# download REPOSITORY COMMIT PATH... copies files from GitHub to the current directory.
download() {
	local path
	for path in "${@:3}"; do
		curl --fail --silent --show-error --location --remote-name "https://raw.githubusercontent.com/$1/$2/$path"
	done
}

# bundle_spec VERSION NAME PATH... bundles a release of the exalsius API into one file, keeping only the given paths.
bundle_spec() {
	local source=$work/exalsius-$1
	git -c advice.detachedHead=false clone --quiet --depth 1 --branch "v$1" https://github.com/exalsius/exalsius-api-spec "$source"
	REDOCLY_TELEMETRY=off npx --yes --ignore-scripts @redocly/cli@1.34.20 bundle "$source/openapi/openapi.yaml" --output "$source/bundle.json"
	node --print '
		const [file, ...paths] = process.argv.slice(1), spec = require(file);
		spec.paths = Object.fromEntries(paths.map(path => [path, spec.paths[path] ?? assert.fail("missing path " + path)]));
		JSON.stringify(spec, null, 1)' "$source/bundle.json" "${@:3}" >"exalsius-$1-$2.json"
}

specs() {
	local workspaces=(/workspaces '/workspace/{workspace_id}'{,/start,/stop} /management/workspace-templates)
	bundle_spec 1.23.0 workspaces "${workspaces[@]}"
	bundle_spec 1.46.0 full "${workspaces[@]}" '/workspace/{workspace_id}/logs' /nodes '/node/{node_id}' \
		/clusters '/cluster/{cluster_id}'{,/nodes,/resources} /management/ssh-keys '/management/ssh-key/{ssh_key_id}'
}

gpu-dumps() {
	local dir=tests/e2e/go/assertions/nvidiasmi/testdata/hardware
	download NVIDIA/k8s-test-infra 678cb23bd6f74cf41bb8d42326b2bef535ce31e1 "$dir"/qx-a100.xml
	download NVIDIA/k8s-test-infra 63018b8685d66f61d96a44b449cef8d329cd6080 "$dir"/qx-{b200,h100,t4}.xml
	download NVIDIA/k8s-test-infra ab1153fe299b5c676185a138e5b62b0a25a4e728 "$dir"/qx-gb200.xml
	download NVIDIA/k8s-test-infra d2c1e25e6acd12a64f1c940976d2ae6f0390bbe6 "$dir"/qx-l40s.xml
	download influxdata/telegraf ffe7345fca193ef46cba1690be8fc77c629eaa3b \
		plugins/inputs/nvidia_smi/testdata/rtx-{3060-v12,3080-v12,3090-v12,4000-sff-ada-v13}.xml
	sed -i -E 's/(<process_name>[^ <]+) [^<]*/\1/' ./*.xml # the test expects process names without arguments
}

traces() {
	download alibaba/clusterdata 50a91c7c74abe3b658188dc78ac1dd302970d40c \
		cluster-trace-gpu-v2023/csv/openb_{node_list_gpu_node,pod_list_{default,cpu250,gpushare40,gpuspec33,multigpu20}}.csv
}

if [[ $* != @(specs|gpu-dumps|traces) ]]; then
	echo "usage: $0 specs|gpu-dumps|traces" >&2
	exit 2
fi

# Download to a temporary directory first, so that tests never see an incomplete set.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/$1" .testdata
(cd "$work/$1" && "$1")
cp -r "$work/$1" .testdata/
echo "Downloaded .testdata/$1"
