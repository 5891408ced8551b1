package state

import (
	"cmp"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strconv"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

var reservations = &memdb.Table[model.Reservation]{Name: "reservations", Indexes: []memdb.Index[model.Reservation]{
	{Name: "id", Key: func(r *model.Reservation) []byte { return memdb.Key(r.ID) }},
	{Name: "name", Key: func(r *model.Reservation) []byte { return memdb.Key(r.Name) }},
}}

// Reservations returns the reservations that haven't ended, in the order of their ids.
func Reservations(in memdb.Reader) iter.Seq[*model.Reservation] { return reservations.Scan(in, "id") }

// FindReservation returns the reservation with an id or a name; nil: there is none.
func FindReservation(in memdb.Reader, ref string) *model.Reservation {
	return cmp.Or(reservations.Get(in, "id", ref), reservations.Get(in, "name", ref))
}

// CreateReservation reserves GPUs for a period. The state chooses the GPUs, and warns the runs that are in the way.
type CreateReservation struct {
	ID        string    `cbor:"1,keyasint"`
	Name      string    `cbor:"2,keyasint,omitempty"` // empty: the state chooses a name
	Workspace string    `cbor:"3,keyasint"`
	User      string    `cbor:"4,keyasint,omitempty"` // empty: the whole workspace
	GPUCount  int       `cbor:"5,keyasint"`
	GPUType   string    `cbor:"6,keyasint,omitempty"`
	Node      string    `cbor:"7,keyasint,omitempty"` // id; empty: any nodes
	From      time.Time `cbor:"8,keyasint,omitzero"`  // zero: now
	Until     time.Time `cbor:"9,keyasint,omitzero"`
	Seconds   int64     `cbor:"10,keyasint,omitempty"` // length of the period, if Until is zero
	Preferred []string  `cbor:"11,keyasint,omitempty"` // UUIDs of GPUs, for fit.PreferGPUs
}

func (c *CreateReservation) apply(t *entryTx) error {
	w, err := t.requireMember(c.Workspace)
	if err != nil {
		return err
	}
	r := c.newReservation(t)
	if !t.env.isClusterAdmin() {
		return model.Errorf(model.CodeDenied, "only a cluster admin may reserve GPUs, and you are %s (%s): ask a cluster admin to run %s", t.env.Principal, t.env.Role, c.commandLine(t, r, w))
	}
	if err := cmp.Or(r.Validate(t.at), checkNewID("reservation", r.ID, reservations.Get(t, "id", r.ID)), t.calendar.checkNew(r, w)); err != nil {
		return err
	}
	uuids := fit.ChooseGPUs(r, fit.PreferGPUs(t.calendar.findFreeHosts(r, c.Node, nil), c.Preferred, r.GPUCount), r.GPUCount, t.at)
	if len(uuids) < r.GPUCount {
		return t.calendar.explainShortage(r, len(uuids))
	}
	t.calendar.setGPUs(r, uuids)
	reservations.Put(t, r)
	t.calendar.announce("created", r, fmt.Sprintf("was made by %s: %s %s", t.env.Principal, t.calendar.describeGPUs(r), r.Period()))
	t.result.Object = r.ID
	t.calendar.updateRuns()
	return nil
}

func (c *CreateReservation) newReservation(t *entryTx) *model.Reservation {
	r := &model.Reservation{
		ID: c.ID, Name: cmp.Or(c.Name, "res-"+strconv.FormatUint(t.index, 10)), Workspace: c.Workspace, User: c.User, GPUCount: c.GPUCount, GPUType: c.GPUType,
		Node: c.Node, From: c.From, Until: c.Until, CreatedBy: t.env.Principal, CreatedAt: t.at, ModifyIndex: t.index,
	}
	if r.From.IsZero() {
		r.From = t.at
	}
	if r.Until.IsZero() {
		r.Until = r.From.Add(time.Duration(min(max(c.Seconds, 0), 1<<32)) * time.Second) // the bounds prevent an overflow
	}
	r.From, r.Until = r.From.UTC().Truncate(time.Second), r.Until.UTC().Truncate(time.Second)
	r.IsActive = r.Covers(t.at)
	return r
}

// commandLine returns the command of berth that makes the reservation.
func (c *CreateReservation) commandLine(t *entryTx, r *model.Reservation, w *model.Workspace) string {
	line := fmt.Sprintf("berth reserve %s --from %s --until %s", model.ShellWord(r.Size()), r.From.Format(time.RFC3339), r.Until.Format(time.RFC3339))
	if c.From.IsZero() {
		line = fmt.Sprintf("berth reserve %s --from now --for %s", model.ShellWord(r.Size()), r.Until.Sub(r.From))
	}
	if c.Node != "" {
		line += " --node " + model.ShellWord(nodeName(t, c.Node))
	}
	if c.Name != "" {
		line += " --name " + model.ShellWord(c.Name)
	}
	if c.User != "" {
		line += " --for-user " + model.ShellWord(c.User)
	}
	return line + " --for-workspace " + w.Slug
}

// TryReservation returns the state as it would be after a command, and changes nothing.
func TryReservation(v View, c *CreateReservation, by Caller, now time.Time) (View, error) {
	t := forkAt(v, now)
	t.env.Caller = by
	err := c.apply(t)
	return View{txn: t.Txn, db: v.db}, err
}

// forkAt returns a transaction for the next entry, whose writes are never committed.
func forkAt(v View, now time.Time) *entryTx {
	return withRules(&entryTx{Txn: v.txn.Fork(), at: effectiveTime(v, now), index: v.Index() + 1})
}

func (t calendarRules) checkNew(r *model.Reservation, w *model.Workspace) error {
	switch m := members.Get(t, "id", w.ID, r.User); {
	case w.IsArchived():
		return checkArchived(w)
	case r.User != "" && r.User != t.env.Principal && (m == nil || m.Role == ""): // cluster admins need no membership
		return notMemberError(w, r.User)
	case reservations.Get(t, "name", r.Name) != nil:
		return model.Errorf(model.CodeExists, "a reservation with the name %s exists: choose another name, or delete it with berth reservation rm %[1]s", r.Name)
	case countRows(Reservations(t)) >= model.MaxReservations:
		return model.Errorf(model.CodeConflict, "the cluster has %d reservations, and stores no more: berth reservation ls shows them", model.MaxReservations)
	}
	return nil
}

// explainShortage returns why a reservation gets only some of its GPUs.
func (t calendarRules) explainShortage(r *model.Reservation, free int) error {
	isWanted := func(d *gpu.Device) bool {
		return d != nil && gpu.Matches(r.GPUType, &d.Info) && (r.Node == "" || d.Node == r.Node)
	}
	var others []string
	for other := range Reservations(t) {
		if n := len(slices.DeleteFunc(reservedGPUs(other), func(uuid string) bool { return !isWanted(devices.Get(t, "id", uuid)) })); n > 0 && other.Overlaps(r) {
			others = append(others, fmt.Sprintf("%s has %d %s", other.Name, n, other.Period()))
		}
	}
	text := fmt.Sprintf("%s can't be reserved %s, the most is %d", countedGPUs(r.GPUCount, r.GPUType), r.Period(), free)
	if len(others) > 0 {
		return model.Errorf(model.CodeConflict, "%s, because of other reservations (%s): ask for fewer GPUs or another time; berth reservation ls shows all reservations", text, shortList(others))
	}
	switch existing := memdb.Count(devices.Scan(t, "id"), isWanted); {
	case existing == 0 && r.Node == "":
		text = "the cluster has no " + cmp.Or(r.GPUType, "GPUs")
	case existing > free:
		text += ", because other GPUs are broken or drained, have MIG slices that can change, or are on nodes that take no runs of the workspace"
	}
	return model.Errorf(model.CodeConflict, "%s: berth device ls shows the GPUs", text)
}

// DeleteReservation ends a reservation, or cancels it before its start. The runs of the holder go on.
type DeleteReservation struct {
	ID string `cbor:"1,keyasint"`
}

func (c *DeleteReservation) apply(t *entryTx) error {
	r := reservations.Get(t, "id", c.ID)
	switch {
	case r == nil:
		return model.Errorf(model.CodeNotFound, "there is no reservation %.40q: berth reservation ls shows them", c.ID)
	case checkOwner(t, t.env.Caller, r) != nil:
		return model.Errorf(model.CodeDenied, "reservation %s isn't yours: only its user, owners and admins of its workspace, and cluster admins may delete it; you are %s", r.Name, t.env.Principal)
	}
	t.result.Object = r.ID
	t.calendar.delete(r, "deleted", "was deleted by "+t.env.Principal)
	t.calendar.updateRuns()
	return nil
}

func (t calendarRules) delete(r *model.Reservation, event, message string) {
	reservations.Delete(t, r)
	t.announce(event, r, message)
}

// deleteOf deletes the reservations of a user in a workspace. Without a user, it deletes all reservations there.
func (t calendarRules) deleteOf(workspace, user, why string) (count int) {
	for r := range Reservations(t) {
		if r.Workspace == workspace && (user == "" || r.User == user) {
			t.delete(r, "deleted", "was deleted, because "+why)
			count++
		}
	}
	return count
}

// announce adds an event about a reservation. message follows the name and the holder.
func (t calendarRules) announce(event string, r *model.Reservation, message string) {
	holder := cmp.Or(r.User, "workspace "+t.workspace(r.Workspace).Slug)
	t.addEvent(model.Event{Type: "reservation." + event, Object: r.ID, Workspace: r.Workspace, Message: fmt.Sprintf("reservation %s for %s %s", r.Name, holder, message)})
}

// describeGPUs returns a text such as "8 H100 on gpu-1".
func (t calendarRules) describeGPUs(r *model.Reservation) string {
	var parts []string
	for _, h := range r.Hosts {
		parts = append(parts, countedGPUs(len(h.GPUs), r.GPUType)+" on "+nodeName(t, h.Node))
	}
	return cmp.Or(shortList(parts), "no GPUs")
}

func countedGPUs(n int, gpuType string) string {
	if gpuType == "" {
		return words.Count(n, "GPU")
	}
	return fmt.Sprintf("%d %s", n, gpuType)
}

func reservedGPUs(r *model.Reservation) (uuids []string) {
	for _, h := range r.Hosts {
		uuids = append(uuids, h.GPUs...)
	}
	return uuids
}

// WithReservation returns a copy of a device with its present or next reservation. A free GPU of an active reservation
// gets the state gpu.Reserved, and a free GPU of a node without runs gets the state gpu.Unavailable.
func WithReservation(in memdb.Reader, d *gpu.Device) *gpu.Device {
	shown := *d
	if n := nodes.Get(in, "id", d.Node); n != nil && n.NoRuns && d.State == gpu.Free {
		shown.State = gpu.Unavailable
	}
	for _, b := range bookingsOn(in, d.Node) {
		if slices.Contains(b.Host.GPUs, d.UUID) {
			shown.Reservation, shown.ReservedFrom = b.Name, b.From
			if b.IsActive && shown.State == gpu.Free {
				shown.State = gpu.Reserved
			}
			break
		}
	}
	return &shown
}

// The calendars of nodes.

// CalendarOf returns the reservations and the runs of a node; nil: the node has no reservation.
func CalendarOf(in memdb.Reader, node *model.Node) *fit.Calendar {
	bookings := bookingsOn(in, node.ID)
	if len(bookings) == 0 {
		return nil
	}
	return new(newCalendar(in, node, bookings))
}

func bookingsOn(in memdb.Reader, node string) (all []fit.Booking) {
	for r := range Reservations(in) {
		for i := range r.Hosts {
			if r.Hosts[i].Node == node {
				all = append(all, fit.Booking{Reservation: r, Host: &r.Hosts[i]})
			}
		}
	}
	fit.SortBookings(all)
	return all
}

func newCalendar(in memdb.Reader, node *model.Node, bookings []fit.Booking) fit.Calendar {
	c := fit.Calendar{Total: fit.Capacity{CPUMilli: node.Facts.CPUMilli, MemoryMiB: node.Facts.MemoryMiB}, Bookings: bookings}
	for run := range runs.Scan(in, "node", node.ID) {
		if goesOn(run) {
			c.Runs = append(c.Runs, occupantOf(in, run, run.Times.Assigned))
		}
	}
	return c
}

// goesOn reports whether a run is active, and nothing has begun to stop it.
func goesOn(run *model.Run) bool {
	return run.Phase.IsActive() && run.Phase != model.PhaseStopping && run.Desired == model.RunDesiredRunning
}

// TermOf returns the time limits of a run.
func TermOf(in memdb.Reader, run *model.Run) fit.Term {
	term := fit.Term{MaxDuration: maxDuration(run), StopGrace: stopGrace(run)}
	if inst := instances.Get(in, "id", run.Instance); inst != nil && !inst.ToBeDeletedAt.IsZero() {
		term.Deadline = inst.ToBeDeletedAt.Add(stopGrace(run))
	}
	return term
}

func stopGrace(run *model.Run) time.Duration { return time.Duration(run.Spec.StopGrace) * time.Second }

func occupantOf(in memdb.Reader, run *model.Run, placed time.Time) fit.Occupant {
	term := TermOf(in, run)
	o := fit.Occupant{Run: run.ID, Workspace: run.Workspace, User: run.User, End: term.End(placed), StopGrace: term.StopGrace, IsEndPostponed: run.IsEndPostponed,
		Uses: fit.Capacity{CPUMilli: run.Resources.CPUMilli, MemoryMiB: run.Resources.MemoryMiB}}
	if end := run.LatestEnd(); !end.IsZero() {
		o.End = earliestKnown(end, term.Deadline)
	}
	if w := run.Warnings.Of(model.ReasonReserved); w != nil {
		o.StopsAt = w.EndsAt
	}
	for _, a := range run.Devices {
		o.GPUs = append(o.GPUs, a.UUID)
	}
	return o
}

// check returns why a run can't be placed on a node and GPUs because of a reservation; empty: it can. The container of
// an adopted run exists already, so such a run is placed, and then warned like other runs in the way. The runs in leaving
// end before the run starts.
func (t calendarRules) check(run *model.Run, node *model.Node, want []model.DeviceAllocation, leaving ...*model.Run) (reason, message string) {
	c := CalendarOf(t, node)
	if c == nil || run.Epoch != (gpu.Epoch{}) {
		return "", ""
	}
	c.Runs = slices.DeleteFunc(c.Runs, func(o fit.Occupant) bool {
		return slices.ContainsFunc(leaving, func(r *model.Run) bool { return r.ID == o.Run })
	})
	o := occupantOf(t, run, t.at)
	r := c.CheckCapacity(&o, t.at)
	for _, a := range want {
		r = cmp.Or(c.CheckGPU(&o, a.UUID, t.at), r)
	}
	if r == nil {
		return "", ""
	}
	return model.ReasonWaitingForReservation, fmt.Sprintf("on %s it would overlap reservation %s, %s", node.Name, r.Name, r.Period())
}

// The GPUs of reservations.

// maxNodeAbsence is how long a node may be unreachable or not ready until its reservations move. A move can stop runs on
// the new GPUs, so a restart of berthd must not cause a move.
const maxNodeAbsence = 2 * time.Minute

// absenceEnd returns when the reservations of a node move unless the node comes back; zero: the node is there.
func absenceEnd(n *model.Node) time.Time {
	if n.Reachable && n.Ready {
		return time.Time{}
	}
	return n.Since.Add(maxNodeAbsence)
}

// works reports whether a GPU and its node could serve a run, apart from a cordon or a drain. d may be nil.
func (t calendarRules) works(d *gpu.Device) bool {
	if d == nil {
		return false
	}
	problems := fit.DeviceStatus(d) &^ (fit.DeviceReleasing | fit.DeviceDrained)
	if d.IsBeingTested() || d.Reason == gpu.ReasonFabricStarting {
		problems &^= fit.DeviceUnhealthy | fit.DeviceFaulty
	}
	n := nodes.Get(t, "id", d.Node)
	return problems == 0 && n.FencedAt.IsZero() && (absenceEnd(n).IsZero() || absenceEnd(n).After(t.at))
}

// isReservable reports whether a reservation can have a device. A run could take a GPU through one of its MIG slices,
// or a slice through its GPU. So a GPU that has or can get slices isn't reservable. A slice is reservable only if runs
// can't use its GPU, and the node doesn't slice this GPU on demand. A drain counts unless it ends before the reservation.
func (t calendarRules) isReservable(r *model.Reservation, d *gpu.Device) bool {
	if !t.works(d) || !gpu.Matches(r.GPUType, &d.Info) || len(d.MIGProfiles) > 0 || memdb.First(devices.Scan(t, "parent", d.UUID)) != nil {
		return false
	}
	if end := d.DrainEnd(); d.IsDrained() && (end.IsZero() || end.After(r.From)) {
		return false
	}
	if parent := devices.Get(t, "id", d.Parent); parent != nil && (parent.Unusable == "" || len(parent.MIGProfiles) > 0) {
		return false
	}
	return fit.NodeStatus(nodes.Get(t, "id", d.Node))&(fit.NodeCordoned|fit.NodeDraining) == 0 && t.mayUseNodeOf(r, d)
}

// mayUseNodeOf reports whether the workspace of a reservation may use the node of a device.
func (t calendarRules) mayUseNodeOf(r *model.Reservation, d *gpu.Device) bool {
	return NodeRuleOf(t, r.Workspace, &model.Resources{}).Allows(nodes.Get(t, "id", d.Node))
}

// isInUse reports whether a run of the holder uses a GPU of an active reservation, and all GPUs of the run work. Such a
// GPU stays in the reservation, since the run would not follow a move.
func (t calendarRules) isInUse(r *model.Reservation, d *gpu.Device) bool {
	return r.IsActive && d != nil && slices.ContainsFunc(d.Holders, func(h gpu.Holder) bool {
		run := runs.Get(t, "id", h.Run)
		return run != nil && goesOn(run) && r.IsHeldBy(run.Workspace, run.User) &&
			!slices.ContainsFunc(run.Devices, func(a model.DeviceAllocation) bool { return !t.works(devices.Get(t, "id", a.UUID)) })
	})
}

// shareOf returns the cores and the memory that go with a device: each GPU of a host has an equal part, and each slice
// an equal part of its GPU.
func (t calendarRules) shareOf(d *gpu.Device) fit.Capacity {
	if d.LeftHost {
		return fit.Capacity{}
	}
	parts := max(1, int64(memdb.Count(devices.Scan(t, "node", d.Node), func(o *gpu.Device) bool { return o.Parent == "" && !o.LeftHost && !o.Unaccepted })))
	if d.Parent != "" {
		parts *= int64(countRows(devices.Scan(t, "parent", d.Parent)))
	}
	facts := &nodes.Get(t, "id", d.Node).Facts
	return fit.Capacity{CPUMilli: facts.CPUMilli / parts, MemoryMiB: facts.MemoryMiB / parts}
}

// findFreeHosts returns the GPUs that a reservation could get on a node, or on all nodes if node is empty.
func (t calendarRules) findFreeHosts(r *model.Reservation, node string, except []string) (hosts []fit.FreeHost) {
	for n := range nodes.Scan(t, "id") {
		if node != "" && n.ID != node {
			continue
		}
		h := fit.FreeHost{IsAway: !absenceEnd(n).IsZero()}
		others := slices.DeleteFunc(bookingsOn(t, n.ID), func(b fit.Booking) bool { return b.ID == r.ID })
		all := slices.Collect(devices.Scan(t, "node", n.ID))
		slices.SortStableFunc(all, func(a, b *gpu.Device) int { return cmp.Compare(a.Index, b.Index) })
		for _, d := range all {
			isTaken := slices.ContainsFunc(others, func(b fit.Booking) bool { return b.Overlaps(r) && slices.Contains(b.Host.GPUs, d.UUID) })
			if !isTaken && !slices.Contains(except, d.UUID) && t.isReservable(r, d) {
				h.GPUs = append(h.GPUs, fit.FreeGPU{UUID: d.UUID, Share: t.shareOf(d)})
			}
		}
		if len(h.GPUs) > 0 {
			h.Calendar = newCalendar(t, n, others)
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// setGPUs fills Hosts and Problem of a reservation, and returns the number of usable GPUs. It leaves out GPUs that don't
// exist any more, and GPUs outside the pools of the workspace, which other workspaces need. The caller writes r.
func (t calendarRules) setGPUs(r *model.Reservation, uuids []string) (usable int) {
	r.Hosts, r.Problem = []model.ReservedHost{}, ""
	for _, uuid := range slices.Sorted(slices.Values(uuids)) {
		d := devices.Get(t, "id", uuid)
		if d == nil || !t.mayUseNodeOf(r, d) && !t.isInUse(r, d) {
			continue
		}
		i := slices.IndexFunc(r.Hosts, func(h model.ReservedHost) bool { return h.Node == d.Node })
		if i < 0 {
			i, r.Hosts = len(r.Hosts), append(r.Hosts, model.ReservedHost{Node: d.Node})
		}
		h, share := &r.Hosts[i], t.shareOf(d)
		h.GPUs, h.CPUMilli, h.MemoryMiB = append(h.GPUs, uuid), h.CPUMilli+share.CPUMilli, h.MemoryMiB+share.MemoryMiB
		if t.isReservable(r, d) || t.isInUse(r, d) {
			usable++
		} else {
			h.Unusable = append(h.Unusable, uuid)
		}
	}
	if usable < r.GPUCount {
		r.Problem = fmt.Sprintf("%s of %d can't be used, and no equal replacement is free: berth device ls and berth node ls show the faults", words.Count(r.GPUCount-usable, "GPU"), r.GPUCount)
	}
	return usable
}

// withBetterGPUs returns a reservation with a replacement for GPUs that can't be used; nil: no other choice has more
// usable GPUs. Until endWarning before the start, the old GPUs may come back unless they are gone. So until then, a
// replacement must be complete, must not need more hosts, and must be on the requested node.
func (t calendarRules) withBetterGPUs(old *model.Reservation, usable int) *model.Reservation {
	node, isUrgent := old.Node, !t.at.Before(old.From.Add(-endWarning)) || len(reservedGPUs(old)) < old.GPUCount
	if isUrgent {
		node = ""
	}
	uuids := slices.DeleteFunc(reservedGPUs(old), func(uuid string) bool { return !t.isInUse(old, devices.Get(t, "id", uuid)) })
	uuids = append(uuids, fit.ChooseGPUs(old, t.findFreeHosts(old, node, uuids), old.GPUCount-len(uuids), t.at)...)
	for _, uuid := range reservedGPUs(old) {
		if len(uuids) < old.GPUCount && !slices.Contains(uuids, uuid) {
			uuids = append(uuids, uuid)
		}
	}
	r := *old
	if now := t.setGPUs(&r, uuids); now <= usable || !isUrgent && (now < r.GPUCount || len(r.Hosts) > len(old.Hosts)) {
		return nil
	}
	return &r
}

// The work of Sweep.

// sweep begins, ends and moves reservations, and warns and stops the runs in their way. It compares the present state
// with the needs of the reservations, so the commands that change nodes and devices don't update reservations. The
// result is false if nothing has changed.
func (t calendarRules) sweep() (hasChanged bool) {
	for r := range Reservations(t) {
		hasChanged = t.update(r) || hasChanged
	}
	return t.updateRuns() || hasChanged
}

func (t calendarRules) update(old *model.Reservation) (hasChanged bool) {
	if !old.Until.After(t.at) {
		t.delete(old, "ended", "has ended; its runs go on")
		return true
	}
	r := new(*old)
	r.IsActive = r.Covers(t.at)
	if usable := t.setGPUs(r, reservedGPUs(old)); usable < r.GPUCount {
		if moved := t.withBetterGPUs(r, usable); moved != nil {
			r = moved
			t.announce("moved", r, "has "+t.describeGPUs(r)+" now, because some of its GPUs couldn't be used")
		}
	}
	if reflect.DeepEqual(r, old) {
		return false
	}
	r.ModifyIndex = t.index
	reservations.Put(t, r)
	if r.IsActive && !old.IsActive {
		t.announce("started", r, fmt.Sprintf("has begun: %s until %s", t.describeGPUs(r), r.Until.Format(model.TimeLayout)))
	}
	if r.Problem != old.Problem && r.Problem != "" {
		t.announce("incomplete", r, "is incomplete: "+r.Problem)
	}
	return true
}

// updateRuns warns or stops the runs that are in the way of a reservation, and withdraws the warnings of other runs.
func (t calendarRules) updateRuns() (hasChanged bool) {
	isSeen, isInTheWay := map[string]bool{}, map[string]bool{} // by node, and by run
	for r := range Reservations(t) {
		for _, h := range r.Hosts {
			node := nodes.Get(t, "id", h.Node)
			if node == nil || isSeen[h.Node] {
				continue
			}
			isSeen[h.Node] = true
			for _, d := range CalendarOf(t, node).Displacements(t.at) {
				isInTheWay[d.Run] = true
				hasChanged = t.displace(runs.Get(t, "id", d.Run), d) || hasChanged
			}
		}
	}
	for run := range runs.Scan(t, "displaced") {
		if !isInTheWay[run.ID] {
			n := *run
			n.InTheWayOf, hasChanged = "", true
			t.runs.withdrawWarning(&n, model.ReasonReserved, "it is in the way of no reservation any more")
		}
	}
	return hasChanged
}

// displace warns a run in the way at once, and again endWarning before its end. Then displace stops the run, so that the
// grace time ends when the reservation begins.
func (t calendarRules) displace(run *model.Run, d fit.Displacement) (hasChanged bool) {
	w := model.Warning{Reason: model.ReasonReserved, EndsAt: d.At, Message: fmt.Sprintf("reservation %s needs the resources of this run on %s", d.For.Name, nodeName(t, run.Node))}
	w.Message += describeGrace(stopGrace(run))
	if !t.at.Before(d.At.Add(-endWarning)) {
		w.Message += ": save your work now"
	}
	isDue := !t.at.Before(d.At.Add(-stopGrace(run)))
	if isDue {
		w.EndsAt = t.at.Add(stopGrace(run))
	}
	n := *run
	n.Warnings, n.InTheWayOf = n.Warnings.With(w), d.For.ID
	switch old := run.Warnings.Of(model.ReasonReserved); {
	case old == nil || old.Message != w.Message || !isDue && !old.EndsAt.Equal(w.EndsAt) || run.InTheWayOf != d.For.ID:
		t.runs.warn(&n, w)
	case !isDue:
		return false
	}
	if isDue {
		t.runs.stop(&n, model.ReasonReserved, fmt.Sprintf("it is stopped for reservation %s, %s", d.For.Name, d.For.Period()))
	}
	return true
}

// displacedAt returns when a Sweep stops a run for a reservation; zero: never.
func displacedAt(run *model.Run) time.Time {
	if run.Warnings.Of(model.ReasonReserved) == nil || !goesOn(run) {
		return time.Time{}
	}
	return run.Warnings.Of(model.ReasonReserved).EndsAt.Add(-stopGrace(run))
}

// calendarDueAt returns when a Sweep has something to do for reservations; zero: never.
func calendarDueAt(v View) time.Time {
	due := nextDueAt(v, runs, "displaced", displacedAt)
	if due.IsZero() && memdb.First(Reservations(v)) == nil {
		return due
	}
	if forkAt(v, v.At()).calendar.sweep() {
		return v.At()
	}
	for r := range Reservations(v) {
		times := []time.Time{r.From.Add(-endWarning), r.From, r.Until}
		for _, h := range r.Hosts {
			times = append(times, absenceEnd(v.Node(h.Node)))
		}
		due = earliestKnown(append(slices.DeleteFunc(times, func(at time.Time) bool { return !at.After(v.At()) }), due)...)
	}
	return due
}

// restartDisplaced starts a run again that was stopped for a reservation. Jobs always go back to the queue. For other
// instances the stop counts as a loss of the node.
func (t restarter) restartDisplaced(inst *model.Instance, ended *model.Run, policy model.RestartPolicy) {
	if inst.Kind == model.KindJob || policy.ShouldRestart(model.PhaseLost) {
		t.requeue(inst, ended, "for a reservation")
	}
}
