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
	voters := slices.DeleteFunc(slices.Clone(all), func(s Server) bool { return !s.IsLeader && (!s.IsVoter || s.SilentFor > 0) })
	if len(voters) < 3 {
		return Server{}, false // it takes three clocks to tell which one is wrong
	}

	slices.SortStableFunc(voters, func(a, b Server) int { return cmp.Compare(a.ClockOffset, b.ClockOffset) })
	median := voters[len(voters)/2]
	return median, median.ClockOffset.Abs() > MaxClockSkew && median.HealthyFor > 0 && !median.IsLeaving
}
