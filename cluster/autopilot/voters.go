// Package autopilot decides which servers vote and whether the leader should be replaced. It only makes decisions; the
// leader gathers the inputs and changes the Raft configuration.
package autopilot

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/internal/words"
)

// MaxVoters is the largest number of voters: each write waits for more than half of them.
// Further servers are spares.
const MaxVoters = 5

// deadAfter is how long a voter must be silent before it can lose its vote to a healthy server.
const deadAfter = time.Minute

// Server is what the leader knows of a server.
type Server struct {
	ID             string // in Raft
	Address        string // from the replicated state; empty: the server was removed from the cluster
	RaftAddress    string // from Raft's configuration; empty: not in the configuration
	IsVoter        bool
	IsLeader       bool
	IsLeaving      bool          // a cluster admin has ordered that the server becomes a worker
	IsReplaced     bool          // the server has lost its log and continues under another id; this id never answers again
	HealthyFor     time.Duration // how long the server has answered and kept up; 0: not healthy
	SilentFor      time.Duration // time since the last answer; 0: the server answers
	ClockOffset    time.Duration // difference to the leader's clock
	MissingEntries uint64        // log entries on the leader and not on the server
	DivergedAt     uint64        // index at which the server had a wrong state and stopped; 0: none
}

func (s *Server) isInCluster() bool { return s.Address != "" }
func (s *Server) isInRaft() bool    { return s.RaftAddress != "" }

// Change is one step towards the right voters. The zero value changes nothing.
type Change struct {
	Kind    ChangeKind
	ID      string // of the server
	Address string // of the server, for Raft's configuration
}

// ChangeKind is the kind of a Change, as text for the log.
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

// NextChange returns the next step towards an odd number of healthy voters, at most MaxVoters. After each step a
// majority of the voters answers. A server gets a vote after being healthy for stabilizationTime. A dead voter loses its
// vote only if the cluster then tolerates more failures. Otherwise it stays, because fewer voters would mean fewer
// copies of each new entry.
func NextChange(all []Server, stabilizationTime time.Duration) Change {
	if faultTolerance(all, isVoter) < 0 {
		return Change{} // no change can be committed
	}

	all = slices.Clone(all)
	slices.SortFunc(all, compareRank)

	// Handle replaced ids first. The server's new id needs the same address, and Raft allows each address only once.
	for _, s := range all {
		switch {
		case s.IsReplaced && !s.IsVoter:
			return Change{Remove, s.ID, s.RaftAddress}
		case s.IsReplaced && s.Address != s.RaftAddress:
			return Change{UpdateAddress, s.ID, s.Address}
		}
	}

	for _, s := range all {
		address := uniqueAddress(all, &s)
		mustLeaveRaft := s.isInRaft() && (!s.isInCluster() || s.IsLeaving)
		switch {
		case mustLeaveRaft && !s.IsLeader && (!s.IsVoter || hasQuorumWithout(all, s.ID)):
			if change := removeOrReplace(all, &s, stabilizationTime); change.Kind != NoChange {
				return change
			}
		case s.isInCluster() && !s.isInRaft() && s.SilentFor == 0 && !s.IsLeaving:
			return Change{AddNonvoter, s.ID, address}
		case s.isInCluster() && s.isInRaft() && address != s.RaftAddress:
			return Change{UpdateAddress, s.ID, address}
		}
	}
	return cmp.Or(replaceLeavingLeader(all, stabilizationTime), balanceVotes(all, stabilizationTime))
}

// removeOrReplace returns the next step for a server that leaves. A working voter stays until its successor votes, so
// that the cluster tolerates as many failures as before at each moment. ranked is sorted by compareRank.
func removeOrReplace(ranked []Server, s *Server, stabilizationTime time.Duration) Change {
	i := slices.IndexFunc(ranked, mayVoteSoon)
	switch {
	case i < 0 || !s.IsVoter || !s.isInCluster() || s.SilentFor > 0 || countVoters(ranked)%2 == 0:
		return Change{Remove, s.ID, s.RaftAddress}
	case ranked[i].isInRaft() && ranked[i].HealthyFor >= stabilizationTime:
		return Change{Promote, ranked[i].ID, ranked[i].RaftAddress}
	}
	return Change{}
}

// mayVoteSoon reports whether a server without a vote stays in the cluster and isn't dead.
func mayVoteSoon(s Server) bool {
	return !s.IsVoter && !s.IsLeaving && s.isInCluster() && s.SilentFor < deadAfter
}

// uniqueAddress returns the address of a server for Raft's configuration. Raft allows no duplicates, but servers can swap
// their addresses, or take the address of a lost server. While another server has the address in the configuration,
// the address gets the id as a prefix.
func uniqueAddress(all []Server, s *Server) string {
	if slices.ContainsFunc(all, func(other Server) bool { return other.ID != s.ID && other.RaftAddress == s.Address }) {
		return s.ID + "@" + s.Address
	}
	return s.Address
}

// HostPort returns an address from Raft's configuration without the prefix of uniqueAddress.
func HostPort(raftAddress string) string { return raftAddress[strings.LastIndex(raftAddress, "@")+1:] }

// replaceLeavingLeader returns the next step towards another leader if the leader is to become a worker. The next
// leader then removes the server. ranked is sorted by compareRank.
func replaceLeavingLeader(ranked []Server, stabilizationTime time.Duration) Change {
	if !slices.ContainsFunc(ranked, func(s Server) bool { return s.IsLeader && s.IsLeaving }) {
		return Change{}
	}

	for _, s := range ranked {
		switch {
		case s.IsLeaving || !s.isInCluster() || !s.isInRaft() || s.HealthyFor == 0:
		case s.IsVoter:
			return Change{HandOver, s.ID, s.RaftAddress}
		case s.HealthyFor >= stabilizationTime:
			return Change{Promote, s.ID, s.RaftAddress}
		}
	}
	return Change{}
}

// balanceVotes returns the next step towards the voters of chooseVoters. all is sorted by compareRank.
func balanceVotes(all []Server, stabilizationTime time.Duration) Change {
	chosen := chooseVoters(all, stabilizationTime)
	isChosen := func(s *Server) bool { return chosen[s.ID] }
	if faultTolerance(all, isChosen) <= faultTolerance(all, isVoter) && countVoters(all)%2 == 1 {
		return Change{}
	}

	// First silent voters lose their votes, then new servers get votes, then answering voters
	// lose votes.
	for _, silent := range []bool{true, false} {
		if !silent && countVoters(all) == 2 && slices.ContainsFunc(all, mayVoteSoon) {
			break // with one voter, new entries would have only one copy until the third server votes
		}

		for _, s := range all {
			if s.IsVoter && !chosen[s.ID] && !s.IsLeader && (s.SilentFor > 0) == silent && hasQuorumWithout(all, s.ID) {
				return Change{Demote, s.ID, s.RaftAddress}
			}
		}

		for _, s := range all {
			if !s.IsVoter && chosen[s.ID] {
				return Change{Promote, s.ID, s.RaftAddress}
			}
		}
	}
	return Change{}
}

// compareRank sorts servers by priority for a vote: the leader, live voters, nonvoters, dead
// voters. Within a group, the longest healthy server comes first.
func compareRank(a, b Server) int {
	rank := func(s Server) int {
		switch {
		case s.IsLeader:
			return 0
		case s.IsVoter && s.SilentFor < deadAfter:
			return 1
		case !s.IsVoter:
			return 2
		}
		return 3
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(b.HealthyFor, a.HealthyFor), cmp.Compare(a.ID, b.ID))
}

// chooseVoters returns the ids of the future voters. ranked is sorted by compareRank.
func chooseVoters(ranked []Server, stabilizationTime time.Duration) map[string]bool {
	var candidates []string
	for _, s := range ranked {
		if s.isInCluster() && s.isInRaft() && (s.IsVoter && s.SilentFor < deadAfter || s.HealthyFor >= stabilizationTime) {
			candidates = append(candidates, s.ID)
		}
	}

	n := min(len(candidates), MaxVoters)
	if n%2 == 0 && n > 0 {
		n--
	}

	chosen := map[string]bool{}
	for _, id := range candidates[:n] {
		chosen[id] = true
	}
	return chosen
}

func isVoter(s *Server) bool { return s.IsVoter }

func countVoters(all []Server) (n int) {
	for _, s := range all {
		if s.IsVoter {
			n++
		}
	}
	return n
}

// faultTolerance returns how many more voters may fail; negative: there is no quorum. votes
// selects the voters.
func faultTolerance(all []Server, votes func(*Server) bool) int {
	voters := 0
	answering := 0
	for i := range all {
		if votes(&all[i]) {
			voters++
			if all[i].SilentFor == 0 {
				answering++
			}
		}
	}
	return answering - (voters/2 + 1)
}

// hasQuorumWithout reports whether the remaining voters have a quorum without a server.
func hasQuorumWithout(all []Server, id string) bool {
	return faultTolerance(all, func(s *Server) bool { return s.IsVoter && s.ID != id }) >= 0
}

// WhyNoVote tells an operator why a server has no vote; empty: the server votes.
func WhyNoVote(s *Server, all []Server, stabilizationTime time.Duration) string {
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
		return fmt.Sprintf("healthy for %s; can become a voter after %s", words.Duration(s.HealthyFor), words.Duration(stabilizationTime))
	case countVoters(all) >= MaxVoters:
		return fmt.Sprintf("standby (the cluster already has %d voters)", MaxVoters)
	}
	return "waiting for another server to keep the number of voters odd"
}
