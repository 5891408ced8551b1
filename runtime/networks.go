package runtime

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"
)

// Networks gives each container its own network: a named network namespace with an address, published ports, and
// firewall rules that block access to other workspaces, to the host and to metadata services. All methods are safe for
// concurrent use. Such a network is called an attachment. Attachments stay when the process that created them ends.
// Package runtime/network is the implementation.
type Networks interface {
	// Attach creates and connects the network namespace. Attach is idempotent for the same id,
	// ports and gang: a complete attachment is returned as it is, an incomplete attachment (after a
	// crash) is created again. After an error nothing is left.
	//
	// Errors: ErrPortTaken if a host port is in use, ErrNoAddress if the subnet is full,
	// ErrInvalid for an invalid id, port or gang.
	Attach(ctx context.Context, spec NetworkSpec) (Attachment, error)
	// Detach removes namespace, address, ports and rules of an attachment. Detach is idempotent
	// and also removes incomplete attachments.
	Detach(ctx context.Context, id string) error
	// List returns the ids of all attachments on this host, including incomplete ones.
	List(ctx context.Context) ([]string, error)
	// Dial connects to a port on 127.0.0.1 inside the network namespace, so servers that listen
	// only on loopback can be reached. The error is ErrNotFound if the attachment doesn't
	// exist.
	Dial(ctx context.Context, id string, port int) (net.Conn, error)
	// Listen listens on a port on 127.0.0.1 inside the network namespace. Close the listener before Detach. The error is
	// ErrNotFound if the attachment doesn't exist.
	Listen(ctx context.Context, id string, port int) (net.Listener, error)
	// PingGang pings the other ranks of a gang from the network namespace until all have answered a full-size packet or
	// the timeout has passed, and returns the ranks that haven't, in order. A rank answers as soon as its network is
	// attached. hostMTUs maps ranks to the MTUs of their hosts, where known. As with TCP, the smaller MTU of two hosts
	// decides what full size is. The error is ErrNotFound if the attachment doesn't exist or has no gang.
	PingGang(ctx context.Context, id string, hostMTUs map[int]int, timeout time.Duration) ([]UnreachableRank, error)
	// Repair restores firewall rules that another program has removed (reloading a firewall
	// deletes all rules), and returns descriptions of the rules that were missing.
	Repair(ctx context.Context) (missing []string, err error)
}

// UnreachableRank is a rank that failed Networks.PingGang.
type UnreachableRank struct {
	Rank int
	// DroppedMTU is set if the rank answers small packets only. It's the size that the unanswered packets have between
	// the hosts, which is the MTU that the network must carry.
	DroppedMTU int
}

// NetworkSpec describes the network of a container.
type NetworkSpec struct {
	ID       string // container id
	Hostname string // for the hosts file of the container
	Ports    []PublishedPort
	Gang     *GangSpec // nil: the container reaches no other container
	// RoCEInterfaces are the interfaces of the host on which the container gets addresses for RDMA over Ethernet.
	RoCEInterfaces []string
}

// GangSpec describes the private network of a group of containers, the ranks of a gang.
type GangSpec struct {
	Rank  int        // index of this container in Ranks
	Ranks []GangRank // including this container
}

// Equal reports whether both specs describe the same rank of the same gang, or are both nil.
func (g *GangSpec) Equal(other *GangSpec) bool {
	if g == nil || other == nil {
		return g == other
	}
	return g.Rank == other.Rank && slices.Equal(g.Ranks, other.Ranks)
}

// GangSubnet returns the network of the ranks of a gang. All gangs have the same addresses, because gangs never
// exchange packets. RFC 2544 reserves the addresses for tests of network devices, so LANs don't use them.
func GangSubnet() netip.Prefix { return netip.MustParsePrefix("198.18.0.0/25") }

// RankAddress returns the address of a rank in the network of its gang.
func RankAddress(rank int) netip.Addr {
	address := GangSubnet().Addr().As4()
	address[3] = byte(rank + 1) // #nosec G115 -- Attach refuses ranks outside of the subnet
	return netip.AddrFrom4(address)
}

// GangRank is a container in the network of a gang.
type GangRank struct {
	Name string     // for the hosts files of all ranks
	Host netip.Addr // address of the rank's host; ranks with the same address are on one host
	VNI  uint32     // VXLAN network identifier, which no other container of the cluster has
}

// PublishedPort forwards a TCP port of the host to a port of the container.
type PublishedPort struct {
	HostIP    string // address of the host on which the port listens, such as 127.0.0.1
	HostPort  int
	Container int
}

// Attachment is the network of a container as the container runtime needs it.
type Attachment struct {
	NetNS      string // path of the network namespace
	SysFS      string // directory on the host with the sysfs of the network namespace
	Address    string // IP address at which the host reaches the container, such as 10.89.0.7
	ResolvConf string // files on the host to mount at /etc/resolv.conf and /etc/hosts
	Hosts      string
	RoCERange  string // IPv6 prefix with the addresses for RDMA over Ethernet, and no address of another container; empty: none
}
