package model

import (
	"fmt"

	"berth/internal/message"
	"berth/internal/words"
)

// NodeFacts describe a node, as reported by its agent. CPU, memory and storage are the capacity for runs, excluding
// what the configuration reserves for the host. If a worker reports more capacity or more permissive settings than
// before, the cluster keeps using the old values until a cluster admin accepts the new ones (see Offer).
type NodeFacts struct {
	Name           string       `json:"name" cbor:"1,keyasint" max:"name"`
	BootID         string       `json:"boot_id" cbor:"2,keyasint"`
	Version        string       `json:"version" cbor:"3,keyasint"`
	ClusterVersion uint64       `json:"cluster_version,omitempty" cbor:"480,keyasint,omitempty" doc:"newest cluster version that the node's berthd supports"`
	Kernel         string       `json:"kernel" cbor:"4,keyasint"`
	Arch           string       `json:"arch" cbor:"5,keyasint"`
	Runtime        string       `json:"runtime" cbor:"6,keyasint" max:"message" doc:"container runtime name and version, e.g. containerd 2.4.3, runc 1.5.3"`
	CPUMilli       int64        `json:"cpu_milli" cbor:"7,keyasint" max:"capacity"`
	MemoryMiB      int64        `json:"memory_mib" cbor:"8,keyasint" max:"capacity"`
	StorageMiB     int64        `json:"storage_mib" cbor:"9,keyasint" max:"capacity"`
	CapacityNote   string       `json:"capacity_note,omitempty" cbor:"10,keyasint,omitempty" max:"message" doc:"set if the configured capacity exceeds the node's hardware"`
	GPUSource      string       `json:"gpu_source" cbor:"11,keyasint"`
	GPUMessage     string       `json:"gpu_message,omitempty" cbor:"12,keyasint,omitempty" max:"message"`
	DriverVersion  string       `json:"driver_version,omitempty" cbor:"13,keyasint,omitempty"`
	CUDAVersion    string       `json:"cuda_version,omitempty" cbor:"14,keyasint,omitempty"`
	PublishAddress string       `json:"publish_address,omitempty" cbor:"15,keyasint,omitempty"`
	Sharing        string       `json:"gpu_sharing,omitempty" cbor:"16,keyasint,omitempty" enum:"timeslice" doc:"GPU sharing mode; omitted if sharing is off"`
	Weakness       string       `json:"weakness,omitempty" cbor:"17,keyasint,omitempty" doc:"why container isolation is weakened on this node; omitted if it isn't" max:"message"`
	DNSProblem     message.Text `json:"dns_problem,omitzero" cbor:"30,keyasint,omitzero" doc:"why DNS resolution is failing in the node's containers; omitted if it works"`
	LogProblem     string       `json:"log_problem,omitempty" cbor:"600,keyasint,omitempty" doc:"set if log storage for finished runs is nearly full" max:"message"`
	DiskProblem    string       `json:"disk_problem,omitempty" cbor:"220,keyasint,omitempty" doc:"set if the data directory's disk is nearly full" max:"message"`

	// GPUNodePercent is the [gpu] node_percent setting in berthd.toml.
	GPUNodePercent int64 `json:"gpu_node_percent,omitempty" cbor:"700,keyasint,omitempty" max:"percent" doc:"percentage of CPUs, memory and storage set aside for GPU runs"`
	// OnFault says what happens to a run when its GPU fails, unless the run has its own policy.
	OnFault FaultPolicy `json:"gpu_on_fault,omitempty" cbor:"31,keyasint,omitempty" doc:"GPU fault policy for runs that don't set on_fault; if omitted, only restartable jobs are moved off a lost GPU"`
	// RefusesMemberImages is set if the node has no space set aside for images that workspace members import, which is
	// the case when the images.workspace_gib setting is 0.
	RefusesMemberImages bool `json:"refuses_member_images,omitempty" cbor:"33,keyasint,omitempty" doc:"whether the node is unable to store member-imported images"`
	// CacheMiB is how much of StorageMiB is held by running jobs' caches. Other caches are evicted to fit volumes.
	CacheMiB int64 `json:"cache_mib,omitempty" cbor:"970,keyasint,omitempty" max:"capacity" doc:"storage held by the caches of running jobs"`
	// MaxStorageMiB is what StorageMiB would be if no other files were using the disk.
	MaxStorageMiB int64     `json:"max_storage_mib,omitempty" cbor:"50,keyasint,omitempty" max:"capacity" doc:"storage available to runs if nothing else uses the disk"`
	RDMA          RDMAFacts `json:"rdma,omitzero" cbor:"380,keyasint,omitzero" doc:"RDMA support; omitted if no workspace is allowed to use RDMA on this node"`
	// GangAddress is the address used for traffic between the containers of a multi-node job (a gang). It's the
	// [network] gang_address setting, or else the address that the node reaches the servers from.
	GangAddress string `json:"gang_address,omitempty" cbor:"320,keyasint,omitempty" doc:"IP address the node uses for gang traffic"`

	GangInterface   NetworkInterface `json:"gang_interface,omitzero" cbor:"370,keyasint,omitzero" doc:"interface that has gang_address, if known"`
	FasterInterface NetworkInterface `json:"faster_interface,omitzero" cbor:"371,keyasint,omitzero" doc:"a working interface that is faster than gang_interface, if any"`
}

// GangNetworkProblem returns a warning if gangs aren't using the node's fastest interface, or else the zero value.
func (f *NodeFacts) GangNetworkProblem() message.Text {
	if f.FasterInterface.Name == "" {
		return message.Text{}
	}
	return message.New("gang traffic uses %s, but %s is faster", f.GangInterface, f.FasterInterface).
		Advise("If the other nodes are also on that network, set gang_address = %q under [network] in berthd.toml on %s "+
			"and restart berthd", f.FasterInterface.Address, f.Name)
}

// NetworkInterface is one of a node's network interfaces, along with one of its addresses.
type NetworkInterface struct {
	Name      string `json:"name" cbor:"1,keyasint"`
	Address   string `json:"address" cbor:"2,keyasint"`
	SpeedMbit int64  `json:"speed_mbit,omitempty" cbor:"3,keyasint,omitempty" max:"capacity" doc:"link speed in Mbit/s, if known"`
	MTU       int    `json:"mtu" cbor:"4,keyasint" max:"capacity"`
}

// String returns a description such as "eth0 (10.0.0.5, 10 Gbit/s, MTU 1500)", or "" for the zero value.
func (i NetworkInterface) String() string {
	switch {
	case i.Name == "":
		return ""
	case i.SpeedMbit == 0:
		return fmt.Sprintf("%s (%s, MTU %d)", i.Name, i.Address, i.MTU)
	}
	return fmt.Sprintf("%s (%s, %s, MTU %d)", i.Name, i.Address, words.BitRate(i.SpeedMbit*1e6), i.MTU)
}

// RDMALink is a kind of network with remote direct memory access (RDMA).
type RDMALink string

// The kinds of RDMA networks.
const (
	RDMAInfiniBand RDMALink = "InfiniBand"
	RDMARoCE       RDMALink = "RoCE" // RDMA over Ethernet
)

// RDMAFacts describe the RDMA devices that a node makes available to gangs in trusted workspaces.
type RDMAFacts struct {
	Link    RDMALink `json:"link,omitempty" cbor:"1,keyasint,omitempty" doc:"RDMA link type; omitted if no devices are available to gangs"`
	Devices string   `json:"devices,omitempty" cbor:"2,keyasint,omitempty" max:"message" doc:"device names, e.g. mlx5_0, mlx5_1"`
	Problem string   `json:"problem,omitempty" cbor:"3,keyasint,omitempty" max:"message" doc:"why RDMA devices are unavailable even though RDMA is configured"`
}

// RDMAFor returns the kind of RDMA that the node makes available to w's gangs, or "" if there is none.
func (n *Node) RDMAFor(w *Workspace) RDMALink {
	if !w.IsNamedIn(n.RDMAWorkspaces) {
		return ""
	}
	return n.Facts.RDMA.Link
}
