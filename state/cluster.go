package state

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// clusters has one row: the settings that the members of the cluster share.
var clusters = memdb.NewTable("cluster", func(*model.Cluster) []byte { return memdb.Key("cluster") })

func (t *entryTx) cluster() *model.Cluster { return clusters.Get(t, "id", "cluster") }

// epoch returns the index of this entry with the incarnation, a number that rises with each restore or recovery of the
// cluster.
func (t *entryTx) epoch() gpu.Epoch {
	return gpu.Epoch{Incarnation: t.cluster().Incarnation, Index: t.index}
}

// InitCluster is the first entry of a cluster. It creates the cluster, its default workspace
// and the built-in templates. In an existing cluster the command changes nothing, so every
// start may propose it.
type InitCluster struct {
	ID        string           `cbor:"1,keyasint"`
	Name      string           `cbor:"2,keyasint"`
	Workspace string           `cbor:"3,keyasint"` // id of the default workspace
	Templates []model.Template `cbor:"4,keyasint,omitempty"`

	AutoAccept model.AutoAccept `cbor:"5,keyasint,omitempty"`
	Version    uint64           `cbor:"480,keyasint,omitempty"` // first cluster version; 0: 1
}

func (c *InitCluster) apply(t *entryTx) error {
	if old := t.cluster(); old != nil {
		t.result.Object = old.ID
		return nil
	}
	if err := t.requireSupport(c.Version, ""); err != nil {
		return err
	}
	clusters.Put(t, &model.Cluster{
		ID: c.ID, Name: c.Name, AutoAccept: c.AutoAccept, Incarnation: 1, Version: max(c.Version, 1), CreatedAt: t.at, ModifyIndex: t.index,
	})
	def := &CreateWorkspace{ID: c.Workspace, Name: new("default"), Plan: model.PlanScale}
	if err := def.apply(t); err != nil {
		return err
	}
	w := *t.workspace(c.Workspace)
	w.IsDefault = true
	workspaces.Put(t, &w)
	for i := range c.Templates {
		t.putTemplate(&c.Templates[i], true)
	}
	t.result.Object = c.ID
	return nil
}

// UpdateCluster changes settings of the cluster. A nil field stays as it is.
type UpdateCluster struct {
	Name       *string               `cbor:"1,keyasint,omitempty"`
	KillSwitch *bool                 `cbor:"2,keyasint,omitempty"`
	Creation   *model.CreationPolicy `cbor:"7,keyasint,omitempty"`
	Limits     model.LimitChanges    `cbor:"8,keyasint,omitzero"` // of all workspaces together
	Defaults   model.DefaultsChange  `cbor:"9,keyasint,omitzero"`
	AutoAccept *model.AutoAccept     `cbor:"20,keyasint,omitempty"`

	ServerAddresses *[]string `cbor:"500,keyasint,omitempty"`
	HoldsVersion    *bool     `cbor:"480,keyasint,omitempty"`
	RequiresLogin   *bool     `cbor:"640,keyasint,omitempty"`
}

func (c *UpdateCluster) apply(t *entryTx) error {
	old := t.cluster()
	n := *old
	if err := c.merge(&n); err != nil {
		return err
	}
	n.ModifyIndex = t.index
	clusters.Put(t, &n)
	t.result.Object = n.ID
	t.addEventOf("cluster.updated", &n, "", "cluster "+n.Name+" updated")
	for node := range nodes.Scan(t, "id") {
		if n.AutoAccept == model.AutoAcceptAlways && node.HasWaitingHardware() {
			t.nodes.acceptOffers(node, "by "+t.env.Principal+", who has switched on the automatic acceptance")
		}
	}
	if c.RequiresLogin != nil && n.RequiresLogin {
		t.result.Notice = t.runs.describePublishedPorts()
	}
	killSwitchEvent(t, n.ID, "", "the cluster", old.KillSwitch, n.KillSwitch)
	if n.KillSwitch && !old.KillSwitch {
		for w := range workspaces.Scan(t, "id") {
			t.workspaces.stopRuns(w.ID, model.ReasonKillSwitch, "the cluster's kill switch was switched on by "+t.env.Principal)
		}
	}
	return nil
}

func (c *UpdateCluster) merge(n *model.Cluster) error {
	if c.Name != nil {
		if err := model.ValidateLabel("name", *c.Name, model.MaxSlug); err != nil {
			return err
		}
		n.Name = *c.Name
	}
	n.KillSwitch = *cmp.Or(c.KillSwitch, &n.KillSwitch)
	n.HoldsVersion = *cmp.Or(c.HoldsVersion, &n.HoldsVersion)
	n.RequiresLogin = *cmp.Or(c.RequiresLogin, &n.RequiresLogin)
	if c.Creation != nil {
		if *c.Creation != model.CreationByAdmins && *c.Creation != model.CreationByAnyone {
			return model.InvalidField("workspace_creation", "%.40q is neither admin nor anyone", *c.Creation)
		}
		n.Creation = *c.Creation
	}
	if c.AutoAccept != nil {
		if !slices.Contains([]model.AutoAccept{model.AutoAcceptJoining, model.AutoAcceptAlways, model.AutoAcceptNever}, *c.AutoAccept) {
			return model.InvalidField("auto_accept", "%.40q is none of joining, always, never", *c.AutoAccept)
		}
		n.AutoAccept = *c.AutoAccept
	}
	if c.ServerAddresses != nil {
		var err error
		if n.ServerAddresses, err = model.NormalizeServerAddresses("server_addresses", *c.ServerAddresses); err != nil {
			return err
		}
	}
	if plan := c.Defaults.Plan; plan != nil {
		if err := plan.Validate("new_workspace_defaults.plan"); err != nil {
			return err
		}
		n.Defaults.Plan = *plan
	}
	return cmp.Or(
		model.ChangeLimits(&n.Limits, &c.Limits, "", checkClusterLimit),
		model.ChangeLimits(&n.Defaults.LimitTable, &c.Defaults.LimitTable, "new_workspace_defaults.", checkDefaultLimit),
		model.ChangeLimits(&n.Defaults.Ceilings, &c.Defaults.Ceilings.LimitTable, "new_workspace_defaults.ceilings.", checkCeiling),
	)
}

func checkClusterLimit(l *model.Limit, n *int64) error {
	if !l.IsForCluster {
		return cmp.Or[error](checkDefaultLimit(l, n), model.InvalidField(l.Name, "applies to one workspace: set it there, or in the defaults of new workspaces"))
	}
	return nil
}

func checkDefaultLimit(l *model.Limit, _ *int64) error {
	if l.IsGrant {
		return model.InvalidField(l.Name, "is given to one workspace at a time: berth workspace set SLUG --%s NUMBER", l.Flag)
	}
	return nil
}

// ResetClock sets the time of the state back to the clock of the leader. The state's time never
// goes back otherwise: after a leader with a wrong clock it would stand still until that future
// time.
//
// After the reset, timeouts and restart delays end no later than if they began now. Only scheduled deletions may happen
// too late. Money that was charged to future days stays there, and reserved money moves to the days on which the runs
// will use it. Leases are on the nodes' own clocks and don't change.
type ResetClock struct{}

func (c *ResetClock) apply(t *entryTx) error {
	now := time.UnixMicro(t.env.At).UTC()
	ahead := t.at.Sub(now)
	if ahead <= 0 {
		return nil // the state's time isn't ahead
	}
	t.at, t.position.At = now, t.env.At
	t.position.ClockResets++
	for r := range runs.Scan(t, "id") {
		if !r.Phase.IsTerminal() || !r.ExpiresAt.IsZero() {
			t.runs.redate(r, ahead)
		}
	}
	t.cards.redate(ahead)
	t.devices.redate()
	for m := range billing.Meters.All(t) {
		t.books().Redate(m)
	}
	t.redateOutcomes(now.Add(ahead))
	n := *t.cluster()
	n.ModifyIndex = t.index
	clusters.Put(t, &n)
	t.result.Object = n.ID
	t.addEventOf("cluster.clock_reset", &n, "",
		fmt.Sprintf("%s set the cluster's time back by %s, to that of the leader's clock", t.env.Principal, words.Duration(ahead)))
	return nil
}

// redate changes the times of a run that are in the future. Past events move back by the error
// of the clock. Waiting times are shortened to what they would be from now on.
func (t runRules) redate(old *model.Run, ahead time.Duration) {
	n := *old
	times := &n.Times
	for _, moment := range []*time.Time{&n.Since, &times.Created, &times.Assigned, &times.Pulling, &times.Starting, &times.Running, &times.Stopping} {
		if moment.After(t.at) {
			*moment = moment.Add(-ahead)
		}
	}
	wait := model.StartTimeout
	if n.Kind == model.KindExternal {
		wait = model.ExternalLease
	}
	n.ExpiresAt = earliest(n.ExpiresAt, t.at.Add(wait))
	n.StepsExpireAt = earliest(n.StepsExpireAt, t.at.Add(model.StepReservation))
	n.GangDeadline = earliest(n.GangDeadline, t.at.Add(model.GangStartTimeout))
	n.NotBefore = earliest(n.NotBefore, t.at.Add(model.MaxRestartDelay))
	if m := billing.Meters.Get(t, n.ID); m != nil && !m.AssignedAt.Equal(times.Assigned) {
		dated := *m
		dated.AssignedAt = times.Assigned
		billing.Meters.Put(t, &dated)
	}
	n.KeptUntil = earliest(n.KeptUntil, t.at.Add(model.MaxIdleTimeout*time.Second))
	n.Warnings = n.Warnings.Without(model.ReasonIdle)      // the node reports the idle run again
	n.Warnings = n.Warnings.Without(model.ReasonReclaimed) // the scheduler reclaims the GPUs again
	if e := old.ProgramError; e != nil && e.At.After(t.at) {
		dated := *e
		dated.At = e.At.Add(-ahead)
		n.ProgramError = &dated
	}
	if !reflect.DeepEqual(&n, old) {
		t.put(&n)
	}
}

// redateOutcomes deletes the outcomes (stored results of requests) that had expired before the clock was set back, and
// shortens the others to the usual retention.
func (t *entryTx) redateOutcomes(was time.Time) {
	longest := t.at.Add(idempotencyRetention).UnixMicro()
	for old := range outcomes.Scan(t, "id") {
		switch {
		case old.Until < was.UnixMicro():
			outcomes.Delete(t, old)
		case old.Until > longest:
			o := *old
			o.Until = longest
			outcomes.Put(t, &o)
		}
	}
}

// redate moves the times of all devices that are in the future back to the state's time, after the clock was set
// back. A failed order for a slice is deleted, so that the GPU gets its next order soon.
func (t deviceRules) redate() {
	for old := range devices.Scan(t, "id") {
		d := *old
		d.EvictedAt, d.FaultySince = earliest(d.EvictedAt, t.at), earliest(d.FaultySince, t.at)
		if o := d.SliceOrder; o != nil && (o.Ordered.After(t.at) || o.Failed.After(t.at)) {
			order := *o
			order.Ordered, order.Failed = earliest(o.Ordered, t.at), earliest(o.Failed, t.at)
			d.SliceOrder = &order
		}
		if d.EvictedAt != old.EvictedAt || d.FaultySince != old.FaultySince || d.SliceOrder != old.SliceOrder {
			t.put(&d)
		}
	}
}

func earliest(a, b time.Time) time.Time {
	if a.After(b) {
		return b
	}
	return a
}

// ClockResets returns how often the state's time was set back. A leader must compute again what
// it has derived from the time before.
func (v View) ClockResets() uint64 { return positionOf(v.txn).ClockResets }

// templates has the templates of instances, which all workspaces share.
var templates = memdb.NewTable("templates", func(t *model.Template) []byte { return memdb.Key(t.Name) })

// PutTemplate creates or replaces a template. Existing instances don't change.
type PutTemplate struct {
	Template model.Template `cbor:"1,keyasint"`
}

func (c *PutTemplate) apply(t *entryTx) error {
	if err := c.Template.Validate(); err != nil {
		return err
	}
	if old := templates.Get(t, "id", c.Template.Name); old != nil && old.BuiltIn {
		return model.Errorf(model.CodeConflict, "template %q is built in and can't be replaced: use another name", old.Name)
	}
	t.putTemplate(&c.Template, false)
	t.result.Object = c.Template.Name
	t.addEvent(model.Event{Type: "template.updated", Object: c.Template.Name,
		Message: "template " + c.Template.Name + " written"})
	return nil
}

func (t *entryTx) putTemplate(from *model.Template, builtIn bool) {
	n := *from
	n.BuiltIn, n.CreatedAt, n.UpdatedAt, n.ModifyIndex = builtIn, t.at, t.at, t.index
	if old := templates.Get(t, "id", n.Name); old != nil {
		n.CreatedAt = old.CreatedAt
	}
	templates.Put(t, &n)
}

// DeleteTemplate deletes a template. Its instances stay.
type DeleteTemplate struct {
	Name string `cbor:"1,keyasint"`
}

func (c *DeleteTemplate) apply(t *entryTx) error {
	old := templates.Get(t, "id", c.Name)
	switch {
	case old == nil:
		return model.Errorf(model.CodeNotFound, "there is no template %q", c.Name)
	case old.BuiltIn:
		return model.Errorf(model.CodeConflict, "template %q is built in and can't be deleted", c.Name)
	}
	templates.Delete(t, old)
	t.result.Object = c.Name
	t.addEvent(model.Event{Type: "template.deleted", Object: c.Name, Message: "template " + c.Name + " deleted"})
	return nil
}

// InstallTemplates updates the built-in templates. The leader proposes the missing and the
// changed ones. A user's template with the same name stays.
type InstallTemplates struct {
	Templates []model.Template `cbor:"1,keyasint"`
}

func (c *InstallTemplates) apply(t *entryTx) error {
	for i := range c.Templates {
		n := &c.Templates[i]
		if err := n.Validate(); err != nil {
			return err
		}
		old := templates.Get(t, "id", n.Name)
		switch {
		case old != nil && !old.BuiltIn:
			t.addEvent(model.Event{Type: "template.kept", Object: n.Name, Reason: "name_taken",
				Message: "template " + n.Name + " of this cluster hides the built-in template with the same name: delete it to install the built-in one"})
		case old != nil && SameTemplate(old, n):
		default:
			t.putTemplate(n, true)
			t.addEvent(model.Event{Type: "template.installed", Object: n.Name, Message: "template " + n.Name + " installed (built in)"})
		}
	}
	return nil
}

// SameTemplate reports whether two templates have the same content, apart from their times and
// origin.
func SameTemplate(a, b *model.Template) bool {
	content := func(t model.Template) []byte {
		t.BuiltIn, t.CreatedAt, t.UpdatedAt, t.ModifyIndex = false, time.Time{}, time.Time{}, 0
		return must(memdb.Marshal(t))
	}
	return bytes.Equal(content(*a), content(*b))
}
