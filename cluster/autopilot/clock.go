package autopilot

import (
	"cmp"
	"slices"
	"time"
)

// MaxClockSkew is how far the leader's clock may be from the median of the servers' clocks. The leader's clock
// timestamps log entries, so it decides when a daily budget rolls over.
const MaxClockSkew = time.Second

// FindBetterLeader returns the voter with the median clock, if the leader's clock is more than MaxClockSkew away
// from it and that voter can take over.
func FindBetterLeader(all []Server) (better Server, found bool) {
	var voters []Server
	for _, s := range all {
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
	skewed := median.ClockOffset.Abs() > MaxClockSkew

	// An unhealthy voter may need minutes to catch up, and Raft accepts no entries during a leadership transfer.
	// A voter that's becoming a worker would only hand leadership back, so the current leader removes it first.
	canLead := median.HealthyFor > 0 && !median.IsLeaving
	return median, skewed && canLead
}
