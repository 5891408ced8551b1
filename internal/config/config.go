// Package config has the settings of berthd. The file of a table, such as gpu.go for [gpu], has its keys, their
// validation, and their conversion for the package that uses them.
package config

import (
	"log/slog"

	"berth/runtime/containerd"
	"berth/runtime/network"
)

// Config has all settings of berthd. Each key is also a flag (--node-cpu-milli) and an
// environment variable (BERTH_NODE_CPU_MILLI). Flags override the environment, the environment
// overrides the file, and the file overrides the defaults.
//
// SIGHUP reloads the keys with the tag reload, which berthd passes to the components.
// A key with the tag hidden is for tests, which run several daemons on one host. Help texts and
// the sample file leave such a key out, and a release may remove it.
type Config struct {
	Name           string     `toml:"name" help:"name of this node; default: the host name"`
	DataDir        string     `toml:"data_dir" help:"Raft log, state, keys and logs of containers"`
	RunDir         string     `toml:"run_dir" hidden:"true" help:"files that may be lost at a reboot: CDI specs, network namespaces, pipes"`
	Socket         string     `toml:"socket" help:"control socket"`
	HTTPListen     string     `toml:"http_listen" help:"loopback address for the API with API keys, /livez, /readyz, /version and /metrics; empty: none"`
	TLSListen      string     `toml:"tls_listen" help:"address for other nodes of the cluster; opened by the first join token, by joining a cluster, or by tls.api; empty: never"`
	TLSAdvertise   string     `toml:"tls_advertise" help:"address of this node for other nodes, with or without a port; default: the address of its default route"`
	SSHListen      string     `toml:"ssh_listen" help:"address of the SSH gateway for people without a berth client, such as :7122; servers only; empty: none"`
	SimulateGPUs   string     `toml:"simulate_gpus" help:"simulated GPUs as MODEL:COUNT, such as A100-SXM4-80GB:8; refused while an NVIDIA driver is loaded"`
	SimulateSteady bool       `toml:"simulate_steady" help:"simulated GPUs never idle and never fail; without this key they do from time to time"`
	LogLevel       string     `toml:"log_level" reload:"true" help:"debug, info, warn or error"`
	LogFormat      string     `toml:"log_format" help:"text or json"`
	TLS            TLS        `toml:"tls"`
	ACME           ACME       `toml:"acme"`
	Proxy          Proxy      `toml:"proxy"`
	Auth           Auth       `toml:"auth"`
	Limits         Limits     `toml:"limits"`
	Cluster        Cluster    `toml:"cluster"`
	Node           Sizes      `toml:"node" hidden:"true"`
	Reserve        Sizes      `toml:"reserve"`
	Containerd     Containerd `toml:"containerd"`
	Isolation      Isolation  `toml:"isolation"`
	GPU            GPU        `toml:"gpu"`
	Network        Network    `toml:"network"`
	RDMA           RDMA       `toml:"rdma"`
	Images         Images     `toml:"images"`
	Logs           Logs       `toml:"logs"`
	History        History    `toml:"history"`
	Snapshots      Snapshots  `toml:"snapshots"`
	Metrics        Metrics    `toml:"metrics"`
	Notify         Notify     `toml:"notify"`
	Registries     []Registry `toml:"registry" reload:"true"`
	Shares         []Share    `toml:"share" reload:"true"`
}

// Cluster has settings that must be the same on all servers.
type Cluster struct {
	RaftMultiplier int64 `toml:"raft_multiplier" help:"1 to 20, the same on all servers: multiplies all Raft timeouts, for servers that are far apart or slow"`
}

// Sizes are resources of a host: offered to runs ([node]), or reserved for the host itself
// ([reserve]).
type Sizes struct {
	CPUMilli   int64 `toml:"cpu_milli" help:"thousandths of a core"`
	MemoryMiB  int64 `toml:"memory_mib" help:"memory in MiB"`
	StorageMiB int64 `toml:"storage_mib" help:"disk space in MiB"`
}

// Containerd selects the containerd that runs the containers.
type Containerd struct {
	Address       string `toml:"address" help:"socket of another containerd (version 2 or newer); default: berthd starts its own"`
	AllowInsecure bool   `toml:"allow_insecure_runtime" help:"run containers even on a containerd or runc from which containers can break out"`
	// CgroupParent must be outside berthd's cgroup, so that containers go on when systemd stops berthd.
	CgroupParent string `toml:"cgroup_parent" hidden:"true" help:"parent cgroup of all containers"`
	Namespace    string `toml:"namespace" hidden:"true" help:"containerd namespace of all containers and images; daemons that share a containerd need different ones"`
}

func Default() Config {
	return Config{
		DataDir: "/var/lib/berth", RunDir: "/run/berth", Socket: "/run/berth/berth.sock", HTTPListen: "127.0.0.1:7180", TLSListen: ":7181",
		LogLevel: "info", LogFormat: "text",
		ACME:       ACME{Directory: letsEncrypt, HTTPListen: ":80"},
		Proxy:      Proxy{Pages: true},
		Auth:       Auth{UserClaim: "sub", Scopes: []string{"openid", "profile", "email"}},
		Limits:     Limits{RequestsPerSecond: 200, Connections: 4096},
		Cluster:    Cluster{RaftMultiplier: 1},
		Reserve:    Sizes{MemoryMiB: 1024, StorageMiB: 10240},
		Containerd: Containerd{CgroupParent: containerd.DefaultCgroupParent, Namespace: containerd.DefaultNamespace},
		Isolation:  Isolation{UserNamespace: string(containerd.UserNamespacesAuto), IDRange: containerd.DefaultIDRange.String()},
		GPU:        GPU{Verify: true, HostPercent: 75},
		Network: Network{
			Bridge: "berth0", PortRange: "30000-32767", GangPort: network.DefaultGangPort,
		},
		Images: Images{MaxGiB: 64, WorkspaceGiB: 1024, MemberGiB: 200},
		Logs:   Logs{MaxMiB: 4096}, History: History{KeepDays: 90},
		Snapshots: Snapshots{Every: "24h", Keep: 7},
	}
}

func (c *Config) SlogLevel() (level slog.Level) {
	_ = level.UnmarshalText([]byte(c.LogLevel)) // validate has checked the level
	return level
}
