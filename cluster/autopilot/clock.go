package autopilot

import (
	"cmp"
	"slices"
	"time"
)

// MaxClockSkew is the largest difference between the leader's clock and the median of the
// servers' clocks. The leader's clock gives log entries their times, and so decides when the
// day of a budget ends.
const MaxClockSkew = time.Second

// FindBetterLeader returns the voter with the median clock if the leader's clock differs
// from that clock by more than MaxClockSkew. Fewer than three clocks don't tell which clock
// is wrong. The voter must be healthy: otherwise the voter may need minutes to catch up, and Raft accepts no
// entries while it hands leadership over. A voter that is to become a worker would hand leadership back, so the present
// leader first removes that voter.
func FindBetterLeader(all []Server) (better Server, found bool) {
	voters := slices.DeleteFunc(slices.Clone(all), func(s Server) bool { return !s.IsLeader && (!s.IsVoter || s.SilentFor > 0) })
	if len(voters) < 3 {
		return Server{}, false
	}
	slices.SortStableFunc(voters, func(a, b Server) int { return cmp.Compare(a.ClockOffset, b.ClockOffset) })
	median := voters[len(voters)/2]
	return median, median.ClockOffset.Abs() > MaxClockSkew && median.HealthyFor > 0 && !median.IsLeaving
}
