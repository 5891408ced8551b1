package main

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"berth/gpu/simulated"
	"berth/model"
	"berth/runtime/containerd"
	"berth/runtime/containerd/registry"
	"berth/runtime/network"
)

// Config has all settings of berthd. Each key is also a flag (--node-cpu-milli) and an
// environment variable (BERTH_NODE_CPU_MILLI). Flags override the environment, the environment
// overrides the file, and the file overrides the defaults.
//
// SIGHUP reloads the keys with the tag reload, which applyConfig passes to the components.
// A key with the tag hidden is for tests, which run several daemons on one host. Help texts and
// the sample file leave such a key out, and a release may remove it.
type Config struct {
	Name           string           `toml:"name" help:"name of this node; default: the host name"`
	DataDir        string           `toml:"data_dir" help:"Raft log, state, keys and logs of containers"`
	RunDir         string           `toml:"run_dir" hidden:"true" help:"files that may be lost at a reboot: CDI specs, network namespaces, pipes"`
	Socket         string           `toml:"socket" help:"control socket"`
	HTTPListen     string           `toml:"http_listen" help:"loopback address for the API with API keys, /livez, /readyz, /version and /metrics; empty: none"`
	TLSListen      string           `toml:"tls_listen" help:"address for other hosts of the cluster; opened by the first join token, by joining a cluster, or by tls.api; empty: never"`
	TLSAdvertise   string           `toml:"tls_advertise" help:"address of this host for other hosts, with or without a port; default: the address of its default route"`
	SSHListen      string           `toml:"ssh_listen" help:"address of the SSH gateway for people without a berth client, such as :7122; servers only; empty: none"`
	SimulateGPUs   string           `toml:"simulate_gpus" help:"simulated GPUs as MODEL:COUNT, such as A100-SXM4-80GB:8; refused while an NVIDIA driver is loaded"`
	SimulateSteady bool             `toml:"simulate_steady" help:"simulated GPUs never idle and never fail; without this key they do from time to time"`
	LogLevel       string           `toml:"log_level" reload:"true" help:"debug, info, warn or error"`
	LogFormat      string           `toml:"log_format" help:"text or json"`
	TLS            TLSConfig        `toml:"tls"`
	ACME           ACMEConfig       `toml:"acme"`
	Proxy          ProxyConfig      `toml:"proxy"`
	Auth           AuthConfig       `toml:"auth"`
	Limits         LimitsConfig     `toml:"limits"`
	Cluster        ClusterConfig    `toml:"cluster"`
	Node           Sizes            `toml:"node" hidden:"true"`
	Reserve        Sizes            `toml:"reserve"`
	Containerd     ContainerdConfig `toml:"containerd"`
	Isolation      IsolationConfig  `toml:"isolation"`
	GPU            GPUConfig        `toml:"gpu"`
	Network        NetworkConfig    `toml:"network"`
	RDMA           RDMAConfig       `toml:"rdma"`
	Images         ImagesConfig     `toml:"images"`
	Logs           LogsConfig       `toml:"logs"`
	History        HistoryConfig    `toml:"history"`
	Snapshots      SnapshotsConfig  `toml:"snapshots"`
	Metrics        MetricsConfig    `toml:"metrics"`
	Notify         NotifyConfig     `toml:"notify"`
	Registries     []RegistryConfig `toml:"registry" reload:"true"`
	Shares         []ShareConfig    `toml:"share" reload:"true"`
}

// localURL returns the address of the API for browsers on this host; nil: none.
func (c *Config) localURL() *url.URL {
	if c.HTTPListen == "" {
		return nil
	}
	return &url.URL{Scheme: "http", Host: c.HTTPListen}
}

// publicURL returns the address of the API by its domain; nil: there is no domain.
func (c *Config) publicURL() *url.URL {
	if proxy := c.Proxy.url(); proxy != nil && c.Proxy.Pages {
		return proxy
	}
	if c.TLS.Domain == "" {
		return nil
	}
	_, port, err := net.SplitHostPort(c.TLSAdvertise)
	if err != nil {
		_, port, _ = net.SplitHostPort(c.TLSListen) // validate has checked the address
	}
	if port == "443" {
		return &url.URL{Scheme: "https", Host: c.TLS.Domain}
	}
	return &url.URL{Scheme: "https", Host: net.JoinHostPort(c.TLS.Domain, port)}
}

// TLSConfig opens the API to other hosts, at tls_listen.
type TLSConfig struct {
	API         bool   `toml:"api" help:"serve the API at tls_listen for callers with an API key; servers only"`
	Certificate string `toml:"certificate" reload:"true" help:"certificate chain for the API (PEM), read again when the file changes; default: the cluster's own, which only berth's client can verify"`
	Key         string `toml:"key" reload:"true" help:"private key of the certificate (PEM)"`
	Domain      string `toml:"domain" help:"host name of the web page, such as gpu.lab; the pages of instances are at NAME.gpu.lab, so DNS and the certificate need gpu.lab and *.gpu.lab"`
}

// AuthConfig accepts tokens of an identity provider (OpenID Connect) beside API keys.
type AuthConfig struct {
	Issuer           string   `toml:"issuer" help:"URL of the OpenID Connect provider whose tokens (JWT) are accepted; empty: none, unless jwks_file is set"`
	JWKSFile         string   `toml:"jwks_file" help:"public keys for tokens (JSON web key set), read again when the file changes; default: downloaded from the issuer"`
	Audience         string   `toml:"audience" help:"required audience of tokens, such as berth's client id at the provider"`
	ClientID         string   `toml:"client_id" help:"berth's client id at the issuer, for people who sign in on the web page; the provider must allow the redirect to https://HOST:PORT/ui/oidc/callback; empty: the page asks for API keys"`
	ClientSecretFile string   `toml:"client_secret_file" help:"file with the client's secret; empty: a public client"`
	Scopes           []string `toml:"scopes" help:"scopes of the sign-in on the web page"`

	UserClaim      string `toml:"user_claim" help:"claim with the user's name, which begins with oidc: in berth; email: the verified address is the name"`
	WorkspaceClaim string `toml:"workspace_claim" help:"claim with the id or slug of the only workspace that the token may use; empty: all workspaces of the user"`
	RoleClaim      string `toml:"role_claim" help:"claim with the user's role in that workspace (owner, admin, member), which replaces the role set in berth; empty: roles are set in berth"`
	AdminRole      string `toml:"admin_role" help:"value of role_claim for admins of the cluster; empty: no token makes an admin"`
	KeyDays        int64  `toml:"key_days" help:"days for which the API keys, SSH keys and join tokens that users of the provider create may outlast the user's token or browser session, also if the provider blocks the user"`
}

// LimitsConfig limits the API's callers.
type LimitsConfig struct {
	RequestsPerSecond int64 `toml:"requests_per_second" reload:"true" help:"average requests per second of one API key; 0: no limit"`
	Connections       int64 `toml:"connections" hidden:"true" help:"open connections of callers with an API key or an SSH key, at each port; 0: no limit"`
}

// ClusterConfig has settings that must be the same on all servers.
type ClusterConfig struct {
	RaftMultiplier int64 `toml:"raft_multiplier" help:"1 to 20, the same on all servers: multiplies all Raft timeouts, for servers that are far apart or slow"`
}

// Sizes are resources of a host: offered to runs ([node]), or reserved for the host itself
// ([reserve]).
type Sizes struct {
	CPUMilli   int64 `toml:"cpu_milli" help:"thousandths of a core"`
	MemoryMiB  int64 `toml:"memory_mib" help:"memory in MiB"`
	StorageMiB int64 `toml:"storage_mib" help:"disk space in MiB"`
}

// ContainerdConfig selects the containerd that runs the containers.
type ContainerdConfig struct {
	Address       string `toml:"address" help:"socket of another containerd (version 2 or newer); default: berthd starts its own"`
	AllowInsecure bool   `toml:"allow_insecure_runtime" help:"run containers even on a containerd or runc from which containers can break out"`
	// CgroupParent must be outside berthd's cgroup, so that containers go on when systemd stops berthd.
	CgroupParent string `toml:"cgroup_parent" hidden:"true" help:"parent cgroup of all containers"`
	Namespace    string `toml:"namespace" hidden:"true" help:"containerd namespace of all containers and images; daemons that share a containerd need different ones"`
}

// IsolationConfig separates containers from the host.
type IsolationConfig struct {
	UserNamespace string `toml:"user_namespace" help:"require, auto or off: root in a container is a user without rights on the host; auto: if the kernel supports it"`
	IDRange       string `toml:"id_range" help:"user and group ids of the host for containers, first-last; each container gets 65536; must not overlap with /etc/subuid"`
}

// GPUConfig selects the GPUs that this host offers.
type GPUConfig struct {
	Include []string `toml:"include" help:"UUIDs of the GPUs that are offered; empty: all"`
	Exclude []string `toml:"exclude" help:"UUIDs of GPUs that are never offered"`
	Sharing string   `toml:"sharing" help:"timeslice: runs may use a share of a GPU, without isolation from each other; empty: whole GPUs only"`
	// The names are those of ps -o comm.
	Tolerate []string `toml:"tolerate" reload:"true" help:"names of processes of the host that may use GPUs beside runs, such as Xorg; a GPU that any other process uses gets no runs"`
	// The policies are those of model.FaultPolicy.
	OnFault     string `toml:"on_fault" help:"what a fault of a GPU means: observe (runs go on, new runs start), exclude (runs go on) or evict (runs start again on other GPUs); a run's own on_fault goes first; empty: exclude, but jobs with retries leave a lost GPU"`
	MIGOnDemand bool   `toml:"mig_on_demand" help:"make MIG slices when runs ask for them, and remove unused slices that are in the way; only on GPUs in MIG mode"`
	Graphics    bool   `toml:"graphics" help:"containers with a GPU can draw with OpenGL (EGL) and Vulkan, without a screen"`
	Verify      bool   `toml:"verify" help:"test free GPUs for some seconds, as berth node verify does: after a boot or a load of the driver, after a fault, and after a run has failed there soon after its start"`
}

// NetworkConfig configures the network of the containers.
type NetworkConfig struct {
	Subnet         string   `toml:"subnet" help:"IPv4 network of the containers; empty: 10.89.0.0/16, or another one if this host uses these addresses"`
	Bridge         string   `toml:"bridge" hidden:"true" help:"name of the containers' bridge"`
	PortRange      string   `toml:"port_range" help:"host ports for published ports, first-last"`
	PublishAddress string   `toml:"publish_address" help:"address of this host for published ports; default: 127.0.0.1 on a single host, else the address that other hosts use"`
	GangAddress    string   `toml:"gang_address" help:"IPv4 address of this host for the traffic between the members of gangs; default: the address from which this host reaches the servers"`
	GangPort       int64    `toml:"gang_port" help:"UDP port for the traffic between the members of gangs, the same on all hosts"`
	DNS            []string `toml:"dns" reload:"true" help:"DNS servers of the containers; used if the host's resolv.conf has only a local stub"`
	Deny           []string `toml:"deny" reload:"true" help:"networks that containers, notifications and the image pulls of users can't reach, besides those that are always denied"`
	Allow          []string `toml:"allow" reload:"true" help:"networks that containers can reach as exceptions: in deny, of other programs on this host (Docker, libvirt), or of a VPN"`
}

// ImagesConfig configures pulls and the removal of unused images.
type ImagesConfig struct {
	AllowedRegistries []string `toml:"allowed_registries" reload:"true" help:"registries that images may come from; empty: all"`
	MaxGiB            int64    `toml:"max_gib" reload:"true" help:"largest size of one unpacked image in GiB"`
	WorkspaceGiB      int64    `toml:"workspace_gib" reload:"true" help:"space on this host for the images that the members of one workspace have imported, in GiB; 0: members can't import images"`
	MemberGiB         int64    `toml:"member_gib" reload:"true" help:"part of workspace_gib for the images of one member, in GiB"`
	Keep              []string `toml:"keep" reload:"true" help:"images that are never removed, such as ghcr.io/lab/*"`
}

// LogsConfig limits the disk space for the output of ended runs. Within the limit, the output is kept for the data
// retention period of the run's workspace.
type LogsConfig struct {
	MaxMiB int64 `toml:"max_mib" reload:"true" help:"disk space in MiB for the output of all ended runs of this node; beyond it the person with the most output loses the oldest"`
}

// HistoryConfig configures the deletion of ended runs from the state. Daily sums of usage stay.
type HistoryConfig struct {
	KeepDays    int64  `toml:"keep_days" reload:"true" help:"days after which ended runs, their ledger entries and audit records are deleted from the state"`
	Export      string `toml:"export" reload:"true" help:"file that gets the ledger entries of old runs as JSON lines before their deletion; empty: none"`
	AuditExport string `toml:"audit_export" reload:"true" help:"file that gets old audit records as JSON lines before their deletion; empty: none"`
	EventsDir   string `toml:"events_dir" help:"directory in which this server writes all events as JSON lines, for Loki or Elastic; default: events in data_dir"`
}

func (c *Config) eventsDir() string {
	return cmp.Or(c.History.EventsDir, filepath.Join(c.DataDir, "events"))
}

// SnapshotsConfig configures this server's scheduled snapshots of the cluster's state.
type SnapshotsConfig struct {
	Every string `toml:"every" reload:"true" help:"time between two snapshots of the cluster's state, such as 24h; 0: no snapshots"`
	Keep  int64  `toml:"keep" reload:"true" help:"number of snapshots that are kept"`
	Dir   string `toml:"dir" reload:"true" help:"directory of the snapshots; default: snapshots in data_dir"`
}

// MetricsConfig opens /metrics to other hosts.
type MetricsConfig struct {
	Listen     string `toml:"listen" help:"address for a Prometheus on another host, which gets /metrics only; empty: none"`
	TLSCert    string `toml:"tls_cert" help:"certificate for scrapes (PEM); empty: plain HTTP"`
	TLSKey     string `toml:"tls_key" help:"private key of the certificate (PEM)"`
	BearerFile string `toml:"bearer_file" help:"file with the token that a scrape must send; empty: no token"`
	DCGM       string `toml:"dcgm" help:"readings of GPUs also have the names of dcgm-exporter 4.8, 4.9, or both; for hosts without dcgm-exporter; empty: no"`
}

// RegistryConfig configures the access to one image registry.
type RegistryConfig struct {
	Host      string   `toml:"host"`       // such as docker.io or registry.lab:5000
	Mirrors   []string `toml:"mirrors"`    // URLs, tried in this order before the registry itself
	PlainHTTP bool     `toml:"plain_http"` // without TLS
	CAFile    string   `toml:"ca_file"`    // PEM; in addition to the host's own certificates
}

const defaultConfigFile = "/etc/berth/berthd.toml"

// Above imagesHighWater percent of their disk, unused pulled images are removed, down to imagesLowWater.
const imagesHighWater, imagesLowWater = 85, 75

func defaultConfig() Config {
	return Config{
		DataDir: "/var/lib/berth", RunDir: "/run/berth", Socket: "/run/berth/berth.sock", HTTPListen: "127.0.0.1:7180", TLSListen: ":7181",
		LogLevel: "info", LogFormat: "text",
		ACME:       ACMEConfig{Directory: letsEncrypt, HTTPListen: ":80"},
		Proxy:      ProxyConfig{Pages: true},
		Auth:       AuthConfig{UserClaim: "sub", Scopes: []string{"openid", "profile", "email"}},
		Limits:     LimitsConfig{RequestsPerSecond: 200, Connections: 4096},
		Cluster:    ClusterConfig{RaftMultiplier: 1},
		Reserve:    Sizes{MemoryMiB: 1024, StorageMiB: 10240},
		Containerd: ContainerdConfig{CgroupParent: containerd.DefaultCgroupParent, Namespace: containerd.DefaultNamespace},
		Isolation:  IsolationConfig{UserNamespace: string(containerd.UserNamespacesAuto), IDRange: containerd.DefaultIDRange.String()},
		GPU:        GPUConfig{Verify: true},
		Network: NetworkConfig{
			Bridge: "berth0", PortRange: "30000-32767", GangPort: network.DefaultGangPort,
		},
		Images: ImagesConfig{MaxGiB: 64, WorkspaceGiB: 1024, MemberGiB: 200},
		Logs:   LogsConfig{MaxMiB: 4096}, History: HistoryConfig{KeepDays: 90},
		Snapshots: SnapshotsConfig{Every: "24h", Keep: 7},
	}
}

// loadConfig applies defaults, file, environment and flags, in this order. A missing file is an
// error only if the user has named the file. version is that of berthd, for errors.
func loadConfig(version, path string, named bool, lookup func(string) (string, bool), flags map[string]string) (Config, error) {
	c := defaultConfig()
	raw, err := os.ReadFile(path) // #nosec G304 -- the operator names it
	switch {
	case errors.Is(err, os.ErrNotExist) && !named:
	case err != nil:
		return c, fmt.Errorf("config: %w", err)
	default:
		if err := readTOML(version, path, raw, &c); err != nil {
			return c, err
		}
	}
	for _, k := range configKeys(&c) {
		if v, ok := lookup(k.env()); ok {
			if err := k.set(v); err != nil {
				return c, fmt.Errorf("config: %s=%q: %w", k.env(), v, err)
			}
		}
		if v, ok := flags[k.flag()]; ok {
			if err := k.set(v); err != nil {
				return c, fmt.Errorf("config: --%s %q: %w", k.flag(), v, err)
			}
		}
	}
	return c, c.validate()
}

// readTOML returns an error for unknown keys, with key and line.
func readTOML(version, path string, raw []byte, c *Config) error {
	dec := toml.NewDecoder(strings.NewReader(string(raw))).DisallowUnknownFields()
	err := dec.Decode(c)
	var strict *toml.StrictMissingError
	var bad *toml.DecodeError
	switch {
	case errors.As(err, &strict):
		var unknown []string
		for i := range strict.Errors {
			row, _ := strict.Errors[i].Position()
			unknown = append(unknown, fmt.Sprintf("%q (line %d)", strings.Join(strict.Errors[i].Key(), "."), row))
		}
		return fmt.Errorf("config %s: unknown key %s; `berthd config keys` lists the keys of this version, %s", path, strings.Join(unknown, ", "), version)
	case errors.As(err, &bad):
		row, col := bad.Position()
		if key := strings.Join(bad.Key(), "."); strings.Contains(bad.Error(), "cannot decode") && describeType(key) != "" {
			return fmt.Errorf("config %s: line %d: %s must be %s", path, row, key, describeType(key))
		}
		return fmt.Errorf("config %s: line %d, column %d: %w", path, row, col, err)
	case err != nil:
		return fmt.Errorf("config %s: %w", path, err)
	}
	return nil
}

// containerdNamespace is containerd's syntax of a namespace.
var containerdNamespace = regexp.MustCompile(`^[A-Za-z0-9]+([._-][A-Za-z0-9]+)*$`)

func (c *Config) validate() error {
	if c.DataDir == "" || c.Socket == "" {
		return errors.New("config: data_dir and socket can't be empty")
	}
	for _, p := range []*string{&c.DataDir, &c.RunDir, &c.Socket} {
		abs, err := filepath.Abs(*p)
		if err != nil {
			return fmt.Errorf("config: %w", err)
		}
		*p = abs
	}
	if p := c.Containerd.CgroupParent; !isBelowRoot(p) {
		return fmt.Errorf("config: containerd.cgroup_parent %q: want a path below the root of the cgroups, such as /berth", p)
	}
	if n := c.Containerd.Namespace; !containerdNamespace.MatchString(n) {
		return fmt.Errorf("config: containerd.namespace %q: want letters and digits, with single . _ - between them", n)
	}
	if err := errors.Join(validateHTTPListen(c.HTTPListen), validateListenPort("tls_listen", c.TLSListen),
		validateListenPort("ssh_listen", c.SSHListen)); err != nil {
		return err
	}
	if c.SimulateGPUs != "" {
		if _, err := simulated.Parse(c.SimulateGPUs); err != nil {
			return fmt.Errorf("config: simulate_gpus: %w", err)
		}
	}
	if !slices.Contains([]string{"debug", "info", "warn", "error"}, c.LogLevel) {
		return fmt.Errorf("config: log_level %q is none of debug, info, warn, error", c.LogLevel)
	}
	if c.LogFormat != "text" && c.LogFormat != "json" {
		return fmt.Errorf("config: log_format %q is neither text nor json", c.LogFormat)
	}
	if p := c.Cluster.RaftMultiplier; p < 1 || p > 20 {
		return fmt.Errorf("config: cluster.raft_multiplier %d is outside 1 to 20", p)
	}
	if c.Name != "" {
		if err := model.ValidateNodeName("name", c.Name); err != nil {
			return fmt.Errorf("config: %w", err)
		}
	}
	for _, s := range []Sizes{c.Node, c.Reserve} {
		if s.CPUMilli < 0 || s.MemoryMiB < 0 || s.StorageMiB < 0 {
			return errors.New("config: [node] and [reserve] sizes can't be negative")
		}
	}
	return errors.Join(c.Isolation.validate(), c.validateAPIAccess(), c.validateACME(), c.validateProxy(), c.Auth.validate(), c.GPU.validate(), c.validateNetwork(),
		c.Images.validate(), c.Logs.validate(), c.History.validate(), c.Snapshots.validate(), c.Metrics.validate(),
		validateRegistries(c.Registries), c.validateShares(), c.RDMA.validate())
}

func (c *Config) logLevel() (level slog.Level) {
	_ = level.UnmarshalText([]byte(c.LogLevel)) // validate has checked the level
	return level
}

func (c *Config) registries() (all []registry.Config) {
	for _, r := range c.Registries {
		all = append(all, registry.Config(r))
	}
	return all
}
