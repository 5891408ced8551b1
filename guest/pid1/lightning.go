package pid1

import (
	"slices"

	"golang.org/x/sys/unix"
)

// Lightning's own launcher is the training script itself: it acts as rank 0, starts the other ranks as its children,
// and forwards SIGTERM to them. It may exit while they're still saving. They would then look like programs that have
// yet to be signaled, but a second SIGTERM raises an exception in the middle of their save, because Lightning's handler
// tries to reach rank 0. This was seen with Lightning 2.6.

// expectForwarding counts the ranks that p has started as signaled, if p is rank 0 and has just been sent SIGTERM.
func (r *stopRound) expectForwarding(p *process) {
	children := r.children[p.pid]
	launchesRankZero := slices.ContainsFunc(children, func(child *process) bool { return child.localRank == "0" })
	if p.handled != unix.SIGTERM || launchesRankZero {
		return
	}

	for _, child := range children {
		isOtherRank := child.localRank != "" && child.localRank != p.localRank
		if isOtherRank && child.handled != 0 {
			r.signaled[child.pid] = *child
		}
	}
}
