package model

import (
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Server describes a server of the Raft cluster as seen by the leader.
type Server struct {
	Node                 string    `json:"node"`
	Name                 string    `json:"name"`
	Address              string    `json:"address,omitempty" doc:"host:port that other nodes connect to"`
	Leader               bool      `json:"leader"`
	Voter                bool      `json:"voter" doc:"whether the server can vote; a nonvoter replicates all data but has no vote yet"`
	Healthy              bool      `json:"healthy" doc:"whether the server is responding to the leader"`
	IsSilent             bool      `json:"silent,omitempty" doc:"whether the server isn't responding and the cause is unknown"`
	Term                 uint64    `json:"term"`
	Index                uint64    `json:"index" doc:"index of the server's last log entry"`
	MissingEntries       uint64    `json:"missing_entries" doc:"number of log entries the server hasn't received yet"`
	ClockOffsetMS        int64     `json:"clock_offset_ms" doc:"offset from the leader's clock"`
	CertificateExpiresAt time.Time `json:"certificate_expires_at,omitzero"`
	Version              string    `json:"version"`
	Message              string    `json:"message,omitempty" doc:"why the server is unhealthy or can't vote"`
}

// RaftGroup identifies the servers that share one Raft log. Creating a cluster starts a new group. So does `berthd
// recover`, which restarts the cluster from a single server. The old and new groups have the same cluster ID,
// certificate authority and node IDs, so servers compare their groups before anything else.
type RaftGroup struct {
	// ID is random.
	ID string `json:"id" cbor:"1,keyasint"`
	// Replaced lists the IDs of earlier groups that this one has replaced through recoveries.
	Replaced []string `json:"replaced,omitempty" cbor:"2,keyasint,omitempty"`
}

// Successor returns a new group with the given ID that replaces g after a recovery.
func (g RaftGroup) Successor(id string) RaftGroup {
	return RaftGroup{ID: id, Replaced: append(slices.Clone(g.Replaced), g.ID)}
}

// HasReplaced reports whether g replaced other in a recovery, which means that other's servers have outdated data.
func (g RaftGroup) HasReplaced(other RaftGroup) bool { return slices.Contains(g.Replaced, other.ID) }

const (
	maxServerAddresses = 16
	defaultServerPort  = "7181"
	maxServerHostLen   = 253 // the longest possible DNS name
)

// dnsName matches a hostname whose last label isn't a number, so that a mistyped IP address doesn't pass as a name.
var dnsName = regexp.MustCompile(`^([a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9])?\.)*[a-z0-9-]*[a-z][a-z0-9-]*\.?$`)

// NormalizeServerAddresses validates the DNS names or IP addresses of servers, and returns them as host:port without
// duplicates.
func NormalizeServerAddresses(field string, addresses []string) (normalized []string, _ error) {
	if len(addresses) > maxServerAddresses {
		return nil, InvalidField(field, "too many addresses (%d, max %d)", len(addresses), maxServerAddresses).
			Advise("Use a single DNS name that resolves to all servers")
	}

	for _, address := range addresses {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			// The address has no port.
			host = strings.TrimSuffix(strings.TrimPrefix(address, "["), "]")
			port = defaultServerPort
		}

		host = strings.ToLower(host)
		portNumber, err := strconv.ParseUint(port, 10, 16)
		if err != nil || portNumber == 0 || !isValidServerHost(host) {
			return nil, InvalidField(field,
				"must be a DNS name or IP address, e.g. berth.example.org or 10.0.0.1:7181 (got %.80q)", address)
		}

		hostPort := net.JoinHostPort(host, port)
		if !slices.Contains(normalized, hostPort) {
			normalized = append(normalized, hostPort)
		}
	}
	return normalized, nil
}

// isValidServerHost reports whether host is a DNS name, or an IP address that other nodes could connect to.
func isValidServerHost(host string) bool {
	if len(host) > maxServerHostLen {
		return false
	}
	if dnsName.MatchString(host) {
		return true
	}

	ip, err := netip.ParseAddr(host)
	return err == nil && !ip.IsUnspecified() && ip.Zone() == ""
}
