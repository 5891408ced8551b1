package runtime

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"
)

// Networks gives each container its own network, called an attachment. An attachment is a named network namespace with
// an address, published ports, and firewall rules that block access to other workspaces, the host and metadata
// services. Attachments outlive the process that created them.
//
// A gang is a group of containers that run one distributed job, and each of those containers is a rank, numbered from
// zero. The ranks of a gang also share a private network, which can span hosts.
//
// All methods are safe for concurrent use. Package runtime/network implements this interface.
type Networks interface {
	// Attach creates and connects the network namespace. It's idempotent for the same ID, ports and gang: it returns a
	// complete attachment unchanged, and recreates one that a crash left incomplete. If it fails, it leaves nothing
	// behind.
	//
	// It returns ErrPortTaken if a host port is in use, ErrNoAddress if the subnet is full, and ErrInvalid for an
	// invalid ID, port or gang.
	Attach(ctx context.Context, spec NetworkSpec) (Attachment, error)

	// SetClosedPorts closes an attachment's published ports that have the given host ports, and opens its others. A
	// closed port refuses new connections, and passes no more data on established ones. The container isn't disturbed.
	// It's idempotent, and returns ErrNotFound if the attachment doesn't exist.
	SetClosedPorts(ctx context.Context, id string, hostPorts []int) error

	// Detach removes an attachment's namespace, address, ports and rules. It's idempotent, and also works on incomplete
	// attachments.
	Detach(ctx context.Context, id string) error

	// List returns the IDs of all attachments on this host, including incomplete ones.
	List(ctx context.Context) ([]string, error)

	// Dial connects to a port on 127.0.0.1 inside the network namespace, so it can reach servers that only listen on
	// loopback. It returns ErrNotFound if the attachment doesn't exist.
	Dial(ctx context.Context, id string, port int) (net.Conn, error)

	// Listen listens on a port on 127.0.0.1 inside the network namespace. Close the listener before calling Detach.
	// Listen returns ErrNotFound if the attachment doesn't exist.
	Listen(ctx context.Context, id string, port int) (net.Listener, error)

	// PingGang pings a gang's other ranks from the network namespace until they've all answered a full-size packet or
	// the timeout expires. It returns the ranks that didn't answer, in order. A rank can answer as soon as its network
	// is attached.
	//
	// hostMTUs maps each rank to its host's MTU, where known. As with TCP, full size is the smaller of the two hosts'
	// MTUs. PingGang returns ErrNotFound if the attachment doesn't exist or isn't part of a gang.
	PingGang(ctx context.Context, id string, hostMTUs map[int]int, timeout time.Duration) ([]UnreachableRank, error)

	// Repair restores firewall rules that other software has removed, as happens when a firewall is reloaded. It
	// returns a description of each rule that was missing.
	Repair(ctx context.Context) (missing []string, err error)
}

// UnreachableRank is a rank that failed Networks.PingGang.
type UnreachableRank struct {
	Rank int
	// DroppedMTU is nonzero if the rank answers small packets but not full-size ones. It's the size that the lost
	// packets have between the hosts, which is the MTU that the network needs to support.
	DroppedMTU int
}

// NetworkSpec describes the network of a container.
type NetworkSpec struct {
	ID       string // the container's ID
	Hostname string // written to the container's hosts file
	Ports    []PublishedPort
	// Gang describes the private network that the container shares with the other ranks of its gang. If it's nil, the
	// container can't reach any other container.
	Gang *GangSpec
	// RoCEInterfaces lists the host interfaces on which the container gets addresses for RDMA over Ethernet.
	RoCEInterfaces []string
}

// GangSpec describes the private network that connects the ranks of a gang.
type GangSpec struct {
	Rank  int        // this container's index in Ranks
	Ranks []GangRank // all ranks, including this container
}

// Equal reports whether both specs describe the same rank of the same gang, or are both nil.
func (g *GangSpec) Equal(other *GangSpec) bool {
	if g == nil || other == nil {
		return g == other
	}
	return g.Rank == other.Rank && slices.Equal(g.Ranks, other.Ranks)
}

// GangSubnet returns the subnet that a gang's ranks use. All gangs use the same addresses, because gangs never exchange
// packets. RFC 2544 reserves the range for testing network devices, so LANs don't use it.
func GangSubnet() netip.Prefix { return netip.MustParsePrefix("198.18.0.0/25") }

// RankAddress returns a rank's address in its gang's network.
func RankAddress(rank int) netip.Addr {
	address := GangSubnet().Addr().As4()
	address[3] = byte(rank + 1) // #nosec G115 -- Attach refuses ranks outside of the subnet
	return netip.AddrFrom4(address)
}

// GangRank is one container in a gang's network.
type GangRank struct {
	// Name is written to every rank's hosts file.
	Name string
	// Host is the address of the rank's host. Ranks with the same address share a host.
	Host netip.Addr
	// VNI is the container's VXLAN network identifier, which is unique in the cluster.
	VNI uint32
}

// PublishedPort forwards a TCP port on the host to a port in the container.
type PublishedPort struct {
	HostIP    string // the host address to listen on, such as 127.0.0.1
	HostPort  int
	Container int // the port in the container
	// Closed is set if the port lets nobody in. The host port stays reserved for the attachment.
	Closed bool `json:",omitempty"`
}

// Attachment holds what the container runtime needs to know about a container's network.
type Attachment struct {
	// NetNS is the path of the network namespace.
	NetNS string
	// SysFS is the host directory where the namespace's sysfs is mounted.
	SysFS string
	// Address is the IP address at which the host can reach the container, such as 10.89.0.7.
	Address string
	// ResolvConf and Hosts are the host files to mount at /etc/resolv.conf and /etc/hosts.
	ResolvConf string
	Hosts      string
	// RoCERange is an IPv6 prefix that contains this container's addresses for RDMA over Ethernet, and no other
	// container's. It's empty if the container has no such addresses.
	RoCERange string
}
