// Package autopilot decides which servers vote and whether the leader should be replaced. It only makes decisions; the
// leader gathers the inputs and changes the Raft configuration.
//
// There are two lists of servers. A server is "in the cluster" if the replicated state lists it, and "in Raft" if the
// Raft configuration does. Autopilot makes the second list follow the first. A worker is a node that takes no part in
// Raft.
package autopilot

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/internal/words"
)

// MaxVoters limits the number of voters, because every write waits for a majority of them.
// Any additional servers are on standby.
const MaxVoters = 5

// deadAfter is how long a voter must be silent before it can lose its vote to a healthy server.
const deadAfter = time.Minute

// Server is what the leader knows about a server.
type Server struct {
	// ID is the server's Raft ID.
	ID string
	// Address is the address in the replicated state, or empty if the server was removed from the cluster. If
	// IsReplaced is set, it's a placeholder.
	Address string
	// RaftAddress is the address in the Raft configuration, or empty if the server isn't in it.
	RaftAddress string

	IsVoter  bool
	IsLeader bool
	// IsLeaving is set if a cluster admin has asked for the server to become a worker.
	IsLeaving bool
	// IsReplaced is set if the server lost its log and rejoined under a new ID. This ID will never answer again.
	IsReplaced bool

	// HealthyFor is how long the server has been answering and keeping up, or zero if it isn't healthy.
	HealthyFor time.Duration
	// SilentFor is the time since the server last answered, or zero if it's answering now.
	SilentFor time.Duration
	// ClockOffset is how far the server's clock is from the leader's.
	ClockOffset time.Duration
	// MissingEntries is how many log entries the server is behind the leader.
	MissingEntries uint64
	// DivergedAt is the log index at which the server found its state to be wrong and stopped, or zero if it hasn't.
	DivergedAt uint64
}

func (s *Server) isInCluster() bool { return s.Address != "" }
func (s *Server) isInRaft() bool    { return s.RaftAddress != "" }

// isLiveVoter reports whether s is a voter that's answering, or has been silent for less than deadAfter.
func (s *Server) isLiveVoter() bool { return s.IsVoter && s.SilentFor < deadAfter }

// Change is a single change to the Raft configuration or leadership. The zero value changes nothing.
type Change struct {
	Kind    ChangeKind
	ID      string // the server's Raft ID
	Address string // the server's address in the Raft configuration
}

// ChangeKind says what a Change does. Its value appears in log messages.
type ChangeKind string

// The kinds of changes.
const (
	NoChange      ChangeKind = ""
	AddNonvoter   ChangeKind = "add as non-voter"
	UpdateAddress ChangeKind = "update address"
	Promote       ChangeKind = "promote to voter"
	Demote        ChangeKind = "demote to non-voter"
	Remove        ChangeKind = "remove server"
	HandOver      ChangeKind = "transfer leadership"
)

// NextChange returns the next step toward an odd number of healthy voters, up to MaxVoters. Every step leaves a
// majority of the voters reachable. A server gets a vote once it has been healthy for stabilizationTime.
//
// A dead voter is demoted only if that lets the cluster tolerate more failures. Otherwise it stays, because fewer
// voters would mean fewer copies of each new entry.
func NextChange(servers []Server, stabilizationTime time.Duration) Change {
	if faultTolerance(servers, isVoter) < 0 {
		return Change{} // no change can be committed
	}

	ranked := slices.Clone(servers)
	slices.SortFunc(ranked, compareRank)

	if change := retireReplacedIDs(ranked); change.Kind != NoChange {
		return change
	}
	for _, s := range ranked {
		if change := followCluster(ranked, &s, stabilizationTime); change.Kind != NoChange {
			return change
		}
	}
	if change := replaceLeavingLeader(ranked, stabilizationTime); change.Kind != NoChange {
		return change
	}
	return balanceVotes(ranked, stabilizationTime)
}

// retireReplacedIDs returns the next step toward freeing the address of a replaced ID. The server's new ID needs that
// address, and Raft allows each address only once.
func retireReplacedIDs(servers []Server) Change {
	for _, s := range servers {
		if !s.IsReplaced {
			continue
		}
		if !s.IsVoter {
			return Change{Remove, s.ID, s.RaftAddress}
		}
		// The old ID keeps its vote until another server is ready for it, and waits at a placeholder address.
		if s.Address != s.RaftAddress {
			return Change{UpdateAddress, s.ID, s.Address}
		}
	}
	return Change{}
}

// followCluster returns the next step toward making the membership and address of s in Raft match the replicated state.
// ranked must be sorted by compareRank.
func followCluster(ranked []Server, s *Server, stabilizationTime time.Duration) Change {
	belongsInRaft := s.isInCluster() && !s.IsLeaving
	address := uniqueAddress(ranked, s)

	if !s.isInRaft() {
		if belongsInRaft && s.SilentFor == 0 {
			return Change{AddNonvoter, s.ID, address}
		}
		return Change{}
	}

	if !belongsInRaft && canRemove(ranked, s) {
		return removeOrReplace(ranked, s, stabilizationTime)
	}
	if s.isInCluster() && address != s.RaftAddress {
		return Change{UpdateAddress, s.ID, address}
	}
	return Change{}
}

// canRemove reports whether the cluster would keep its leader and its quorum without s.
func canRemove(servers []Server, s *Server) bool {
	if s.IsLeader {
		return false
	}
	return !s.IsVoter || hasQuorumWithout(servers, s.ID)
}

// removeOrReplace returns the next step for a server that's leaving, or no change if it has to wait. A working voter
// stays until its successor has been promoted, so that fault tolerance never drops. ranked must be sorted by
// compareRank.
func removeOrReplace(ranked []Server, s *Server, stabilizationTime time.Duration) Change {
	successorIndex := slices.IndexFunc(ranked, mayVoteSoon)
	workingVoter := s.IsVoter && s.isInCluster() && s.SilentFor <= 0
	successorVotes := countVoters(ranked)%2 == 0 // promoting a successor makes the usually odd count even
	waitsForSuccessor := workingVoter && successorIndex >= 0 && !successorVotes
	if !waitsForSuccessor {
		return Change{Remove, s.ID, s.RaftAddress}
	}

	successor := ranked[successorIndex]
	if successor.isInRaft() && successor.HealthyFor >= stabilizationTime {
		return Change{Promote, successor.ID, successor.RaftAddress}
	}
	return Change{}
}

// mayVoteSoon reports whether s is a non-voter that's staying in the cluster and isn't dead.
func mayVoteSoon(s Server) bool {
	return !s.IsVoter && !s.IsLeaving && s.isInCluster() && s.SilentFor < deadAfter
}

// uniqueAddress returns the address to use for s in the Raft configuration. Raft rejects duplicates, but servers can
// swap addresses or take over the address of a lost server. So while the configuration lists another server at the
// same address, the result has the form "ID@host:port".
func uniqueAddress(servers []Server, s *Server) string {
	for _, other := range servers {
		if other.ID != s.ID && other.RaftAddress == s.Address {
			return s.ID + "@" + s.Address
		}
	}
	return s.Address
}

// HostPort strips the "ID@" prefix, if any, from an address in the Raft configuration.
func HostPort(raftAddress string) string {
	if i := strings.LastIndex(raftAddress, "@"); i >= 0 {
		return raftAddress[i+1:]
	}
	return raftAddress
}

// replaceLeavingLeader returns the next step toward a new leader, if the current one is becoming a worker. The new
// leader then removes the old one. ranked must be sorted by compareRank.
func replaceLeavingLeader(ranked []Server, stabilizationTime time.Duration) Change {
	if !slices.ContainsFunc(ranked, func(s Server) bool { return s.IsLeader && s.IsLeaving }) {
		return Change{}
	}

	// Hand over to the best healthy server that's staying. If that's a non-voter, it needs a vote first.
	for _, s := range ranked {
		canLead := s.isInCluster() && s.isInRaft() && !s.IsLeaving && s.HealthyFor != 0
		if !canLead {
			continue
		}
		if s.IsVoter {
			return Change{HandOver, s.ID, s.RaftAddress}
		}
		if s.HealthyFor >= stabilizationTime {
			return Change{Promote, s.ID, s.RaftAddress}
		}
	}
	return Change{}
}

// balanceVotes returns the next step toward the voters that chooseVoters picks. ranked must be sorted by compareRank.
func balanceVotes(ranked []Server, stabilizationTime time.Duration) Change {
	chosen := chooseVoters(ranked, stabilizationTime)
	isChosen := func(s *Server) bool { return chosen[s.ID] }

	// Keep an odd number of voters as it is, unless the chosen ones would tolerate more failures.
	improves := faultTolerance(ranked, isChosen) > faultTolerance(ranked, isVoter)
	if !improves && countVoters(ranked)%2 == 1 {
		return Change{}
	}

	canDemote := func(s *Server) bool {
		return s.IsVoter && !chosen[s.ID] && canRemove(ranked, s)
	}

	// Demote silent voters first, then promote the new voters, and only then demote voters that are answering.
	for _, s := range ranked {
		if s.SilentFor > 0 && canDemote(&s) {
			return Change{Demote, s.ID, s.RaftAddress}
		}
	}

	for _, s := range ranked {
		if !s.IsVoter && chosen[s.ID] {
			return Change{Promote, s.ID, s.RaftAddress}
		}
	}

	if countVoters(ranked) == 2 && slices.ContainsFunc(ranked, mayVoteSoon) {
		// Wait for the third server. With a single voter, new entries would have only one copy until then.
		return Change{}
	}
	for _, s := range ranked {
		if s.SilentFor <= 0 && canDemote(&s) {
			return Change{Demote, s.ID, s.RaftAddress}
		}
	}
	return Change{}
}

// compareRank orders servers by their priority for a vote: the leader, live voters, non-voters, and then dead
// voters. Within each group, the server that has been healthy the longest comes first.
func compareRank(a, b Server) int {
	rank := func(s Server) int {
		switch {
		case s.IsLeader:
			return 0
		case s.isLiveVoter():
			return 1
		case !s.IsVoter:
			return 2
		}
		return 3
	}
	return cmp.Or(
		cmp.Compare(rank(a), rank(b)),
		cmp.Compare(b.HealthyFor, a.HealthyFor),
		cmp.Compare(a.ID, b.ID),
	)
}

// chooseVoters returns the IDs of the servers that should vote. ranked must be sorted by compareRank.
func chooseVoters(ranked []Server, stabilizationTime time.Duration) map[string]bool {
	var candidates []string
	for _, s := range ranked {
		stable := s.HealthyFor >= stabilizationTime
		if s.isInCluster() && s.isInRaft() && (s.isLiveVoter() || stable) {
			candidates = append(candidates, s.ID)
		}
	}

	count := min(len(candidates), MaxVoters)
	if count%2 == 0 && count > 0 {
		count-- // an even number of voters tolerates no more failures than the odd number below it
	}

	chosen := map[string]bool{}
	for _, id := range candidates[:count] {
		chosen[id] = true
	}
	return chosen
}

func isVoter(s *Server) bool { return s.IsVoter }

func countVoters(servers []Server) (n int) {
	for _, s := range servers {
		if s.IsVoter {
			n++
		}
	}
	return n
}

// faultTolerance returns how many more voters can fail before the quorum is lost, or a negative number if it's
// already lost. The voters are the servers for which votes returns true.
func faultTolerance(servers []Server, votes func(*Server) bool) int {
	voters := 0
	answering := 0
	for i := range servers {
		if votes(&servers[i]) {
			voters++
			if servers[i].SilentFor == 0 {
				answering++
			}
		}
	}

	quorum := voters/2 + 1
	return answering - quorum
}

// hasQuorumWithout reports whether the other voters would have a quorum if the server with this ID were removed.
func hasQuorumWithout(servers []Server, id string) bool {
	return faultTolerance(servers, func(s *Server) bool { return s.IsVoter && s.ID != id }) >= 0
}

// WhyNoVote explains to an operator why s isn't a voter. It returns "" if s is one.
func WhyNoVote(s *Server, servers []Server, stabilizationTime time.Duration) string {
	switch {
	case s.IsVoter:
		return ""
	case s.SilentFor > 0:
		return fmt.Sprintf("no response for %s", words.Duration(s.SilentFor))
	case !s.isInRaft():
		return "joining"
	case s.HealthyFor == 0:
		return fmt.Sprintf("catching up (log lag: %d)", s.MissingEntries)
	case s.HealthyFor < stabilizationTime:
		return fmt.Sprintf("healthy for %s; can become a voter after %s",
			words.Duration(s.HealthyFor), words.Duration(stabilizationTime))
	case countVoters(servers) >= MaxVoters:
		return fmt.Sprintf("standby (the cluster already has %d voters)", MaxVoters)
	}
	return "waiting for another server to keep the number of voters odd"
}
