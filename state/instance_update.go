package state

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
)

// UpdateInstance changes an instance's settings. Nil and unset fields are left alone. model.InstanceFields lists which
// fields can change, and which of those apply to an active run. A job's tasks and ranks change along with it.
type UpdateInstance struct {
	ID            string                    `cbor:"1,keyasint"`
	ToBeDeletedAt model.Optional[time.Time] `cbor:"2,keyasint,omitzero"` // null cancels the scheduled deletion
	Name          *string                   `cbor:"3,keyasint,omitempty"`
	Description   *string                   `cbor:"4,keyasint,omitempty"`
	Project       *string                   `cbor:"5,keyasint,omitempty"` // a project ID, or "" for no project
	Resources     model.ResourceRequest     `cbor:"6,keyasint,omitzero"`
	Spec          model.Spec                `cbor:"7,keyasint,omitzero"`
	Policies      model.PolicyRequest       `cbor:"8,keyasint,omitzero"`
	After         *[]model.Dependency       `cbor:"200,keyasint,omitempty"`
	Budget        model.Optional[int64]     `cbor:"180,keyasint,omitzero"`
	// Impossible explains why no node could ever provide the new resources. It is nil if some node could.
	Impossible *model.Error `cbor:"210,keyasint,omitempty"`
	WebUsers   *[]string    `cbor:"310,keyasint,omitempty"`
	Keep       *bool        `cbor:"600,keyasint,omitempty"`
	// MaxParallel limits how many of an array's tasks run at once. Zero means no limit.
	MaxParallel *int `cbor:"815,keyasint,omitempty"`
	// RecordsEnvChange keeps the instance's EnvChanges up to date. The API sets it whenever it sets variables.
	RecordsEnvChange bool `cbor:"1150,keyasint,omitempty" since:"2,optional"`
}

func (c *UpdateInstance) apply(t *entryTx) error {
	old, err := t.instances.requireWhole(c.ID)
	if err != nil {
		return err
	}

	// Variables and inputs decide what runs in the container, so changing them is as good as getting in.
	if err := checkShareAccess(t, t.env.Caller, old); err != nil {
		return err
	}

	if c.After != nil {
		old, err = t.dependencies.replace(old, *c.After)
		if err != nil {
			return err
		}
	}
	if c.MaxParallel != nil && old.JobArray == nil {
		return model.InvalidField("max_parallel", "only applies to arrays, and %s isn't one", old.Name)
	}

	t.result.Object = c.ID
	if err := c.change(t, old); err != nil {
		return err
	}

	// Pass the new settings on to the current runs, one gang (a group of ranks that run together) at a time. An
	// ordinary instance counts as a gang of one.
	for _, gang := range storedGangs(t, instances.Get(t, "id", c.ID)) {
		if err := c.changeRuns(t, gang); err != nil {
			return err
		}
	}
	return nil
}

// change validates the update and stores the instance. It doesn't touch the runs (see changeRuns).
func (c *UpdateInstance) change(t *entryTx, old *model.Instance) error {
	w := t.workspace(old.Workspace)
	updated := c.merge(old, w)
	changed := old.ChangedFields(updated)

	// For the failover time and the access to results, it matters whether the value is a default or the user's choice.
	// Setting either one records a choice, even if the value stays the same.
	updated.HasDefaultFailover = old.HasDefaultFailover && c.Policies.FailoverAfter == nil
	if c.Policies.ResultsAccess != "" {
		staysShared := old.SharesCollected && updated.ResultsAccess == model.ResultsMembers
		updated.SharesCollected = staysShared || t.isSharedByOwner(updated)
	}

	// If no value has changed, this function returns before it stores the instance, so store a new choice now.
	choiceChanged := updated.HasDefaultFailover != old.HasDefaultFailover ||
		updated.SharesCollected != old.SharesCollected
	if choiceChanged && len(changed) == 0 {
		t.instances.putWithParts(old, updated) // the parts are a job's tasks or ranks
	}

	if err := t.instances.checkChangeable(old, updated, changed); err != nil {
		return err
	}
	if err := checkSetupUnchanged(old, updated); err != nil {
		return err
	}
	if err := updated.Validate(); err != nil {
		return err
	}
	if err := w.CheckTimeLimits(&c.Spec, updated.Resources.GPUCount); err != nil {
		return err
	}
	if err := c.checkIdleTimeout(old, updated); err != nil {
		return err
	}
	if err := t.instances.checkUpdate(old, updated); err != nil {
		return err
	}
	if len(changed) == 0 {
		return nil
	}

	// With resources that no node can provide, a pending run would fail, and a restart would kill a working run.
	if updated.Resources != old.Resources && c.Impossible != nil {
		return c.Impossible
	}
	if err := t.instances.checkNextGPUs(old, updated); err != nil {
		return err
	}

	if updated.Name != old.Name {
		if err := t.instances.claimName(updated); err != nil {
			return err
		}
	}
	if err := t.instances.claimServiceNames(old, updated); err != nil {
		return err
	}

	if !updated.ToBeDeletedAt.Equal(old.ToBeDeletedAt) {
		updated.Warning = nil // any warning was about the old time
	}
	if c.RecordsEnvChange {
		updated.EnvChanges = old.EnvChanges.After(t.index, old.Spec.Env, updated.Spec.Env)
	}
	if updated.Spec.WebAccess != old.Spec.WebAccess {
		updated.WebAccessChangedBy = t.keys.peopleBehindCaller()
	}
	if c.Spec.WebAccess != "" || c.WebUsers != nil {
		t.instances.noteLimitedShare(updated)
	}

	if t.env.Principal == updated.Owner {
		updated.IsChangedByOwner = true
		if updated.JobArray != nil {
			// The owner pays for the remaining tasks. If another user started the array, they agreed only to the old
			// settings.
			updated.JobArray = updated.JobArray.Clone()
			updated.JobArray.User = updated.Owner
		}
	}

	if updated.HasFailover() && !old.HasFailover() && updated.RestartPolicy.Mode == model.RestartNever {
		t.addNotice(updated.Name + " won't fail over because its restart policy is \"never\". " +
			"To allow failover: berth set " + updated.Name + " --restart on-loss")
	}

	t.instances.putWithParts(old, updated)
	t.instances.chargeOwnerForNextRuns(instances.Get(t, "id", updated.ID))
	t.instances.addUpdateEvents(old, updated, changed)
	return nil
}

// chargeOwnerForNextRuns makes the owner pay for any pending restart if the owner has just changed the settings.
// Whoever requests a restart pays for it, but not for settings that the owner chose afterward.
func (t instanceRules) chargeOwnerForNextRuns(inst *model.Instance) {
	for _, container := range StoredContainers(t, inst) {
		if container.NextRun != "" && t.env.Principal == container.Owner {
			updated := *container
			updated.NextUser = updated.Owner
			t.put(&updated)
		}
	}
}

// checkNextGPUs checks the limits when an instance with an active run asks for more GPUs. Checking at the restart would
// be too late, because the working run has been stopped by then. A request that the limits can never allow is rejected.
// If it only exceeds them right now, the update succeeds with a notice.
func (t instanceRules) checkNextGPUs(old, updated *model.Instance) error {
	run := t.latestRun(old)
	if run == nil || !run.Phase.IsActive() || updated.Resources.GPUMilli() <= old.Resources.GPUMilli() {
		return nil
	}

	next := *run
	next.Resources = updated.Resources
	next.Devices = nil
	if denial := checkSizeLimits(t, newAdmissionRequest(t, &next, nil, t.at)); denial != nil {
		return denial
	}

	if denial := t.view().checkLimitsWithout(&next, run); denial != nil {
		t.addNotice("the instance can't restart with these settings right now: " + denial.Message)
	}
	return nil
}

// NextRequest returns a pending run with the settings that the instance would have after the update. It returns nil if
// the update leaves the resources unchanged or makes them invalid.
func (c *UpdateInstance) NextRequest(v View) *model.Run {
	old := v.Instance(c.ID)
	if old == nil {
		return nil
	}

	updated := c.merge(old, v.Workspace(old.Workspace))
	if updated.Resources == old.Resources || updated.Resources.Validate() != nil {
		return nil
	}

	return &model.Run{
		Instance:  updated.ID,
		Workspace: updated.Workspace,
		User:      updated.Owner,
		Kind:      updated.Kind,
		Phase:     model.PhasePending,
		Resources: updated.Resources,
		Spec:      updated.Spec,
	}
}

// merge returns a copy of old with the update applied. Adding an instance's first GPU also gives it the workspace's
// default idle timeout, as for a new instance. Removing all of its GPUs removes its idle timeout.
func (c *UpdateInstance) merge(old *model.Instance, w *model.Workspace) *model.Instance {
	updated := *old
	if c.Name != nil {
		updated.Name = *c.Name
	}
	if c.Description != nil {
		updated.Description = *c.Description
	}
	if c.Project != nil {
		updated.Project = *c.Project
	}
	if c.ToBeDeletedAt.Set {
		updated.ToBeDeletedAt = time.Time{}
		if at := c.ToBeDeletedAt.Value; at != nil {
			updated.ToBeDeletedAt = at.UTC()
		}
	}
	if c.Keep != nil {
		updated.Keep = *c.Keep
	}
	if c.Budget.Set {
		updated.Budget = c.Budget.Value
	}
	if c.MaxParallel != nil && old.JobArray != nil {
		updated.JobArray = old.JobArray.WithMaxParallel(*c.MaxParallel)
	}
	if c.WebUsers != nil {
		updated.WebUsers = model.SortedUsers(*c.WebUsers)
	}

	if count := c.Resources.GPUCount; count != nil && *count != 1 && old.Resources.IsShared() {
		updated.Resources.GPUFraction = 0 // only a single GPU can be shared
	}

	model.Overlay(&updated.Resources, &c.Resources)
	model.Overlay(&updated.Spec, &c.Spec)
	model.Overlay(&updated.Policies, &c.Policies)
	if old.Overrides != nil {
		updated.Overrides = old.Overrides.With(c.overrides())
	}
	if c.Spec.IdleTimeout == nil {
		updated.Spec.IdleTimeout = idleTimeoutAfterChange(w, old, &updated)
	}
	return &updated
}

// overrides returns the changes to carry over if the instance is recreated. Without them, recreating it would undo the
// update, and could reopen a port that was made private.
func (c *UpdateInstance) overrides() *model.Overrides {
	o := &model.Overrides{
		Spec:           c.Spec,
		Policies:       c.Policies,
		Resources:      c.Resources,
		PortAccess:     model.PortAccessOf(c.Spec.Ports),
		HasWebAccess:   c.Spec.WebAccess != "" || c.WebUsers != nil,
		HasDescription: c.Description != nil,
		HasProject:     c.Project != nil,
	}

	o.Spec.Ports = nil // only port access can change, and PortAccess records that
	o.Spec.WebAccess = ""
	return o
}

// idleTimeoutAfterChange returns the idle timeout to use after an update that doesn't set one. Whether the workspace's
// default applies depends on the instance's GPUs and, for a job, on its published ports.
func idleTimeoutAfterChange(w *model.Workspace, old, updated *model.Instance) int64 {
	hadDefault := old.Spec.GetsDefaultIdleTimeout(old.Kind, old.Resources.GPUCount)
	getsDefault := updated.Spec.GetsDefaultIdleTimeout(updated.Kind, updated.Resources.GPUCount)
	losesGPUs := old.Resources.GPUCount > 0 && updated.Resources.GPUCount == 0
	timeout := updated.Spec.IdleTimeout
	losesDefault := hadDefault && !getsDefault && timeout == w.DefaultIdleTimeout

	switch {
	case updated.Spec.IsService():
		return timeout
	case losesGPUs || losesDefault:
		return 0
	case getsDefault && !hadDefault && timeout == 0:
		return w.DefaultIdleTimeout
	default:
		return timeout
	}
}

// checkIdleTimeout validates the idle timeout, but only if the timeout or the GPU count changes. An instance's template
// may set a timeout that has no effect, and a client that sends that value back unchanged must not get an error.
func (c *UpdateInstance) checkIdleTimeout(old, updated *model.Instance) error {
	if updated.Spec.IdleTimeout == old.Spec.IdleTimeout && updated.Resources.GPUCount == old.Resources.GPUCount {
		return nil
	}
	return c.Spec.CheckIdleTimeout(&updated.Spec, updated.Resources.GPUCount)
}

// checkChangeable rejects changes that don't apply to the instance, or that the caller isn't allowed to make.
func (t instanceRules) checkChangeable(old, updated *model.Instance, changed []model.InstanceField) error {
	for _, field := range changed {
		if !field.CanChange {
			return model.InvalidField(field.Name, "can't be changed on an existing instance").
				Advise("To recreate the instance and keep its volume: `berth up --recreate`")
		}
		if err := t.checkChangeOfField(old, updated, field.Name); err != nil {
			return err
		}
	}
	return nil
}

// checkChangeOfField applies the rules for changing the named field, if it has any. Admins can change other people's
// instances, but only the owner can widen an instance's access or change its secrets.
func (t instanceRules) checkChangeOfField(old, updated *model.Instance, field string) error {
	isOwner := t.env.Principal == old.Owner
	switch field {
	case "keep":
		if old.Kind != model.KindJob {
			return model.InvalidField(field, "only applies to jobs, and %s is an interactive instance", old.Name)
		}
	case "port_access":
		if !isOwner && opensPort(old, updated) {
			return t.deniedError("only " + old.Owner + " can make a port of " + old.KindAndName() + " public")
		}
	case "api":
		reducesAccess := model.LesserAPI(old.Spec.API, updated.Spec.API) == updated.Spec.API
		if reducesAccess {
			t.addNotice("the reduced API access applies immediately")
		} else if !isOwner {
			return t.deniedError("only " + old.Owner + " can give " + old.KindAndName() + " API access")
		}
	case "secrets":
		if !isOwner {
			return t.deniedError("only " + old.Owner + " can change the secrets for " + old.KindAndName())
		}
		return t.checkSecrets(updated)
	}
	return nil
}

// opensPort reports whether updated has a public port that wasn't public in old.
func opensPort(old, updated *model.Instance) bool {
	for _, name := range updated.Spec.PublicPorts() {
		if !slices.Contains(old.Spec.PublicPorts(), name) {
			return true
		}
	}
	return false
}

// checkUpdate applies the rules for a new instance to the fields that have changed.
func (t instanceRules) checkUpdate(old, updated *model.Instance) error {
	w := t.workspace(updated.Workspace)
	if size := updated.Resources.StorageMiB; size != old.Resources.StorageMiB {
		for _, rank := range gangRanks(t, old) {
			if v := volumes.Get(t, "id", rank.Volume); v != nil && size < v.SizeMiB {
				return shrinkError(v.SizeMiB, size)
			}
		}
	}

	if err := t.checkBudgetChange(updated); err != nil {
		return err
	}
	if err := t.checkWebUsers(w, old, updated); err != nil {
		return err
	}
	if err := t.checkLogin(&old.Spec, &updated.Spec); err != nil {
		return err
	}
	if err := checkChangedChild(t, old, updated); err != nil {
		return err
	}

	if updated.Project != old.Project {
		if err := t.checkProject(w, updated.Project); err != nil {
			return err
		}
	}
	if !updated.ToBeDeletedAt.Equal(old.ToBeDeletedAt) {
		if err := t.checkLifetime(updated); err != nil {
			return err
		}
	}
	return t.checkChangeAtPriority(old, updated)
}

// checkChangeAtPriority rejects a priority above 0 that no cluster admin has granted. An admin grants a priority for
// specific resources and time limits, so from then on only cluster admins can change those.
func (t instanceRules) checkChangeAtPriority(old, updated *model.Instance) error {
	denial := t.checkPriority(updated.Priority)
	if denial == nil {
		return nil // the caller is allowed to set this priority
	}
	if updated.Priority != old.Priority {
		return denial
	}

	// The instance already has a priority that the caller couldn't have set. It can keep that priority as long as the
	// update stays within what was granted.
	withinGrant := updated.Resources == old.Resources &&
		updated.Preemptible == old.Preemptible &&
		updated.JobArray.MaxParallel() == old.JobArray.MaxParallel() &&
		updated.Spec.MaxDuration == old.Spec.MaxDuration &&
		updated.Spec.IdleTimeout == old.Spec.IdleTimeout &&
		updated.TimeoutRestarts <= old.TimeoutRestarts
	if withinGrant {
		return nil
	}

	return t.deniedError(fmt.Sprintf(
		"%s has elevated priority (%d), so only cluster admins can change its resources, time limits or preemptibility",
		old.Name, old.Priority)).Advise("Ask a cluster admin, or also set the priority to 0")
}

// checkProject rejects a project that isn't in the workspace. An empty id means no project.
func (t instanceRules) checkProject(w *model.Workspace, id string) error {
	if id == "" {
		return nil
	}
	if p := projects.Get(t, "id", id); p == nil || p.Workspace != w.ID {
		return model.InvalidField("project", "%.40q not found in workspace %s", id, w.Slug).
			Advise("To list projects: `berth project ls`")
	}
	return nil
}

// addUpdateEvents adds one event for a new deletion time, and one that lists all other changed fields.
func (t instanceRules) addUpdateEvents(old, updated *model.Instance, changed []model.InstanceField) {
	var names []string
	for _, field := range changed {
		switch field.Name {
		case "name":
			names = append(names, "name (was "+old.Name+")")
		case "to_be_deleted_at":
			expiry := " no longer expires (changed by "
			if !updated.ToBeDeletedAt.IsZero() {
				expiry = " now expires at " + words.Time(updated.ToBeDeletedAt) + " (changed by "
			}
			t.addEventOf("instance.extended", updated, "", updated.KindAndName()+expiry+t.env.Principal+")")
		default:
			names = append(names, words.Field(field.Name))
		}
	}

	if len(names) > 0 {
		t.addEventOf("instance.updated", updated, "",
			updated.KindAndName()+": "+strings.Join(names, ", ")+" changed by "+t.env.Principal)
	}
}

// changeRuns updates the current runs of a gang, or of a single instance, with the settings that can take effect right
// away. Either all ranks get a new max duration or none does.
func (c *UpdateInstance) changeRuns(t *entryTx, gang []*model.Instance) error {
	blocker := "" // why the max duration can't be changed, if it can't
	for _, inst := range gang {
		run := t.latestRun(inst)
		if run != nil && run.Phase.IsActive() && run.Desired == model.RunDesiredRunning {
			blocker = cmp.Or(blocker, t.view().MaxDurationBlocker(run, inst.Spec.MaxDuration, t.env.Caller, t.at))
		}
	}

	if blocker != "" && c.Spec.MaxDuration != nil {
		t.addNotice("the new max duration won't apply to the current run: " + blocker)
	}

	for _, inst := range gang {
		old := t.latestRun(inst)
		if old == nil || old.Phase.IsTerminal() {
			continue
		}

		updated := old.WithSettingsOf(inst)
		updated.HasBudget = inst.Budget != nil

		// The run only takes the instance's max duration if this update sets it and nothing blocks it. That way, an
		// unrelated update can't apply a max duration that was blocked earlier.
		if blocker != "" || c.Spec.MaxDuration == nil {
			updated.Spec.MaxDuration = old.Spec.MaxDuration
		}

		// An instance that loses its GPUs loses its idle timeout too (see merge). But a run that still has GPUs keeps
		// its timeout, unless the update sets one.
		onlyNextRunLosesGPUs := updated.Resources.GPUCount > 0 && inst.Resources.GPUCount == 0
		if onlyNextRunLosesGPUs && c.Spec.IdleTimeout == nil {
			updated.Spec.IdleTimeout = old.Spec.IdleTimeout
		}

		updated.FollowWorkspace(t.workspace(inst.Workspace))
		if reflect.DeepEqual(updated, old) {
			continue
		}

		updated.Revision++
		if old.Phase != model.PhasePending {
			t.runs.changeActive(old, updated)
			continue
		}
		if err := t.runs.changePending(inst, old, updated); err != nil {
			return err
		}
	}
	return nil
}

// changePending stores updated, which is the pending run old with new settings. The run keeps its ID, and therefore its
// age in the queue. But it loses the advantages that it earned with the old settings, such as a reserved place
// (resources that are kept free for it).
func (t runRules) changePending(inst *model.Instance, old, updated *model.Run) error {
	// The owner pays from now on, because another user who started the run only agreed to the old settings.
	if t.env.Principal == inst.Owner {
		updated.User = inst.Owner
	}

	// The reserved place was earned with the old size and priority.
	growsOrLosesPriority := !updated.Resources.IsWithin(&old.Resources) || updated.Priority < old.Priority
	if growsOrLosesPriority {
		updated.PlaceReserved = false
	}

	needsOtherPlace := updated.Resources != old.Resources || updated.Spec.MaxDuration != old.Spec.MaxDuration

	// A run that has been queued for model.OverdueAfter is overdue, and takes precedence over others. Restart that
	// clock, or the owner could keep changing the run to preempt the same runs again and again without ever starting.
	restartsWait := growsOrLosesPriority || (needsOtherPlace && old.IsPreempting())
	if restartsWait && !updated.OverdueSince.IsZero() {
		updated.OverdueSince = t.at.Add(model.OverdueAfter)
	}

	if needsOtherPlace { // the run must qualify again to preempt others
		updated.Guaranteed = false
		if updated.IsPreempting() {
			updated.Reason = model.ReasonWaitingForPlacement
		}
	}

	// Only jobs can wait in the queue until the limits allow them. An interactive instance is rejected instead.
	moreGPUs := ResourceTotalsOf(&updated.Resources).GPUMilli > ResourceTotalsOf(&old.Resources).GPUMilli
	if updated.Kind == model.KindInteractive && moreGPUs {
		if denial := t.view().checkLimitsWithout(updated, old); denial != nil {
			return denial
		}
	}

	t.put(updated)
	return nil
}

// changeActive stores updated, which is the active run old with new settings. It clears the warnings that the old
// settings caused. They come back later if the run is still about to be stopped.
func (t runRules) changeActive(old, updated *model.Run) {
	t.books().RaiseGrace(updated.ID, updated.Spec.StopGrace) // the budget must also cover a longer grace period
	if updated.Spec.MaxDuration != old.Spec.MaxDuration {
		t.books().SetMaxDuration(updated.ID, updated.Spec.MaxDuration)
		if !nodes.Get(t, "id", updated.Node).Reachable { // the node still enforces the old limit
			updated.IsEndPostponed = true
		}
		updated.Warnings = updated.Warnings.Without(model.ReasonAnyBudget).Without(model.ReasonMaxDuration)
	}

	// If the workspace limits the idle timeout, only the node can withdraw the warning. Otherwise a user could postpone
	// the stop forever by changing the timeout.
	if updated.Spec.IdleTimeout != old.Spec.IdleTimeout && t.workspace(updated.Workspace).Limits.IdleTimeout == nil {
		updated.Warnings = updated.Warnings.Without(model.ReasonIdle)
	}

	t.put(updated)
	if node := nodes.Get(t, "id", updated.Node); !node.Reachable && !reflect.DeepEqual(updated.Spec, old.Spec) {
		t.addNotice("the new time limits won't take effect until node " + node.Name + " is reachable again")
	}
}

// ChangesAtNextStart returns the instance's settings that won't take effect until its active run is restarted.
func (v View) ChangesAtNextStart(inst *model.Instance) []model.Change {
	// The meter, which is the run's billing record, holds the failover time in effect. Only active runs have one.
	m := billing.Meters.Get(v, inst.Run)
	if m == nil {
		return nil
	}

	failoverAfter := int(m.FailoverMS / 1000)
	if inst.HasDefaultFailover {
		failoverAfter = inst.FailoverAfter
	}
	return inst.WithTimeLimits(v.Workspace(inst.Workspace)).ChangesSince(v.Run(inst.Run), failoverAfter)
}
