package state

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/model/process"
	"berth/state/announce"
	"berth/state/billing"
	"berth/state/fit"
	"berth/state/memdb"
)

// A gang is a group of jobs that work together, such as a distributed training. One log entry
// places all members or none, and they end together. Each member is an instance with its own
// run, log and volume.

// CreateGang creates all members of a gang and their first runs, which wait for the scheduler.
// If one member is refused, none is created.
type CreateGang struct {
	// Job describes each member. Its ids are empty, and its name is the beginning of the
	// members' names: NAME-0, NAME-1 and so on.
	Job     CreateInstance `cbor:"1,keyasint"`
	Members []GangMember   `cbor:"2,keyasint"` // in the order of their ranks
	// HasLauncher makes member 0 the only member that runs the command.
	HasLauncher bool `cbor:"340,keyasint,omitempty"`
}

// GangMember has the ids for a new member and its first run.
type GangMember struct {
	ID  string `cbor:"1,keyasint"`
	Run string `cbor:"2,keyasint"`
}

func (c *CreateGang) apply(t *entryTx) error {
	size := len(c.Members)
	switch {
	case size < model.MinGangSize || size > model.MaxGangSize:
		return model.InvalidField("members", "%d; a gang has %d to %d", size, model.MinGangSize, model.MaxGangSize)
	case c.Job.Kind != model.KindJob:
		return model.InvalidField("members", "template %s makes interactive instances: only jobs start together", c.Job.Template.Name)
	case !c.Job.Start:
		return model.InvalidField("start", "a gang always starts when it is created")
	case c.Job.Volume != "":
		return model.InvalidField("volume", "%d members can't share one volume: each gets a new one", size)
	case c.Job.Preemptible:
		return model.InvalidField("preemptible", "a gang can't be preemptible: its runs on all nodes would end for the place on one")
	}
	if w, err := t.requireMember(c.Job.Workspace); err != nil {
		return err
	} else if old := instanceOrGangByName(t, w.ID, c.Job.Name); old != nil {
		return t.instances.nameTakenError(w, old)
	}
	for rank, m := range c.Members {
		job := c.Job
		job.ID, job.Run, job.Name = m.ID, m.Run, fmt.Sprintf("%s-%d", c.Job.Name, rank)
		in := model.Gang{Group: c.Members[0].ID, Rank: rank, Size: size, HasLauncher: c.HasLauncher}
		job.Spec.Env = memberEnv(in, c.Job.Spec.Env)
		if err := job.create(t, in); err != nil {
			return err
		}
	}
	t.result.Object, t.result.Run = c.Members[0].ID, c.Members[0].Run
	return nil
}

// memberEnv returns the environment of a member of a gang. The variables of the job have precedence.
func memberEnv(in model.Gang, ofJob []process.EnvVar) []process.EnvVar {
	spec := model.Spec{Env: in.Env()}
	model.Overlay(&spec, &model.Spec{Env: ofJob})
	return spec.Env
}

// gangMembers returns the members of the instance's gang by rank. An instance without a gang is
// returned alone.
func gangMembers(in memdb.Reader, inst *model.Instance) []*model.Instance {
	if inst.Group == "" {
		return []*model.Instance{inst}
	}
	return slices.Collect(instances.Scan(in, "gang", inst.Group))
}

// instanceOrGang returns the instance or the whole gang with an id, or nil.
func instanceOrGang(in memdb.Reader, id string) *model.Instance {
	if gang := findGang(in, id); gang != nil {
		return gang
	}
	return instances.Get(in, "id", id)
}

// instanceOrGangByName returns the instance or the whole gang with a name; nil: the name is unused, or its holder is deleted.
func instanceOrGangByName(in memdb.Reader, workspace, name string) *model.Instance {
	if inst := instances.Get(in, "name", workspace, name); inst != nil {
		return inst
	}
	if member := memdb.First(instances.Scan(in, "gangname", workspace, name)); member != nil {
		return findGang(in, model.GangID(member.Group))
	}
	return nil
}

// findGang returns the description of a whole gang, which has no row; nil: the id isn't that of an existing gang. Deleted
// members decide the status only if no other member is left.
func findGang(in memdb.Reader, id string) *model.Instance {
	group, isGang := model.GroupOf(id)
	if !isGang {
		return nil
	}
	members := slices.Collect(instances.Scan(in, "gang", group))
	if len(members) == 0 {
		return nil
	}
	var latest []*model.Run
	for m := range namedInstances(in, id) {
		latest = append(latest, runs.Get(in, "id", m.Run))
	}
	if len(latest) == 0 || slices.Contains(latest, nil) { // a gang has no runs after a hand-over
		return model.DescribeGang(members, members[0])
	}
	return model.DescribeGang(members, instances.Get(in, "id", decidingRun(latest).Instance))
}

// decidingRun returns the run whose status is the status of a gang: the first ready run that waits for its gang, or
// else the first run that hasn't started, or else the first run that hasn't ended, or else the run that has ended the gang.
func decidingRun(latest []*model.Run) *model.Run {
	if at := slices.IndexFunc(latest, func(r *model.Run) bool { return awaitsGang(r) && r.Reason == model.ReasonWaitingForGang }); at >= 0 {
		return latest[at]
	}
	if at := slices.IndexFunc(latest, func(r *model.Run) bool { return !r.Phase.IsTerminal() && !hasProcess(r) }); at >= 0 {
		return latest[at]
	}
	if at := slices.IndexFunc(latest, hasProcess); at >= 0 {
		return latest[at]
	}
	return announce.FindEndCause(latest)
}

// namedInstances returns the instances that the id in a command names: one instance, or the members of a gang. Deleted
// instances are skipped. Each row is read just before it is yielded, so the caller may change rows during the loop.
func namedInstances(in memdb.Reader, id string) iter.Seq[*model.Instance] {
	ids := []string{id}
	if group, isGang := model.GroupOf(id); isGang {
		for m := range instances.Scan(in, "gang", group) {
			ids = append(ids, m.ID)
		}
	}
	return func(yield func(*model.Instance) bool) {
		for _, id := range ids {
			if inst := instances.Get(in, "id", id); inst != nil && inst.Desired != model.DesiredDeleted && !yield(inst) {
				return
			}
		}
	}
}

// FirstMember returns the member of a whole gang that gets requests about one container: member 0, or the next
// member if member 0 is deleted. Any other instance, and nil, is returned unchanged.
func FirstMember(in memdb.Reader, inst *model.Instance) *model.Instance {
	if inst == nil || !inst.IsGang() {
		return inst
	}
	if first := memdb.First(namedInstances(in, inst.ID)); first != nil {
		return first
	}
	return instances.Get(in, "id", inst.GangMembers[0].ID)
}

// placeGang places all members of a gang. If one member can't be placed, none is, and the runs
// of all members wait with the reason.
func (t placer) placeGang(members []Placement) {
	reason, message := t.checkGangPaths(members)
	if reason == "" {
		reason, message = t.withSavepoint(func() (string, string) { return t.tryPlaceGang(members, t.place) })
	}
	for i := 0; i < len(members) && reason != ""; i++ {
		t.runs.setWaiting(runs.Get(t, "id", members[i].Run), reason, message)
	}
	if reason == "" {
		t.connectGang(members)
	}
}

// checkGangPaths returns why the suggested nodes can't exchange the packets of a gang; empty: no conflict between the
// nodes is known.
func (t placer) checkGangPaths(members []Placement) (reason, message string) {
	var hosts []fit.GangHost
	for i := range members {
		if node := nodes.Get(t, "id", members[i].Suggestion.Node); node != nil {
			hosts = append(hosts, fit.GangHostOf(node))
		}
	}
	if conflict := fit.FindGangConflict(hosts, t.at); conflict != nil {
		return model.ReasonGangUnreachable, conflict.Message
	}
	return "", ""
}

// connectGang gives each member of a placed gang a VXLAN network identifier (VNI) and the places of all members.
func (t placer) connectGang(placements []Placement) {
	members, vnis := make([]model.PlacedMember, len(placements)), t.takeVNIs(len(placements))
	for i := range placements {
		run := runs.Get(t, "id", placements[i].Run)
		node := nodes.Get(t, "id", run.Node)
		members[run.Rank] = model.PlacedMember{Run: run.ID, Name: instanceName(t, run), Node: node.ID, NodeName: node.Name,
			Address: node.Facts.GangAddress, VNI: vnis[run.Rank]}
	}
	rdma := t.commonRDMA(members)
	for i := range members {
		n := *runs.Get(t, "id", members[i].Run)
		n.Members, n.GangWait, n.RDMA = members, model.GangAwaitsContainers, rdma
		t.runs.put(&n)
	}
}

// commonRDMA returns the kind of RDMA that the nodes of all members give to the workspace of a gang; empty: none.
func (t placer) commonRDMA(members []model.PlacedMember) model.RDMALink {
	w := workspaces.Get(t, "id", runs.Get(t, "id", members[0].Run).Workspace)
	link := nodes.Get(t, "id", members[0].Node).RDMAFor(w)
	for _, m := range members[1:] {
		if nodes.Get(t, "id", m.Node).RDMAFor(w) != link {
			return ""
		}
	}
	return link
}

// takeVNIs returns the next values of the cluster's counter. A free VNI isn't used again before the counter wraps
// around, because a container that the state has given up may still send to the VNI. After the wrap-around, the counter
// skips every VNI to which a live member can send.
func (t placer) takeVNIs(count int) (vnis []uint32) {
	isLive := map[uint32]bool{}
	for run := range runs.Scan(t, "connected") {
		for i := range run.Members {
			isLive[run.Members[i].VNI] = true
		}
	}
	c := *t.cluster()
	for len(vnis) < count {
		vni := uint32((c.VNICounter+(c.Incarnation-1)*vnisPerIncarnation)%model.MaxMemberVNI + 1) // #nosec G115 -- 24 bits
		if c.VNICounter++; !isLive[vni] {
			vnis = append(vnis, vni)
		}
	}
	clusters.Put(t, &c)
	return vnis
}

// vnisPerIncarnation is how many VNIs each new incarnation skips. After a loss of log entries the incarnation rises by
// incarnationGap, so a million VNIs are skipped: the gangs of the lost entries may still run in quarantine.
const vnisPerIncarnation = 1024

// placeFunc places a run, or returns why the run can't be placed.
type placeFunc func(run *model.Run, s *Suggestion, q billing.Quote) (reason, message string)

// tryPlaceGang places one member after another. It returns the reason at the first that can't
// be placed; the caller must roll back the others.
func (t placer) tryPlaceGang(members []Placement, place placeFunc) (reason, message string) {
	first := runs.Get(t, "id", members[0].Run)
	if len(members) != first.Size {
		return model.ReasonWaitingForGang, fmt.Sprintf("there is a place for %d of the %d members of its gang", len(members), first.Size)
	}
	laterRate := int64(0) // price per hour of the members that aren't placed yet
	for i := range members {
		laterRate += quoteFor(t, &first.Resources, &members[i].Suggestion).Rate
	}
	for i := range members {
		s, run := &members[i].Suggestion, t.pendingRun(&members[i])
		if run == nil || s.Node == "" || len(s.Preempt) > 0 { // a run that is named twice isn't pending any more
			return model.ReasonWaitingForGang, fmt.Sprintf("there is no place for all %d members of its gang", first.Size)
		}
		request := newAdmissionRequest(t, run, s, t.at)
		laterRate -= request.quote.Rate
		request.quote.OtherMembersRate = laterRate
		if denial := t.admit(request); denial != nil {
			reason, message = string(denial.Code), denial.Message
		} else {
			reason, message = place(run, s, request.quote)
		}
		if reason != "" {
			return reason, fmt.Sprintf("all %d members of its gang start together; %d of them could be placed, but not the next: %s", run.Size, i, message)
		}
	}
	return "", ""
}

// leadingGangSize returns how many of the first placements belong to one gang, if at least one of them has a node. It
// returns 0 otherwise: the placements then assign no run to a node, and are applied one by one.
func (t placer) leadingGangSize(placements []Placement) (n int) {
	group, placed := "", false
	for i := range placements {
		run := t.pendingRun(&placements[i])
		if run == nil || run.Group == "" || i > 0 && run.Group != group {
			break
		}
		group, n = run.Group, i+1
		s := &placements[i].Suggestion
		placed = placed || s.Node != "" && len(s.Preempt) == 0
	}
	if !placed {
		return 0
	}
	return n
}

// withSavepoint calls a function, and rolls back its writes if it returns a reason.
func (t *entryTx) withSavepoint(do func() (reason, message string)) (reason, message string) {
	t.flushBooks() // changes from before the savepoint must survive the rollback
	savepoint, events, nodes, enders := t.Savepoint(), len(t.events), len(t.changedNodes), len(t.gangEndingRuns)
	if reason, message = do(); reason != "" {
		t.RollbackTo(savepoint)
		t.openBooks = nil
		t.events, t.changedNodes, t.gangEndingRuns = t.events[:events], t.changedNodes[:nodes], t.gangEndingRuns[:enders]
	}
	return reason, message
}

// The processes of a gang start together. The nodes report how far their members are, and the entry with the last
// report ends the wait (Run.GangWait) of all members. A wait never begins again, so a member that starts late after a
// crash or a change of the leader doesn't wait for members that are running.

// readiness is the stage that a member of a gang has reached before its start.
type readiness int

const (
	memberUnprepared readiness = iota
	memberCreated
	memberConnected
	memberStarted
)

// readinessOf returns the readiness of a member's run. run is nil if the run was deleted from the history.
func readinessOf(in memdb.Reader, run *model.Run) readiness {
	if run == nil || !run.Phase.CanBecome(model.PhaseStarting) {
		return memberStarted
	}
	switch node := nodes.Get(in, "id", run.Node); {
	case !node.Reachable || !node.Ready: // the latest report may be out of date
	case run.Reason == model.ReasonWaitingForGang:
		return memberCreated
	case run.Reason == model.ReasonGangConnected:
		return memberConnected
	}
	return memberUnprepared
}

// awaitsGang reports whether a run is wanted, and waits for the start of its gang.
func awaitsGang(run *model.Run) bool {
	return run.GangWait != "" && run.Phase.IsActive() && !endsGang(run)
}

// MissingMembers returns the runs for which a ready member of a gang waits, by rank; nil: the run waits for no member.
func MissingMembers(in memdb.Reader, run *model.Run) (missing []*model.Run) {
	if !awaitsGang(run) || readinessOf(in, run) == memberUnprepared {
		return nil
	}
	return unreadyMembers(in, run)
}

// unreadyMembers returns the members of a run's gang that haven't reached the readiness that Run.GangWait requires.
func unreadyMembers(in memdb.Reader, run *model.Run) (unready []*model.Run) {
	wanted := memberCreated
	if run.GangWait == model.GangAwaitsPings {
		wanted = memberConnected
	}
	for i := range run.Members {
		if m := runs.Get(in, "id", run.Members[i].Run); readinessOf(in, m) < wanted {
			unready = append(unready, m)
		}
	}
	return unready
}

// advanceGangs updates the waits of the gangs with members on a node, after a change of the node or of its runs.
func (t runRules) advanceGangs(node string) {
	for run := range runs.Scan(t, "connected", node) {
		if awaitsGang(run) {
			t.advanceGang(runs.Get(t, "id", run.ID))
		}
	}
}

func (t runRules) advanceGang(run *model.Run) {
	least, most := memberStarted, memberUnprepared
	for i := range run.Members {
		m := runs.Get(t, "id", run.Members[i].Run)
		if m != nil && endsGang(m) {
			return
		}
		r := readinessOf(t, m)
		least, most = min(least, r), max(most, r)
	}
	wait, deadline := run.GangWait, run.GangDeadline
	if most > memberUnprepared && deadline.IsZero() {
		deadline = t.at.Add(model.GangStartTimeout)
	}
	switch {
	case wait == "":
		return
	case least >= memberConnected || most == memberStarted: // a member may have started before a restore
		wait, deadline = "", time.Time{}
	case least == memberCreated:
		wait = model.GangAwaitsPings
	}
	if wait != run.GangWait || !deadline.Equal(run.GangDeadline) {
		t.setGangWait(run, wait, deadline)
	}
}

// setGangWait writes the wait of all members of a run's gang.
func (t runRules) setGangWait(run *model.Run, wait model.GangWait, deadline time.Time) {
	for i := range run.Members {
		if m := runs.Get(t, "id", run.Members[i].Run); m != nil {
			n := *m
			n.GangWait, n.GangDeadline = wait, deadline
			t.put(&n)
		}
	}
}

// failUnreadyMembers ends the members that have kept a gang waiting until its deadline, which also ends the gang. No
// confirmation of the nodes is needed, because no process has started.
func (t runRules) failUnreadyMembers(run *model.Run) {
	t.setGangWait(run, run.GangWait, time.Time{})
	for _, m := range unreadyMembers(t, run) {
		why := m.Message
		if node := nodes.Get(t, "id", m.Node); !node.Reachable {
			why = "the node is unreachable"
		} else if !node.Ready {
			why = "the node isn't ready: " + node.Message
		}
		t.end(m, model.PhaseFailed, model.ReasonGangNotReady, fmt.Sprintf("its gang has waited for %s, but it didn't get ready on node %s: %s",
			words.Duration(model.GangStartTimeout), nodeName(t, m.Node), why))
	}
}

// endsGang reports whether a run has ended or is stopping so that the other members can't go
// on. A run that has succeeded doesn't end the gang.
func endsGang(run *model.Run) bool {
	if run.Phase.IsTerminal() {
		return run.Phase != model.PhaseSucceeded
	}
	return run.Desired == model.RunDesiredStopped || run.Phase == model.PhaseStopping
}

// isSucceededLauncher reports whether a run is the launcher of its gang, and has succeeded.
func isSucceededLauncher(run *model.Run) bool {
	return run.HasLauncher && run.Rank == 0 && run.Phase == model.PhaseSucceeded
}

// stopsOtherMembers reports whether the other members of a run's gang must stop.
func stopsOtherMembers(run *model.Run) bool { return endsGang(run) || isSucceededLauncher(run) }

// stopGangs stops the other members of each gang that this entry has ended. It is called after
// the command, whose own reasons for stopping a run have precedence.
func (t instanceRules) stopGangs() {
	for len(t.gangEndingRuns) > 0 {
		run := runs.Get(t, "id", t.gangEndingRuns[0])
		t.gangEndingRuns = t.gangEndingRuns[1:]
		how := "is stopping"
		if run.Phase.IsTerminal() {
			how = "has ended (" + string(run.Phase) + ")"
		}
		for other := range instances.Scan(t, "gang", run.Group) {
			r := t.latestRun(other)
			switch {
			case r.Attempt != run.Attempt || endsGang(r) || r.Phase.IsTerminal():
			case r.Phase == model.PhasePending: // all members were waiting, so they get the same reason
				t.runs.end(r, run.Phase, run.Reason, run.Message)
			case isSucceededLauncher(run):
				t.runs.stop(r, model.ReasonLauncherEnded, "the command in member 0 of its gang has succeeded")
			default:
				t.runs.stop(r, model.ReasonGangMemberEnded, fmt.Sprintf("it can't go on without member %d of its gang, which %s: %s", run.Rank, how, run.Message))
			}
		}
	}
}

// gangEndCause returns the run whose end decides whether the gang restarts: the first run that
// ended by itself and didn't succeed, or the last run if all have succeeded. It returns nil
// until the last member has ended, and if a member is deleted or stopped for good. A lost member
// comes before a failed process: the other members often fail before the cluster notices the loss.
func (t instanceRules) gangEndCause(inst *model.Instance, last *model.Run) *model.Run {
	if inst.Group == "" {
		return last
	}
	members, cause := gangMembers(t, inst), last
	var lost *model.Run
	for _, m := range members {
		r := t.latestRun(m)
		if m.Desired != model.DesiredRunning || !r.Phase.IsTerminal() || len(members) != inst.Size {
			return nil
		}
		if endsGang(r) && r.StopReason != model.ReasonGangMemberEnded &&
			(!endsGang(cause) || cause.StopReason == model.ReasonGangMemberEnded || r.Times.Ended.Before(cause.Times.Ended)) {
			cause = r
		}
		if isLostJobRun(m, r) {
			lost = r
		}
	}
	if lost != nil && cause.Phase == model.PhaseFailed && model.IsProcessFailure(cause.Reason) {
		return lost
	}
	return cause
}

// startGang starts all members again after they have ended. If the members wait for a delayed
// restart, they start now. If they run, nothing changes. The new run of the named member gets
// the given id.
func (t instanceRules) startGang(named *model.Instance, run, digest string) error {
	members, live := gangMembers(t, named), false
	if len(members) != named.Size {
		return model.Errorf(model.CodeConflict,
			"instance %s belongs to a gang of %d, of which only %d are left: submit the gang again", named.Name, named.Size, len(members))
	}
	for _, m := range members {
		r := t.latestRun(m)
		if r == nil {
			continue
		}
		if live = live || !r.Phase.IsTerminal(); !r.Phase.IsTerminal() && endsGang(r) {
			return model.Errorf(model.CodeConflict, "%s, of the gang of instance %s, is still stopping: try again when it has ended", m.Name, named.Name)
		}
	}
	for _, m := range members {
		r, id := t.latestRun(m), run
		switch {
		case r != nil && r.Phase == model.PhasePending && r.NotBefore.After(t.at):
			t.restarter.startNow(r)
		case live:
		default:
			if m.ID != named.ID {
				id = t.derivedID()
			}
			if err := t.runs.start(withDigest(m, digest), id); err != nil {
				return err
			}
		}
	}
	t.result.Run = instances.Get(t, "id", named.ID).Run
	return nil
}

// Gang returns the latest runs of a gang's members, by rank.
func (v View) Gang(group string) (members []*model.Run) {
	for inst := range instances.Scan(v.txn, "gang", group) {
		if run := v.Run(inst.Run); run != nil {
			members = append(members, run)
		}
	}
	return members
}

// GangRefusal returns why the next entry would refuse to place a gang on these nodes and
// devices; empty: it would place the gang. With ignoresDevices the devices needn't be free yet, and only
// limits are checked.
func (v View) GangRefusal(members []Placement, now time.Time, ignoresDevices bool) (reason, message string) {
	t := forkAt(v, now)
	if reason, message = t.placer.checkGangPaths(members); reason != "" {
		return reason, message
	}
	if ignoresDevices {
		return t.placer.tryPlaceGang(members, t.placer.assignWithoutDevices)
	}
	return t.placer.tryPlaceGang(members, t.placer.place)
}

// assignWithoutDevices is a placeFunc that counts and charges a run, but reserves no devices.
func (t placer) assignWithoutDevices(run *model.Run, s *Suggestion, q billing.Quote) (reason, message string) {
	t.assign(run, nodes.Get(t, "id", s.Node), s, q, t.epoch(), nil)
	return "", ""
}
