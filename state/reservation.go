package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
	"berth/state/prose"
)

// A reservation sets aside specific GPUs for a period of time. Its "holder" is the user or workspace that may use them.
// This file has the commands that create, change and delete reservations, and the timer that starts and ends them.
// reservation_gpus.go picks the GPUs, and reservation_displacement.go stops other runs that are using them.

var reservations = &memdb.Table[model.Reservation]{
	Name: "reservations",
	Indexes: []memdb.Index[model.Reservation]{
		{Name: "id", Key: func(r *model.Reservation) []byte { return memdb.Key(r.ID) }},
		{Name: "name", Key: func(r *model.Reservation) []byte { return memdb.Key(r.Name) }},
	},
}

// Reservations returns the current and future reservations, ordered by ID.
func Reservations(in memdb.Reader) iter.Seq[*model.Reservation] { return reservations.Scan(in, "id") }

// FindReservation returns the reservation whose ID or name is ref, or nil if there is none.
func FindReservation(in memdb.Reader, ref string) *model.Reservation {
	return cmp.Or(reservations.Get(in, "id", ref), reservations.Get(in, "name", ref))
}

// CreateReservation reserves GPUs for a period of time. It picks the GPUs and warns any runs that are in the way.
type CreateReservation struct {
	ID string `cbor:"1,keyasint"`
	// Name is generated if it is empty.
	Name      string `cbor:"2,keyasint,omitempty"`
	Workspace string `cbor:"3,keyasint"`
	// User is who the GPUs are reserved for. If it is empty, they are reserved for the whole workspace.
	User     string `cbor:"4,keyasint,omitempty"`
	GPUCount int    `cbor:"5,keyasint"`
	GPUType  string `cbor:"6,keyasint,omitempty"`
	// Node is the ID of the node to reserve GPUs on, or empty if any node will do.
	Node string `cbor:"7,keyasint,omitempty"`
	// From is when the reservation starts. The zero time means now.
	From  time.Time `cbor:"8,keyasint,omitzero"`
	Until time.Time `cbor:"9,keyasint,omitzero"`
	// Seconds is the length of the reservation. It is only used if Until is zero.
	Seconds int64 `cbor:"10,keyasint,omitempty"`
	// Preferred lists the UUIDs of the GPUs to pick from, provided that enough of them are free.
	Preferred []string `cbor:"11,keyasint,omitempty"`
}

func (c *CreateReservation) apply(t *entryTx) error {
	w, err := t.requireMember(c.Workspace)
	if err != nil {
		return err
	}

	// Build the reservation before checking permission, so that the error can show the command for an admin to run.
	r := c.newReservation(t)
	if !t.env.isClusterAdmin() {
		return model.ErrorOf(t.deniedError("reserving GPUs requires cluster admin rights")).
			Advise("Ask a cluster admin to run `%s`", c.commandLine(t, r, w))
	}

	if err := r.Validate(t.at, nil); err != nil {
		return err
	}
	if err := checkNewID("reservation", r.ID, reservations.Get(t, "id", r.ID)); err != nil {
		return err
	}
	if err := t.calendar.checkHolder(r, w); err != nil {
		return err
	}
	if err := t.calendar.checkNew(r); err != nil {
		return err
	}

	if err := t.calendar.chooseGPUs(r, c.Preferred); err != nil {
		return err
	}
	t.calendar.put(r, "created", "created by")
	return nil
}

// put stores and announces a reservation that a command created or changed, and then updates the runs in its way. event
// is the suffix of the event's type, and verb goes before the caller's name in the message, as in "created by".
func (t calendarRules) put(r *model.Reservation, event, verb string) {
	r.ModifyIndex = t.index
	t.result.Object = r.ID
	reservations.Put(t, r)
	t.announce(event, r, fmt.Sprintf("%s %s: %s %s", verb, t.env.Principal, t.describeGPUs(r), r.Period()))
	t.updateRuns()
}

func (c *CreateReservation) newReservation(t *entryTx) *model.Reservation {
	r := &model.Reservation{
		ID:        c.ID,
		Name:      cmp.Or(c.Name, "res-"+strconv.FormatUint(t.index, 10)),
		Workspace: c.Workspace,
		User:      c.User,
		GPUCount:  c.GPUCount,
		GPUType:   c.GPUType,
		Node:      c.Node,
		CreatedBy: t.env.Principal,
		CreatedAt: t.at,
	}

	t.calendar.setPeriod(r, c.From, c.Until, c.Seconds)
	return r
}

// setPeriod sets when r starts and ends. A zero from means now. If until is zero, seconds gives the length instead.
func (t calendarRules) setPeriod(r *model.Reservation, from, until time.Time, seconds int64) {
	if from.IsZero() {
		from = t.at
	}
	if until.IsZero() {
		const maxSeconds = 1 << 32 // keeps the Duration from overflowing
		seconds = min(max(seconds, 0), maxSeconds)
		until = from.Add(time.Duration(seconds) * time.Second)
	}

	r.From = from.UTC().Truncate(time.Second)
	r.Until = until.UTC().Truncate(time.Second)
	r.IsActive = r.Covers(t.at)
}

// commandLine returns the berth command that a cluster admin can run to create the reservation.
func (c *CreateReservation) commandLine(t *entryTx, r *model.Reservation, w *model.Workspace) string {
	size := model.ShellWord(r.Size())
	var line string
	if c.From.IsZero() {
		seconds := int64(r.Until.Sub(r.From) / time.Second)
		line = fmt.Sprintf("berth admin reservation create %s --from now --for %s", size, words.Seconds(seconds))
	} else {
		line = fmt.Sprintf("berth admin reservation create %s --from %s --until %s",
			size, r.From.Format(time.RFC3339), r.Until.Format(time.RFC3339))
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

// TryReservation does a dry run of a CreateReservation or UpdateReservation command, and returns a view of the state
// that it would produce.
func (v View) TryReservation(c Command, by Caller, now time.Time) (View, error) {
	t := v.forkAt(now)
	t.env.Caller = by
	err := c.apply(t)
	return View{txn: t.Txn, db: v.db}, err
}

// checkHolder checks that r can be given to its user in workspace w.
func (t calendarRules) checkHolder(r *model.Reservation, w *model.Workspace) error {
	if w.IsArchived() {
		return checkArchived(w)
	}

	// There's no membership to check if the holder is the whole workspace, or is the caller, who is a cluster admin.
	forWholeWorkspace := r.User == ""
	if forWholeWorkspace || r.User == t.env.Principal {
		return nil
	}
	if m := members.Get(t, "id", w.ID, r.User); m == nil || m.Role == "" {
		return notMemberError(w, r.User)
	}
	return nil
}

// checkNew checks that r's name is unused and that the cluster can hold another reservation.
func (t calendarRules) checkNew(r *model.Reservation) error {
	switch {
	case reservations.Get(t, "name", r.Name) != nil:
		return model.Errorf(model.CodeExists, "reservation %s already exists", r.Name).
			Advise("Choose a different name, or delete it first: `berth admin reservation rm %s`", r.Name)
	case countRows(Reservations(t)) >= model.MaxReservations:
		return model.Errorf(model.CodeConflict, "reservation limit reached (%d)", model.MaxReservations).
			Advise("To list reservations: `berth admin reservation ls`")
	}
	return nil
}

// explainShortfall returns the error for a reservation that can't get all of its GPUs. free is how many it could get.
func (t calendarRules) explainShortfall(r *model.Reservation, free int) error {
	isWanted := func(d *gpu.Device) bool {
		return d != nil && gpu.Matches(r.GPUType, &d.Info) && (r.Node == "" || d.Node == r.Node)
	}

	// Find the competing reservations that hold GPUs which r could have used.
	var others []string
	for other := range Reservations(t) {
		held := 0
		for _, uuid := range reservedGPUs(other) {
			if isWanted(devices.Get(t, "id", uuid)) {
				held++
			}
		}
		if held > 0 && competes(r, other) {
			others = append(others, fmt.Sprintf("%s has %d %s", other.Name, held, other.Period()))
		}
	}

	available := "none"
	if free > 0 {
		available = fmt.Sprint("only ", free)
	}

	text := fmt.Sprintf("can't reserve %s %s: %s available", countedGPUs(r.GPUCount, r.GPUType), r.Period(), available)
	if len(others) > 0 {
		return model.Errorf(model.CodeConflict, "%s because of other reservations (%s)", text, shortList(others)).
			Advise("Request fewer GPUs or a different time. To list reservations: `berth admin reservation ls`")
	}

	// No other reservation is to blame, so say whether the GPUs don't exist or just can't be reserved.
	existing := memdb.Count(devices.Scan(t, "id"), isWanted)
	anyNode := r.Node == "" // if so, existing is the count for the whole cluster
	someUnreservable := existing > free
	switch {
	case anyNode && existing == 0:
		text = "the cluster has no " + cmp.Or(r.GPUType, "GPUs")
	case anyNode && someUnreservable && existing < r.GPUCount: // even all of them wouldn't be enough
		text += fmt.Sprintf(" (the cluster has %d in total)", existing)
	case someUnreservable:
		text += " (not counting GPUs that are faulty, drained, split into MIG slices, or on nodes this workspace can't use)"
	}
	return model.Errorf(model.CodeConflict, "%s", text).Advise("To list GPUs: `berth admin device ls`")
}

// UpdateReservation changes a reservation, even one that has already started. Fields that are zero are left unchanged.
type UpdateReservation struct {
	ID        string `cbor:"1,keyasint"`
	Workspace string `cbor:"2,keyasint,omitempty"`
	// User is the new holder. A pointer to the empty string gives the reservation to the whole workspace.
	User     *string `cbor:"3,keyasint,omitempty"`
	GPUCount *int    `cbor:"4,keyasint,omitempty"`
	// From is the new start time. The reservation keeps its length unless Until or Seconds is set too.
	From      time.Time `cbor:"5,keyasint,omitzero"`
	StartsNow bool      `cbor:"6,keyasint,omitempty"`
	Until     time.Time `cbor:"7,keyasint,omitzero"`
	// Seconds is the new length of the reservation. It is only used if Until is zero.
	Seconds int64 `cbor:"8,keyasint,omitempty"`
}

func (c *UpdateReservation) apply(t *entryTx) error {
	// The permission check in commandKinds isn't enough, because TryReservation bypasses it by calling apply directly.
	if !t.env.isClusterAdmin() {
		return t.deniedError("changing a reservation requires cluster admin rights")
	}

	old, err := t.calendar.require(c.ID)
	if err != nil {
		return err
	}

	r := c.merge(t, old)
	w, err := t.requireMember(r.Workspace)
	if err != nil {
		return err
	}
	holderChanged := r.Workspace != old.Workspace || r.User != old.User
	if holderChanged {
		if err := t.calendar.checkHolder(r, w); err != nil {
			return err
		}
	}
	if err := r.Validate(t.at, old); err != nil {
		return err
	}

	if err := t.calendar.chooseGPUs(r, reservedGPUs(old)); err != nil {
		return err
	}
	if holderChanged { // announce the loss to the previous holder; put then stores the reservation again
		t.calendar.delete(old, "withdrawn", "reassigned by "+t.env.Principal)
	}
	t.calendar.put(r, "changed", "updated by")
	return nil
}

// merge returns a copy of old with the command's changes applied.
func (c *UpdateReservation) merge(t *entryTx, old *model.Reservation) *model.Reservation {
	r := *old
	r.Workspace = cmp.Or(c.Workspace, old.Workspace)
	if c.User != nil {
		r.User = *c.User
	}
	if c.GPUCount != nil {
		r.GPUCount = *c.GPUCount
	}

	from := cmp.Or(c.From, old.From)
	if c.StartsNow {
		from = t.at
	}
	oldSeconds := int64(old.Until.Sub(old.From) / time.Second)
	t.calendar.setPeriod(&r, from, c.Until, cmp.Or(c.Seconds, oldSeconds))
	return &r
}

func (t calendarRules) require(id string) (*model.Reservation, error) {
	r := reservations.Get(t, "id", id)
	if r == nil {
		return nil, model.Errorf(model.CodeNotFound, "reservation %.40q not found", id).
			Advise("To list reservations: `berth admin reservation ls`")
	}
	return r, nil
}

// DeleteReservation ends a reservation early, or cancels one that hasn't started. Runs on its GPUs keep running.
type DeleteReservation struct {
	ID string `cbor:"1,keyasint"`
}

func (c *DeleteReservation) apply(t *entryTx) error {
	r, err := t.calendar.require(c.ID)
	if err != nil {
		return err
	}
	if checkOwner(t, t.env.Caller, r) != nil {
		return model.Errorf(model.CodeDenied,
			"only its holder, a workspace owner or admin, or a cluster admin can delete reservation %s (you are %s)",
			r.Name, t.env.Principal)
	}

	t.result.Object = r.ID
	t.calendar.delete(r, "deleted", "deleted by "+t.env.Principal)
	t.calendar.updateRuns()
	return nil
}

func (t calendarRules) delete(r *model.Reservation, event, message string) {
	reservations.Delete(t, r)
	t.announce(event, r, message)
}

// deleteHeldBy deletes a user's reservations in a workspace, or all of the workspace's reservations if user is empty. It
// returns how many it deleted.
func (t calendarRules) deleteHeldBy(workspace, user, why string) (count int) {
	for r := range Reservations(t) {
		if r.Workspace == workspace && (user == "" || r.User == user) {
			t.delete(r, "deleted", "deleted because "+why)
			count++
		}
	}
	return count
}

// announce adds an event about r, which reads "reservation NAME for HOLDER" followed by message.
func (t calendarRules) announce(event string, r *model.Reservation, message string) {
	holder := cmp.Or(r.User, "workspace "+t.workspace(r.Workspace).Slug)
	t.addEvent(model.Event{
		Type:      "reservation." + event,
		Object:    r.ID,
		Workspace: r.Workspace,
		Message:   fmt.Sprintf("reservation %s for %s %s", r.Name, holder, message),
	})
}

// describeGPUs describes r's GPUs for a message, as in "8 H100 on gpu-1".
func (t calendarRules) describeGPUs(r *model.Reservation) string {
	var parts []string
	for _, reserved := range r.Nodes {
		parts = append(parts, countedGPUs(len(reserved.GPUs), r.GPUType)+" on "+nodeName(t, reserved.Node))
	}
	return cmp.Or(shortList(parts), "no GPUs")
}

// countedGPUs returns a phrase like "8 H100", or "8 GPUs" if gpuType is empty.
func countedGPUs(n int, gpuType string) string {
	if gpuType == "" {
		return words.Count(n, "GPU")
	}
	return fmt.Sprintf("%d %s", n, gpuType)
}

// WithReservation returns a copy of d for display, with its current or next reservation filled in. A free GPU is shown
// in a different state in two cases: as gpu.Unavailable if its node is configured to take no runs, and as gpu.Reserved
// if the node does take runs but the GPU's reservation is active.
func WithReservation(in memdb.Reader, d *gpu.Device) *gpu.Device {
	shown := *d
	if n := nodes.Get(in, "id", d.Node); n != nil && n.NoRuns && d.State == gpu.Free {
		shown.State = gpu.Unavailable
	}

	// A booking is the part of a reservation that is on one node. Bookings are sorted by time, so the first one with
	// this GPU is the current or next one.
	for _, b := range bookingsOn(in, d.Node) {
		if slices.Contains(b.Host.GPUs, d.UUID) {
			shown.Reservation = b.Name
			shown.ReservedFrom = b.From
			if b.IsActive && shown.State == gpu.Free {
				shown.State = gpu.Reserved
			}
			break
		}
	}
	return &shown
}

// tick starts, ends and moves reservations, and warns or stops the runs in their way. It reports whether it changed
// anything. Because tick compares the current state with what the reservations need, commands that change nodes and
// devices don't have to update reservations themselves.
func (t calendarRules) tick() (changed bool) {
	for r := range Reservations(t) {
		if t.update(r) {
			changed = true
		}
	}
	if t.updateRuns() {
		changed = true
	}
	return changed
}

// update starts, ends or moves one reservation as needed, and reports whether it changed.
func (t calendarRules) update(old *model.Reservation) (changed bool) {
	if !old.Until.After(t.at) {
		t.delete(old, "ended", "ended; active runs will continue")
		return true
	}

	// Recheck the reservation's GPUs, and try to replace any that have become unusable.
	r := new(*old)
	r.IsActive = r.Covers(t.at)
	usable := t.setGPUs(r, reservedGPUs(old))
	if usable < r.GPUCount {
		if moved := t.withBetterGPUs(r, usable); moved != nil {
			r = moved
			t.announce("moved", r, "moved to "+t.describeGPUs(r)+" because some of its GPUs became unavailable")
		}
	}

	if prose.Equal(r, old) { // Problem follows from the other fields
		return false
	}

	r.ModifyIndex = t.index
	reservations.Put(t, r)
	if r.IsActive && !old.IsActive {
		t.announce("started", r, fmt.Sprintf("started: %s until %s", t.describeGPUs(r), words.Time(r.Until)))
	}
	if r.Problem != "" && usableGPUs(r) != usableGPUs(old) {
		t.announce("incomplete", r, "is incomplete: "+r.Problem)
	}
	return true
}

// calendarDueAt returns when Tick next has work to do for reservations, or the zero time if it has none.
func (v View) calendarDueAt() time.Time {
	// Start with the next run that has to be stopped for a reservation.
	_, due := firstDue(runs, "displaced", displacedAt)(v)
	if due.IsZero() && memdb.First(Reservations(v)) == nil {
		return due
	}

	// A trial tick on a copy of the state shows whether anything is already due.
	if v.forkAt(v.At()).calendar.tick() {
		return v.At()
	}

	// Otherwise find the next time that something will change: a final warning, a start, an end, or the move of a
	// reservation off a node that has been unavailable too long.
	for r := range Reservations(v) {
		times := []time.Time{r.From.Add(-endWarning), r.From, r.Until}
		for _, reserved := range r.Nodes {
			times = append(times, absenceEnd(v.Node(reserved.Node)))
		}
		for _, at := range times {
			if at.After(v.At()) {
				due = earliestKnown(at, due)
			}
		}
	}
	return due
}
