package model

import (
	"net/netip"
	"time"
)

// GangNetwork describes the network that connects the containers (ranks) of a distributed job (a gang).
type GangNetwork struct {
	Summary  string        `json:"summary"`
	Ranks    []RankAddress `json:"jobs,omitempty" doc:"addresses, ordered by rank"`
	Warnings []string      `json:"warnings,omitempty" doc:"warnings about nodes that have a faster interface available"`
}

// RankAddress says where a rank can be reached by the other ranks in its gang.
type RankAddress struct {
	Name      string           `json:"name" doc:"the rank's hostname on the gang network"`
	NodeName  string           `json:"node_name"`
	Address   string           `json:"address,omitempty" doc:"IP address that the node used for traffic between ranks when the job was scheduled; omitted if all ranks are on one node"`
	Interface NetworkInterface `json:"interface,omitzero" doc:"node interface with this address, if known"`
}

// MaxRankVNI is the highest VXLAN network identifier (VNI) that a rank can have. A VNI is 24 bits long.
const MaxRankVNI = 1<<24 - 1

// ParseGangAddress parses NodeFacts.GangAddress. ok is true only for a unicast IPv4 address that other nodes can send
// gang traffic to, which rules out loopback and link-local addresses.
func ParseGangAddress(text string) (address netip.Addr, ok bool) {
	address, err := netip.ParseAddr(text)
	return address, err == nil && address.Is4() && address.IsGlobalUnicast()
}

// FailedPath records that the network between two nodes failed, so that gangs aren't scheduled across them. Each of the
// two nodes has an entry for the other, and the pair is avoided only while both entries are valid.
type FailedPath struct {
	// Node is the ID of the other node.
	Node string `cbor:"1,keyasint"`
	// Address is the other node's address. The entry no longer applies if the address changes.
	Address string `cbor:"2,keyasint"`
	// Until is when the entry expires.
	Until time.Time `cbor:"3,keyasint"`
	// DroppedMTU is set if the path drops only large packets, and holds the MTU that it should have supported. It's 0
	// if the path drops small packets too.
	DroppedMTU int `cbor:"4,keyasint,omitempty"`
}

// FailedPathDuration is how long a FailedPath stays valid.
const FailedPathDuration = time.Hour
