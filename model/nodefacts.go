package model

import (
	"fmt"

	"berth/internal/words"
	"berth/model/message"
)

// NodeFacts describe a host, as reported by its agent. CPU, memory and storage are the capacity for runs, without the
// part that the configuration reserves for the host. If a worker reports more capacity or wider settings than were
// accepted before, the state keeps the accepted values until a cluster admin accepts the new ones (Offer).
type NodeFacts struct {
	Name           string       `json:"name" cbor:"1,keyasint" max:"name"`
	BootID         string       `json:"boot_id" cbor:"2,keyasint"`
	Version        string       `json:"version" cbor:"3,keyasint"`
	ClusterVersion uint64       `json:"cluster_version,omitempty" cbor:"480,keyasint,omitempty" doc:"newest cluster version that the node's berthd supports"`
	Kernel         string       `json:"kernel" cbor:"4,keyasint"`
	Arch           string       `json:"arch" cbor:"5,keyasint"`
	Runtime        string       `json:"runtime" cbor:"6,keyasint" max:"message" doc:"name and version, such as containerd 2.4.3, runc 1.5.3"`
	CPUMilli       int64        `json:"cpu_milli" cbor:"7,keyasint" max:"capacity"`
	MemoryMiB      int64        `json:"memory_mib" cbor:"8,keyasint" max:"capacity"`
	StorageMiB     int64        `json:"storage_mib" cbor:"9,keyasint" max:"capacity"`
	CapacityNote   string       `json:"capacity_note,omitempty" cbor:"10,keyasint,omitempty" max:"message" doc:"set if the configuration offers more than the node has"`
	GPUSource      string       `json:"gpu_source" cbor:"11,keyasint"`
	GPUMessage     string       `json:"gpu_message,omitempty" cbor:"12,keyasint,omitempty" max:"message"`
	DriverVersion  string       `json:"driver_version,omitempty" cbor:"13,keyasint,omitempty"`
	CUDAVersion    string       `json:"cuda_version,omitempty" cbor:"14,keyasint,omitempty"`
	PublishAddress string       `json:"publish_address,omitempty" cbor:"15,keyasint,omitempty"`
	Sharing        string       `json:"gpu_sharing,omitempty" cbor:"16,keyasint,omitempty" enum:"timeslice" doc:"how runs share a GPU; absent: sharing is off"`
	Weakness       string       `json:"weakness,omitempty" cbor:"17,keyasint,omitempty" doc:"why the containers of the node are isolated less than possible; absent: nothing" max:"message"`
	DNSProblem     message.Text `json:"dns_problem,omitzero" cbor:"30,keyasint,omitzero" doc:"why the containers of the node can't resolve names; absent: they can"`
	LogProblem     string       `json:"log_problem,omitempty" cbor:"600,keyasint,omitempty" doc:"the space for the logs of ended runs is nearly used up" max:"message"`
	DiskProblem    string       `json:"disk_problem,omitempty" cbor:"220,keyasint,omitempty" doc:"the disk of the data directory is nearly full; absent: it has space" max:"message"`
	// GPUHostPercent is [gpu] node_percent.
	GPUHostPercent int64 `json:"gpu_node_percent,omitempty" cbor:"700,keyasint,omitempty" max:"percent" doc:"part of the cores and the memory that belongs to the GPUs"`
	// OnFault is the fault policy for runs without their own policy.
	OnFault FaultPolicy `json:"gpu_on_fault,omitempty" cbor:"31,keyasint,omitempty" doc:"what a fault of a GPU means for runs without an own on_fault; absent: only jobs that restart leave a lost GPU"`
	// RefusesMemberImages is set if images.workspace_gib is 0.
	RefusesMemberImages bool `json:"refuses_member_images,omitempty" cbor:"33,keyasint,omitempty" doc:"whether the node can't store images that members have imported"`
	// MaxStorageMiB is the value of StorageMiB while no other files fill the disk.
	MaxStorageMiB int64     `json:"max_storage_mib,omitempty" cbor:"50,keyasint,omitempty" max:"capacity" doc:"storage for runs while no other files fill the disk"`
	RDMA          RDMAFacts `json:"rdma,omitzero" cbor:"380,keyasint,omitzero" doc:"absent: the node trusts no workspace with RDMA"`
	// GangAddress is [network] gang_address, or the address from which the node reaches the servers.
	GangAddress string `json:"gang_address,omitempty" cbor:"320,keyasint,omitempty" doc:"IP address at which the node exchanges the packets of gangs with other nodes"`

	GangInterface   NetworkInterface `json:"gang_interface,omitzero" cbor:"370,keyasint,omitzero" doc:"the interface with gang_address; absent: unknown"`
	FasterInterface NetworkInterface `json:"faster_interface,omitzero" cbor:"371,keyasint,omitzero" doc:"a working interface that is faster than gang_interface; absent: none"`
}

// GangNetworkProblem returns a warning if gangs don't use the fastest interface of the host, or the zero value.
func (f *NodeFacts) GangNetworkProblem() message.Text {
	if f.FasterInterface.Name == "" {
		return message.Text{}
	}
	return message.New("gangs use %s, but %s is faster", f.GangInterface, f.FasterInterface).
		Advise("if the other nodes are in that network too, set gang_address = %q in [network] of berthd.toml on %s, "+
			"and restart berthd", f.FasterInterface.Address, f.Name)
}

// NetworkInterface is a network interface of a host with one of its addresses.
type NetworkInterface struct {
	Name      string `json:"name" cbor:"1,keyasint"`
	Address   string `json:"address" cbor:"2,keyasint"`
	SpeedMbit int64  `json:"speed_mbit,omitempty" cbor:"3,keyasint,omitempty" max:"capacity" doc:"Mbit/s of the network card; absent: unknown"`
	MTU       int    `json:"mtu" cbor:"4,keyasint" max:"capacity"`
}

// String returns a text such as "eth0 (10.0.0.5, 10 Gbit/s, MTU 1500)", or "" for the zero value.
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

// RDMAFacts describe the RDMA devices that a node gives to the gangs of trusted workspaces.
type RDMAFacts struct {
	Link    RDMALink `json:"link,omitempty" cbor:"1,keyasint,omitempty" doc:"absent: gangs get no devices"`
	Devices string   `json:"devices,omitempty" cbor:"2,keyasint,omitempty" max:"message" doc:"names, such as mlx5_0, mlx5_1"`
	Problem string   `json:"problem,omitempty" cbor:"3,keyasint,omitempty" max:"message" doc:"why gangs get no devices although the configuration names workspaces"`
}

// RDMAFor returns the kind of RDMA that the node gives to the gangs of a workspace; empty: none.
func (n *Node) RDMAFor(w *Workspace) RDMALink {
	if !w.IsNamedIn(n.RDMAWorkspaces) {
		return ""
	}
	return n.Facts.RDMA.Link
}
