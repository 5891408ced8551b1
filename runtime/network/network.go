// Package network implements runtime.Networks on Linux. Each attachment (one container's network) gets a named network
// namespace and a veth pair to a shared bridge. An nftables table forwards published ports, and blocks traffic to other
// containers, the host, its other networks and metadata services. The containers of a gang (a job that runs as several
// cooperating containers) also share a private VXLAN network. See DESIGN.md.
package network

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"

	"berth/runtime"
)

// Config holds the paths, addresses and restrictions for container networks.
type Config struct {
	// Dir holds the attachment records and the files that are mounted into containers. It must survive reboots.
	Dir string

	// RunDir holds the mount points of the network namespaces. It must be visible to the container runtime, and empty
	// after a reboot.
	RunDir string

	// Bridge is the name of the bridge, which is created if necessary.
	Bridge string

	// Subnet is the IPv4 network for containers. The host takes its first address. If Subnet is empty, a free one is
	// chosen automatically.
	Subnet string

	// DNS lists the DNS servers that containers use if they can't reach the host's.
	DNS []string

	// Deny lists networks that containers can't reach, in addition to those that are blocked by default.
	Deny []string

	// Allow lists networks that containers can reach even if they'd otherwise be blocked. It can't override
	// runtime.ReservedNetworks.
	Allow []string

	// AllowRouting turns off the rule that drops connections between the host's physical networks.
	AllowRouting bool

	// Log defaults to slog.Default.
	Log *slog.Logger

	// GangPort is the UDP port for gangs' VXLAN traffic. It must be the same on all hosts, and defaults to
	// DefaultGangPort.
	GangPort int

	// Servers lists the addresses of servers that this host must be able to reach. An automatically chosen subnet
	// avoids them, even if they're only reached through the default route.
	Servers []netip.Addr
}

// DefaultGangPort is the default for Config.GangPort.
const DefaultGangPort = 7182

// Networks implements runtime.Networks. It keeps its persistent data in Config.Dir, and attachments outlive the
// process.
type Networks struct {
	dir, runDir   string
	bridge        string
	choosesSubnet bool // whether the subnet is chosen automatically, because Config.Subnet was empty
	servers       []netip.Addr
	gangPort      int
	policy        atomic.Pointer[Policy]
	resolvPaths   []string // the host's resolv.conf files, in order of preference
	hostRoot      string   // where to look for the host's sysctl configuration
	log           *slog.Logger
	firewall      *firewall

	// mu serializes changes to the host, and guards the fields below.
	mu      sync.Mutex
	subnet  netip.Prefix
	gateway netip.Addr // the bridge's address

	// routing holds the routing rule. ownsForwarding is whether berth has turned forwarding on in this boot, or nil
	// until that has been looked up.
	routing        *firewall
	ownsForwarding *bool

	// lastAddress is the most recently assigned address. The search for a free one continues from there, so that
	// released addresses are reused as late as possible.
	lastAddress netip.Addr
}

var _ runtime.Networks = (*Networks)(nil)

// bridgeName matches names that are safe to use in firewall rules and chain names.
var bridgeName = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9_.-]{0,14}$`)

// New validates cfg without changing anything on the host. Its errors name the offending key in berthd's configuration.
// Call Check to find out whether networking can work on the host.
func New(cfg Config) (*Networks, error) {
	if cfg.Dir == "" || cfg.RunDir == "" {
		return nil, errors.New("network: Dir and RunDir must be set")
	}

	n := &Networks{
		bridge:        cfg.Bridge,
		firewall:      &firewall{bridge: cfg.Bridge},
		routing:       &firewall{table: RoutingTable},
		hostRoot:      "/",
		log:           cmp.Or(cfg.Log, slog.Default()),
		gangPort:      cmp.Or(cfg.GangPort, DefaultGangPort),
		choosesSubnet: cfg.Subnet == "",
		servers:       cfg.Servers,
		resolvPaths: []string{
			"/etc/resolv.conf",
			// The upstream servers of local resolvers: systemd-resolved, NetworkManager and resolvconf.
			"/run/systemd/resolve/resolv.conf",
			"/run/NetworkManager/no-stub-resolv.conf",
			"/run/dnsmasq/resolv.conf",
		},
	}

	var err error
	n.dir, err = filepath.Abs(cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("network: %w", err)
	}
	n.runDir, err = filepath.Abs(cfg.RunDir)
	if err != nil {
		return nil, fmt.Errorf("network: %w", err)
	}

	if !bridgeName.MatchString(n.bridge) {
		return nil, fmt.Errorf(
			"network.bridge must start with a letter and contain at most 15 letters, digits, dots and hyphens (got %q)",
			n.bridge)
	}

	if n.choosesSubnet {
		n.setSubnet(n.storedSubnet())
	} else {
		subnet, ok := parseSubnet(cfg.Subnet)
		if !ok {
			return nil, fmt.Errorf(
				"network.subnet must be an IPv4 network between /8 and /28, e.g. 10.89.0.0/16 (got %q)", cfg.Subnet)
		}
		n.setSubnet(subnet)
	}

	policy, err := ParsePolicy(cfg)
	if err != nil {
		return nil, err
	}
	n.SetPolicy(policy)

	return n, nil
}
