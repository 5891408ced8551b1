package pid1

import (
	"slices"

	"golang.org/x/sys/unix"
)

// PyTorch Lightning trains with one process per GPU, called a rank. It needs no separate launcher: the training script
// acts as rank 0, and starts the other ranks as its children. What happens on SIGTERM depends on which part of
// Lightning the script uses:
//
//   - The Trainer forwards the signal, and rank 0 may exit while the others are still saving. A second SIGTERM would
//     then raise an exception in the middle of their save, because Lightning's handler tries to reach rank 0.
//   - Fabric leaves SIGTERM to the script, so the other ranks usually don't get it from rank 0.
//
// The two look the same in /proc. So init watches whether the signal arrives (see termWatcher), and sends it to the
// ranks that haven't had it by the time rank 0 exits. This was seen with Lightning 2.6.

// expectForwarding is called after p has been signaled. If p is rank 0 and its signal was SIGTERM, it may forward that
// to the other ranks. So they're marked as signaled without being sent anything, and init starts watching them.
func (r *stopRound) expectForwarding(p *process) {
	// If one of p's children is rank 0, p is a separate launcher rather than Lightning.
	children := r.children[p.pid]
	launchesRankZero := slices.ContainsFunc(children, func(child *process) bool { return child.localRank == "0" })
	if p.handled != unix.SIGTERM || launchesRankZero {
		return
	}

	for _, child := range children {
		isOtherRank := child.localRank != "" && child.localRank != p.localRank
		hasHandler := child.handled != 0
		if isOtherRank && hasHandler {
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

		// A process gets a new parent when its old one exits.
		rankZeroPID := r.signaled[rank.pid].Parent
		rankZeroExited := !slices.Contains(r.children[rankZeroPID], rank)
		if rankZeroExited {
			delete(r.awaitingTerm, rank.pid)
			r.send(rank, unix.SIGTERM)
		}
	}
}
