package pid1

import (
	"slices"

	"golang.org/x/sys/unix"
)

// Lightning's own launcher is the training script itself: it acts as rank 0, and starts the other ranks as its
// children. What happens on SIGTERM depends on which part of Lightning the script uses:
//
//   - The Trainer forwards the signal, and rank 0 may exit while the others are still saving. A second SIGTERM would
//     then raise an exception in the middle of their save, because Lightning's handler tries to reach rank 0.
//   - Fabric leaves SIGTERM to the script, so the other ranks usually don't get it from rank 0.
//
// The two look the same in /proc. So init watches whether the signal arrives (see termWatcher), and sends it to the
// ranks that haven't had it by the time rank 0 exits. This was seen with Lightning 2.6.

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
			r.awaitingTerm.add(child)
		}
	}
}

// signalAbandonedRanks sends SIGTERM to the ranks whose rank 0 has exited without forwarding it.
func (r *stopRound) signalAbandonedRanks(live []process) {
	for i := range live {
		rank := &live[i]
		if !r.awaitingTerm.has(rank) {
			continue
		}

		rankZero := r.signaled[rank.pid].Parent
		if !slices.Contains(r.children[rankZero], rank) {
			delete(r.awaitingTerm, rank.pid)
			r.send(rank, unix.SIGTERM)
		}
	}
}
