package leader

import (
	"bytes"
	"fmt"
	"time"

	"berth/model"
	"berth/state"
)

// promises records what the state has promised to runs and budgets.
type promises struct {
	granted       map[string]int64 // largest lifetime that was granted to a run, in ms
	hadDeadline   map[string]bool  // runs that had a deadline at some time
	hadNoDeadline map[string]bool  // runs that lived without a deadline at some time
	placed        map[string]time.Time
	reported      map[string]bool  // runs with a counted violation
	usage         map[string]int64 // spent and reserved money of each budget
	limits        map[string]int64 // highest limit of each budget so far, for all days together
}

func newPromises() promises {
	return promises{granted: map[string]int64{}, hadDeadline: map[string]bool{},
		hadNoDeadline: map[string]bool{}, reported: map[string]bool{}, placed: map[string]time.Time{},
		usage: map[string]int64{}, limits: map[string]int64{}}
}

func (w *world) violation(count *int, run, format string, args ...any) {
	if w.promises.reported[run] {
		return
	}
	w.promises.reported[run] = true
	*count++
	w.report("run %s: "+format, append([]any{run}, args...)...)
}

// slack is the time that a run may live beyond its end: until KILL has worked.
const slack = maxKillTime + 100*time.Millisecond

// checkEntry checks the changes of one entry.
func (w *world) checkEntry(before, after state.View, cmd state.Command) {
	w.checkBudgets(after)
	for _, n := range w.nodes {
		for _, p := range n.sortedProcesses() {
			if p.alive {
				w.checkAlive(after, p, fmt.Sprintf("%T", cmd))
			}
		}
		for run := range after.NodeRuns(n.id) {
			w.recordPromises(after, run)
		}
	}
	expiry, ok := cmd.(*state.ExpireLeases)
	if !ok {
		return
	}
	for _, e := range expiry.Runs {
		if before.Run(e.Run).Phase.IsTerminal() || !after.Run(e.Run).Phase.IsTerminal() {
			continue
		}
		w.found.expired++
		if !w.promises.hadDeadline[e.Run] {
			w.violation(&w.found.endedWithoutDeadline, e.Run, "it expired and had no deadline")
		}
	}
}

// checkBudgets checks that no entry raises spent and reserved money above the budget's limit.
func (w *world) checkBudgets(view state.View) {
	for _, id := range []string{"ws0", "ws1"} {
		if view.Workspace(id) == nil {
			continue
		}
		for _, b := range view.Costs(view.At()).WorkspaceUsage(id).Budgets {
			name := fmt.Sprintf("%s of %s %s %d", b.Budget, id, b.User, b.Generation)
			key := fmt.Sprintf("%s on %s", name, b.Day)
			old, known := w.promises.usage[key]
			now := b.Spent + b.Reserved
			w.promises.usage[key] = now
			if b.Limit == nil {
				w.promises.limits[name] = model.MaxMoney
				continue
			}
			w.promises.limits[name] = max(w.promises.limits[name], *b.Limit)
			most := *b.Limit
			if !known { // the day has reservations from before its first check
				most = w.promises.limits[name]
			}
			if now > old && now > most {
				w.found.overspent++
				w.report("the %s rose from %d to %d, the limit is %d", key, old, now, *b.Limit)
			}
		}
	}
}

// checkAlive checks that the state doesn't declare a living run ended, and that the run's
// lifetime is reserved.
func (w *world) checkAlive(view state.View, p *process, cmd string) {
	run := view.Run(p.run)
	if run.Phase.IsTerminal() && !isGivenUpByUser(run) {
		w.violation(&w.found.endedWhileAlive, p.run, "%s ended it (%s, %s) while it lives: %v, end %v at %v",
			cmd, run.Phase, run.Reason, p.leased, p.end, p.n.clock.now())
	}
	w.checkLived(p, cmd)
}

// isGivenUpByUser reports whether a user's stop has ended a run on an unreachable node. Its process may live until the node
// returns (see checkSettled), and holds its devices until then.
func isGivenUpByUser(run *model.Run) bool {
	return run.Reason == model.ReasonAbandoned && (run.StoppedBy != "" || run.StopReason == "deleted") && (run.Unreleased || len(run.Devices) == 0)
}

func (w *world) checkLived(p *process, when string) {
	w.promises.hadNoDeadline[p.run] = w.promises.hadNoDeadline[p.run] || p.soft
	if granted := time.Duration(w.promises.granted[p.run]) * time.Millisecond; !p.soft && p.lived() > granted+slack {
		w.violation(&w.found.overspent, p.run, "at %s it has lived %s, granted are %s", when, p.lived(), granted)
	}
}

func (w *world) recordPromises(view state.View, run *model.Run) {
	if w.promises.placed[run.ID].IsZero() {
		w.promises.placed[run.ID] = time.Now()
	}
	m := view.Meter(run.ID)
	if m == nil {
		return
	}
	w.promises.granted[run.ID] = max(w.promises.granted[run.ID], m.GrantedMS)
	if m.Lease != nil && m.Lease.IsDeadline {
		w.promises.hadDeadline[run.ID] = true
	}
	if m.ChargedMS > m.GrantedMS {
		w.violation(&w.found.overspent, run.ID, "charged %d ms, granted %d", m.ChargedMS, m.GrantedMS)
	}
}

// checkStart checks that an instance has only one living process.
func (w *world) checkStart(p *process) {
	for _, n := range w.nodes {
		for _, other := range n.sortedProcesses() {
			if other != p && other.alive && other.instance == p.instance {
				w.violation(&w.found.endedWhileAlive, p.run, "it starts while run %s of its instance lives on %s", other.run, n.id)
			}
		}
	}
}

// checkEnd checks a process that has just ended.
func (w *world) checkEnd(p *process, why string) {
	w.checkLived(p, "its end ("+why+")")
	if why == "lease" && !w.promises.hadDeadline[p.run] {
		w.violation(&w.found.endedWithoutDeadline, p.run, "its guard ended it, and the state never gave it a deadline")
	}
}

// checkSettled checks a world some minutes after its last fault.
func (w *world) checkSettled() {
	view := w.leader.store.View()
	unlike := func(format string, args ...any) {
		w.found.diverged++
		w.report(format, args...)
	}
	for node := range view.Nodes() {
		if !node.Reachable || !node.Ready {
			unlike("node %s: reachable %v, ready %v", node.ID, node.Reachable, node.Ready)
		}
	}
	for _, n := range w.nodes {
		for _, p := range n.sortedProcesses() {
			if run := view.Run(p.run); p.alive && (run.Phase != model.PhaseRunning || run.Node != n.id) {
				unlike("run %s lives on %s and is %s in the state", p.run, n.id, run.Phase)
			}
		}
	}
	for run := range view.AllRuns() {
		w.checkRun(run, unlike)
	}
	w.checkReplicas(unlike)
	w.checkLedger(view, unlike)
}

// checkRun checks that an active run has a process, unless the run was placed just now, and
// that an ended run has paid for nearly all of its lifetime.
func (w *world) checkRun(run *model.Run, unlike func(string, ...any)) {
	recent := time.Since(w.promises.placed[run.ID]) < 2*time.Minute
	if run.Phase.IsActive() && !recent {
		for _, n := range w.nodes {
			if p := n.runs[run.ID]; n.id == run.Node && (p == nil || !p.alive) {
				unlike("run %s is %s on %s and doesn't live there: %s", run.ID, run.Phase, n.id, p.describe(w.leader.store.View()))
			}
		}
		if run.Desired == model.RunDesiredStopped {
			unlike("run %s is still to stop (%s)", run.ID, run.StopReason)
		}
	}
	if run.Phase.IsTerminal() && run.Phase != model.PhaseLost && w.promises.hadDeadline[run.ID] && !w.promises.hadNoDeadline[run.ID] &&
		time.Duration(run.UnpaidMS)*time.Millisecond > slack {
		w.violation(&w.found.overspent, run.ID, "it is %s and %d ms of its life are unpaid", run.Phase, run.UnpaidMS)
	}
}

func (w *world) checkReplicas(unlike func(string, ...any)) {
	var first []byte
	for i, s := range w.servers {
		s.catchUp()
		var b bytes.Buffer
		if err := s.store.Snapshot().Write(&b); err != nil {
			w.t.Fatal(err)
		}
		if i == 0 {
			first = b.Bytes()
		} else if !bytes.Equal(first, b.Bytes()) {
			unlike("the state of %s isn't that of %s", s.name, w.servers[0].name)
		}
	}
}

// checkLedger checks that the ledger, the costs of all runs and the budgets agree.
func (w *world) checkLedger(view state.View, unlike func(string, ...any)) {
	rows, costs := map[string]int64{}, map[string]int64{}
	for e := range view.Costs(view.At()).Ledger("", 0, 0) {
		rows[e.Workspace] += e.Amount
	}
	for run := range view.AllRuns() {
		cost := run.Cost
		if m := view.Meter(run.ID); m != nil {
			cost = m.Cost
		}
		costs[run.Workspace] += cost
	}
	for _, u := range view.Costs(view.At()).Usage(model.UsageQuery{By: []string{"workspace"}}) {
		if u.Spent != rows[u.Workspace] {
			unlike("workspace %s: the ledger has %d, used are %d", u.Workspace, rows[u.Workspace], u.Spent)
		}
	}
	for _, id := range []string{"ws0", "ws1"} {
		if spent := view.Costs(view.At()).WorkspaceUsage(id).Spent; rows[id] != costs[id] || rows[id] != spent {
			unlike("workspace %s: the ledger has %d, the runs cost %d, the usage is %d", id, rows[id], costs[id], spent)
		}
	}
}

// describe returns what the node and the state know of a run.
func (p *process) describe(view state.View) string {
	if p == nil {
		return "its node doesn't know it"
	}
	text := fmt.Sprintf("over %v, lived %s, leased %v to %s at %s", p.executed, p.lived(), p.leased, p.end, p.n.clock.now())
	if m := view.Meter(p.run); m != nil {
		text += fmt.Sprintf("; granted %d ms, lease %+v", m.GrantedMS, *m.Lease)
	}
	return text
}
