package autopilot

import (
	"cmp"
	"slices"
	"time"
)

// MaxClockSkew is how far the leader's clock may be from the median of the servers' clocks. The leader's clock
// timestamps log entries, so it decides when a daily budget rolls over.
const MaxClockSkew = time.Second

// FindBetterLeader returns the voter that should take over from a leader whose clock is wrong. That's the voter with
// the median clock. found is false if the leader's clock is within MaxClockSkew of the median, or if that voter isn't
// fit to lead.
func FindBetterLeader(servers []Server) (better Server, found bool) {
	var voters []Server
	for _, s := range servers {
		answeringVoter := s.IsVoter && s.SilentFor <= 0
		if s.IsLeader || answeringVoter {
			voters = append(voters, s)
		}
	}
	if len(voters) < 3 {
		return Server{}, false // it takes three clocks to tell which one is wrong
	}

	slices.SortStableFunc(voters, func(a, b Server) int { return cmp.Compare(a.ClockOffset, b.ClockOffset) })
	median := voters[len(voters)/2]
	skewed := median.ClockOffset.Abs() > MaxClockSkew // offsets are relative to the leader's clock

	// An unhealthy voter may need minutes to catch up, and Raft accepts no entries during a leadership transfer.
	// A voter that's leaving to become a worker would only hand leadership back, so the current leader removes that
	// voter first.
	canLead := median.HealthyFor > 0 && !median.IsLeaving
	return median, skewed && canLead
}
