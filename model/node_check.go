package model

import (
	"net/netip"
	"time"
)

// CheckStatus is the result of a Check.
type CheckStatus string

const (
	CheckOK   CheckStatus = "ok"
	CheckWarn CheckStatus = "warn"
	CheckFail CheckStatus = "fail"
)

// Check is one requirement or recommendation for a host, and whether the host meets it.
type Check struct {
	Name    string      `json:"name"`
	Status  CheckStatus `json:"status"`
	Message string      `json:"message"`
	Fix     string      `json:"fix,omitempty" doc:"suggested fix"`
}

// NetworkCheckRequest asks for a test of the path that the packets of gangs take between two nodes.
type NetworkCheckRequest struct {
	With string `json:"with" doc:"name or ID of the other node"`
}

// NetworkCheck has the result of a test of the path between two nodes.
type NetworkCheck struct {
	Directions []PathDirection `json:"directions" doc:"results for each direction, outbound first"`
}

// PathDirection is the result of a test for the packets from one node to another.
type PathDirection struct {
	From            string           `json:"from" doc:"name of the sending node"`
	To              string           `json:"to" doc:"name of the receiving node"`
	FromInterface   NetworkInterface `json:"from_interface" doc:"network interface and IP address that the sending node uses to reach the receiver"`
	ToInterface     NetworkInterface `json:"to_interface" doc:"network interface that the receiving node uses to reach the sender"`
	Port            int              `json:"port" doc:"UDP port for gang traffic"`
	PacketBytes     int              `json:"packet_bytes" doc:"max IP packet size between ranks"`
	BitsPerSecond   int64            `json:"bits_per_second,omitempty" doc:"combined throughput of four TCP connections; omitted if not measured"`
	RoundTripMicros int64            `json:"round_trip_microseconds,omitempty" doc:"median round-trip time; omitted if the node didn't respond"`
	Failure         string           `json:"failure,omitempty" doc:"why gangs can't use this path and how to fix it; omitted if the path works"`
}

// PathStep is a step of a test of the path between two nodes.
type PathStep string

// The steps of a test of a path, in their order.
const (
	PathStepOpen  PathStep = "open"  // attach a network, and answer the other node
	PathStepProbe PathStep = "probe" // send single packets, and wait for their echoes
	PathStepSend  PathStep = "send"  // measure the bandwidth
	PathStepClose PathStep = "close" // remove the network
)

// PathTestRequest asks a node for a step of a test of a path.
type PathTestRequest struct {
	Test        string        `json:"test"` // random id
	Step        PathStep      `json:"step"`
	Hosts       [2]netip.Addr `json:"hosts"`                  // gang addresses of both nodes
	Rank        int           `json:"rank"`                   // index of the asked node in Hosts
	PacketBytes int           `json:"packet_bytes,omitempty"` // size of a full-size probe
}

// PathTestAnswer has the result of a step. The comment of each field names its step.
type PathTestAnswer struct {
	Interface     NetworkInterface `json:"interface,omitzero"`        // open: towards the other node
	GangPort      int              `json:"gang_port,omitempty"`       // open
	PacketBytes   int              `json:"packet_bytes,omitempty"`    // open: MTU of a rank of a gang
	RoundTrip     time.Duration    `json:"round_trip,omitempty"`      // probe: of small probes; 0: no echo
	HasFullEcho   bool             `json:"has_full_echo,omitempty"`   // probe: a full-size probe has got an echo
	BitsPerSecond int64            `json:"bits_per_second,omitempty"` // send
	HasReceived   bool             `json:"has_received,omitempty"`    // close: a probe of the other node has arrived
}
