package state

import (
	"fmt"
	"slices"
	"strings"

	"pgregory.net/rapid"

	"berth/model"
)

// gangAddressOf returns the usual address of a node in tests: 10.0.0.2 for n2.
func gangAddressOf(node string) string {
	host := hostOf(node)
	return fmt.Sprint("10.0.0.", host[len(host)-1]-'0')
}

// gangAddress parses address=IP or address=none in the report of a node.
func (l *line) gangAddress() string {
	return strings.TrimPrefix(l.get("address", gangAddressOf(l.word(0))), "none")
}

// showPeers prints the ranks of a gang as a run knows them.
func showPeers(r *model.Run) (out string) {
	for _, m := range r.Ranks {
		out += fmt.Sprintf("%s (%s) on %s at %q, VNI %d\n", m.Name, m.Run, m.NodeName, m.Address, m.VNI)
	}
	return out
}

// gangNetworksApart: no VNI belongs to two ranks, and the ranks that an active run knows never change.
func gangNetworksApart(before, after View, _ Command) error {
	owners := map[uint32]string{}
	for r := range after.AllRuns() {
		old := before.Run(r.ID)
		if old != nil && old.Phase.IsActive() && r.Phase.IsActive() && old.Epoch == r.Epoch && !slices.Equal(old.Ranks, r.Ranks) {
			return fmt.Errorf("the members of run %s have changed from %v to %v", r.ID, old.Ranks, r.Ranks)
		}
		if len(r.Ranks) > 0 && (len(r.Ranks) != r.Size || r.Ranks[r.Rank].Run != r.ID || r.Ranks[r.Rank].Node != r.Node) {
			return fmt.Errorf("run %s on %s is member %d of %d, but knows the members %v", r.ID, r.Node, r.Rank, r.Size, r.Ranks)
		}
		for _, m := range r.Ranks {
			if other, ok := owners[m.VNI]; ok && other != m.Run || m.VNI == 0 || m.VNI > model.MaxRankVNI {
				return fmt.Errorf("run %s has VNI %d, which is invalid or belongs to %q", m.Run, m.VNI, other)
			}
			owners[m.VNI] = m.Run
		}
	}
	return nil
}

// silentRanks parses silent=RANK in the report of a run.
func (l *line) silentRanks() (ranks []int) {
	for _, rank := range l.all("silent") {
		ranks = append(ranks, int(number(l.t, rank)))
	}
	return ranks
}

// droppedMTU parses dropped-mtu=BYTES in the report of a run.
func (l *line) droppedMTU() int {
	values := l.all("dropped-mtu")
	if len(values) == 0 {
		return 0
	}
	return int(number(l.t, values[0]))
}

// showGangWaits prints what each rank of a gang waits for.
func showGangWaits(v View, group string) (out string) {
	for _, r := range v.Gang(group) {
		if r.GangWait == "" {
			out += r.ID + " may start\n"
			continue
		}
		out += fmt.Sprintf("%s waits for the %s", r.ID, r.GangWait)
		for _, m := range MissingRanks(v, r) {
			out += ", misses " + m.ID
		}
		if !r.GangDeadline.IsZero() {
			out += ", until " + r.GangDeadline.Format("15:04:05")
		}
		out += "\n"
	}
	return out
}

// readyRank reports a step of a rank that waits for its gang.
func (m *modelRun) readyRank(t *rapid.T, run *model.Run) {
	report := model.RunReport{Run: run.ID, Epoch: run.Epoch, Phase: model.PhasePulling, Reason: model.ReasonWaitingForGang}
	if run.GangWait == model.GangAwaitsPings {
		report.Reason = model.ReasonGangConnected
	}
	if rarely(t, "unreachable") {
		report.Phase, report.Reason, report.UnreachableRanks = model.PhaseStopped, model.ReasonGangUnreachable, []int{upTo(t, 3, "rank")}
	}
	m.report(t, run.Node, func(r *model.Report) { r.Runs = []model.RunReport{report} })
}

// gangsStartTogether: all ranks have the same wait. The wait ends if and only if all ranks reach each other or a
// rank has started.
func gangsStartTogether(before, after View, cmd Command) error {
	_, isRestore := cmd.(*RestoreSnapshot)
	for r := range after.AllRuns() {
		if len(r.Ranks) == 0 || !r.Phase.IsActive() || isStoppingOrUnsuccessful(r) {
			continue
		}
		var all []*model.Run
		for _, m := range r.Ranks {
			if other := after.Run(m.Run); other != nil {
				all = append(all, other)
			}
		}
		isConnected := func(m *model.Run) bool {
			n := after.Node(m.Node)
			return m.Reason == model.ReasonGangConnected && n != nil && n.Ready && n.Reachable
		}
		hasBegun := func(m *model.Run) bool { return hasStarted(m) || m.Phase == model.PhaseSucceeded }
		mayStart, old := every(all, isConnected) || slices.ContainsFunc(all, hasBegun), before.Run(r.ID)
		switch {
		case !every(all, func(m *model.Run) bool { return m.GangWait == r.GangWait }):
			return fmt.Errorf("run %s waits for %q, and other members don't", r.ID, r.GangWait)
		case isRestore:
		case r.GangWait != "" && every(all, isConnected):
			return fmt.Errorf("run %s waits although all members are ready", r.ID)
		case r.GangWait == "" && !mayStart && (old == nil || len(old.Ranks) == 0 || old.GangWait != ""):
			return fmt.Errorf("run %s may start before the other members are ready: %v", r.ID, phasesOf(all))
		case r.GangWait != "" && old != nil && len(old.Ranks) > 0 && old.GangWait == "":
			return fmt.Errorf("run %s waits again", r.ID)
		}
	}
	return nil
}
