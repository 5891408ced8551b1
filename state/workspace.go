package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// workspaces holds all workspaces, including deleted ones. A workspace is a team's space, with members, limits and a
// budget. Its slug is the short, unique name that's used in commands and URLs.
var workspaces = &memdb.Table[model.Workspace]{
	Name: "workspaces",
	Indexes: []memdb.Index[model.Workspace]{
		{Name: "id", Key: func(w *model.Workspace) []byte { return memdb.Key(w.ID) }},
		{Name: "slug", Key: func(w *model.Workspace) []byte { return memdb.KeyIf(w.DeletedAt.IsZero(), w.Slug) }},
		{Name: "default", Key: func(w *model.Workspace) []byte { return memdb.KeyIf(w.IsDefault, "default") }},

		// The workspaces that are guaranteed some GPUs.
		{Name: "guaranteed", Key: func(w *model.Workspace) []byte {
			return memdb.KeyIf(w.GuaranteedMilli() > 0, w.ID)
		}},

		// The workspaces that have node pools assigned to them.
		{Name: "pools", Key: func(w *model.Workspace) []byte {
			return memdb.KeyIf(len(w.Pools) > 0 && !w.IsArchived(), strings.Join(w.Pools, ","), w.ID)
		}},
	},
}

func (t *entryTx) workspace(id string) *model.Workspace { return workspaces.Get(t, "id", id) }

// CreateWorkspace creates a workspace with the caller as its owner. If Slug is empty, it is derived from the name, with
// a suffix if necessary. An explicit slug must be available unless AdjustSlug is set.
type CreateWorkspace struct {
	ID          string           `cbor:"1,keyasint"`
	Name        *string          `cbor:"2,keyasint,omitempty"`
	Slug        string           `cbor:"3,keyasint,omitempty"`
	Description *string          `cbor:"4,keyasint,omitempty"`
	Settings    json.RawMessage  `cbor:"5,keyasint,omitempty"`
	Plan        model.Plan       `cbor:"6,keyasint"`
	Retention   *model.Retention `cbor:"7,keyasint,omitempty"`
	// With holds additional settings to apply in the same log entry.
	With *UpdateWorkspace `cbor:"8,keyasint,omitempty"`
	// AdjustSlug adds a suffix to Slug if it is taken, instead of failing.
	AdjustSlug bool `cbor:"9,keyasint,omitempty"`
}

func (c *CreateWorkspace) apply(t *entryTx) error {
	if err := c.checkAuthority(t); err != nil {
		return err
	}
	if err := checkNewID("workspace", c.ID, t.workspace(c.ID)); err != nil {
		return err
	}

	w := &model.Workspace{
		ID:                 c.ID,
		Name:               c.Name,
		Slug:               c.Slug,
		Description:        c.Description,
		Settings:           c.Settings,
		Plan:               c.Plan,
		Retention:          model.DefaultRetention,
		KeepsJobFiles:      t.cluster().KeepsWork && c.Retention == nil,
		CreatedAt:          t.at,
		UpdatedAt:          t.at,
		ModifyIndex:        t.index,
		DefaultIdleTimeout: model.DefaultIdleTimeout,
	}
	if c.Retention != nil {
		w.Retention = *c.Retention
	}

	if err := t.workspaces.setDefaultLimits(w); err != nil {
		return err
	}
	if err := t.workspaces.assignSlug(w, c.AdjustSlug); err != nil {
		return err
	}
	if err := w.Validate(); err != nil {
		return err
	}

	// Nodes grant access to shared directories by slug, so a slug that a user chose needs an admin's approval.
	if !t.env.isClusterAdmin() {
		w.CreatedBy = t.env.Principal
		w.SlugUnconfirmed = true
	}

	workspaces.Put(t, w)
	if t.env.Principal != "" {
		t.workspaces.putMember(&model.Member{
			Workspace: w.ID,
			User:      t.env.Principal,
			Role:      model.RoleOwner,
			CreatedAt: t.at,
			UpdatedAt: t.at,
		})
	}

	t.result.Object = w.ID
	t.addEventOf("workspace.created", w, "", "workspace "+w.Slug+" created")
	if c.With == nil {
		return nil
	}

	with := *c.With
	with.ID = w.ID
	return with.apply(t)
}

// checkAuthority checks that the caller can create workspaces. Cluster admins always can. Other users can only if the
// cluster's settings allow it, and they can't choose a plan (the workspace's tier).
func (c *CreateWorkspace) checkAuthority(t *entryTx) error {
	switch {
	case t.env.isClusterAdmin():
		return nil
	case t.cluster().Creation != model.CreationByAnyone || !t.env.Role.IsMember():
		return t.deniedError("creating a workspace on this cluster requires cluster admin rights")
	case t.env.Workspace != "":
		return t.deniedError("a workspace-scoped API key can't create workspaces")
	case c.Plan != "":
		return t.deniedError("choosing a plan requires cluster admin rights")
	}
	return nil
}

// assignSlug checks that a new workspace's slug is available, or derives a slug from the name or ID if w has none. If a
// derived slug is taken, a numeric suffix is added. The same happens to an explicit slug if adjust is true.
func (t workspaceRules) assignSlug(w *model.Workspace, adjust bool) error {
	if w.Slug != "" && !adjust {
		return t.checkSlugFree(w.Slug)
	}

	const shortIDLength = 8
	shortID := strings.ReplaceAll(w.ID, "-", "")
	if len(shortID) > shortIDLength {
		shortID = shortID[len(shortID)-shortIDLength:]
	}
	fromName := model.Slugify(model.TextOf(w.Name))
	base := cmp.Or(w.Slug, fromName, "workspace-"+shortID)

	w.Slug = base
	for n := 1; workspaces.Get(t, "slug", w.Slug) != nil; n++ {
		suffix := fmt.Sprintf("-%d", n)
		length := min(len(base), model.MaxSlug-len(suffix))
		w.Slug = strings.TrimRight(base[:length], "-") + suffix
	}
	return nil
}

func (t workspaceRules) checkSlugFree(slug string) error {
	if workspaces.Get(t, "slug", slug) != nil {
		return model.Errorf(model.CodeExists, "slug %q is already taken", slug)
	}
	return nil
}

// UpdateWorkspace changes a workspace. Fields that are nil are left unchanged.
type UpdateWorkspace struct {
	ID          string           `cbor:"1,keyasint"`
	Name        *string          `cbor:"2,keyasint,omitempty"`
	ClearName   bool             `cbor:"3,keyasint,omitempty"`
	Description *string          `cbor:"4,keyasint,omitempty"`
	Settings    json.RawMessage  `cbor:"5,keyasint,omitempty"` // replaces all existing settings
	Retention   *model.Retention `cbor:"6,keyasint,omitempty"`
	Plan        *model.Plan      `cbor:"14,keyasint,omitempty"`
	KillSwitch  *bool            `cbor:"15,keyasint,omitempty"`
	// IsDefault, if true, makes this the default workspace. Setting it to false on the default workspace is an error.
	IsDefault *bool `cbor:"16,keyasint,omitempty"`
	// Slug must not be in use. The old slug becomes available again.
	Slug *string `cbor:"17,keyasint,omitempty"`
	// DefaultIdleTimeout is in seconds.
	DefaultIdleTimeout *int64             `cbor:"30,keyasint,omitempty"`
	Limits             model.LimitChanges `cbor:"32,keyasint,omitzero"`
	Ceilings           model.LimitChanges `cbor:"33,keyasint,omitzero"` // the highest limits that owners may set
	// NominalLimit is a spending limit in milli-USD that is too high to enforce. It is stored only so that clients can
	// read it back, and is ignored unless Limits removes the spending limit.
	NominalLimit int64 `cbor:"70,keyasint,omitempty"`
	// SlugUnconfirmed, if false, approves a slug that a user chose. This matters because nodes grant access to shared
	// directories by slug. Only cluster admins can change it.
	SlugUnconfirmed *bool              `cbor:"40,keyasint,omitempty"`
	OnFault         *model.FaultPolicy `cbor:"450,keyasint,omitempty"`
	// Pools replaces the workspace's whole list of pools. Only cluster admins can change it.
	Pools                *[]string            `cbor:"530,keyasint,omitempty"`
	DefaultResultsAccess *model.ResultsAccess `cbor:"490,keyasint,omitempty"`
	// KeepsJobFiles exempts the jobs that made files from the retention period. If it's nil, a Retention turns it off.
	KeepsJobFiles *bool `cbor:"216,keyasint,omitempty" since:"2"`
}

func (c *UpdateWorkspace) apply(t *entryTx) error {
	old, err := t.requireWorkspaceAdmin(c.ID)
	if err != nil {
		return err
	}

	// Apply the changes to a copy, and check them.
	w := *old
	c.merge(&w)
	if err := t.workspaces.changeSlug(&w, old, c.SlugUnconfirmed); err != nil {
		return err
	}
	if err := t.workspaces.changePools(&w, c.Pools); err != nil {
		return err
	}
	if err := t.workspaces.changeLimits(&w, c.Plan, &c.Limits, &c.Ceilings); err != nil {
		return err
	}
	if c.Limits.SpendingLimit.Set {
		w.NominalLimit = t.workspaces.nominalLimit(old, c)
	}
	if err := checkKillSwitchChange(old, &w); err != nil {
		return err
	}
	if err := w.Validate(); err != nil {
		return err
	}

	if c.IsDefault != nil && *c.IsDefault != w.IsDefault {
		if w.IsDefault {
			return model.InvalidField("is_default", "can't be unset. Make another workspace the default instead")
		}
		if err := t.workspaces.moveDefault(&w); err != nil {
			return err
		}
	}

	w.UpdatedAt = t.at
	w.ModifyIndex = t.index
	workspaces.Put(t, &w)
	t.result.Object = w.ID
	t.addEventOf("workspace.updated", &w, "", "workspace "+w.Slug+" updated")

	t.workspaces.propagateUpdate(old, &w)
	return nil
}

// propagateUpdate passes the changes from old to w on to the workspace's jobs and runs, and tells the caller about the
// effects.
func (t workspaceRules) propagateUpdate(old, w *model.Workspace) {
	if !slices.Equal(w.Pools, old.Pools) {
		t.addNotice(describePoolChange(t, old, w))
	}
	if w.KeepsJobFiles && !old.KeepsJobFiles {
		t.retention.stopTimers(w.ID)
	}
	if old.KeepsJobFiles && !w.KeepsJobFiles {
		t.addNotice(t.retention.startTimers(w.ID))
	}
	if w.Retention.Duration() != old.Retention.Duration() {
		// Apply the new retention period to the jobs that have already finished.
		notice := t.retention.followWorkspace(w.ID)
		t.addNotice(notice)
	}
	// Comparing pointers is enough, because an unchanged limit keeps its pointer.
	if w.Limits.MaxDuration != old.Limits.MaxDuration || w.Limits.IdleTimeout != old.Limits.IdleTimeout {
		t.propagateTimeLimits(w)
	}
	if w.OnFault != old.OnFault {
		t.propagateFaultPolicy(w)
	}

	t.addKillSwitchEvent(w.ID, w.ID, "workspace "+w.Slug, old.KillSwitch, w.KillSwitch)
	if w.KillSwitch && !old.KillSwitch {
		why := "kill switch for workspace " + w.Slug + " turned on by " + t.env.Principal
		t.stopRuns(w.ID, model.ReasonKillSwitch, why)
	}
}

// propagateFaultPolicy applies w's new fault policy, which says what happens to a run whose GPU fails, to w's pending
// and active runs. Runs with a policy of their own keep it.
func (t workspaceRules) propagateFaultPolicy(w *model.Workspace) {
	for _, old := range t.liveRuns(w.ID) {
		updated := *old
		updated.FollowWorkspace(w)
		if updated.Kind == model.KindExternal || updated.Spec.OnFault == old.Spec.OnFault {
			continue
		}

		// Time on a broken GPU is free, except under the "observe" policy, which accepts such GPUs. A run that started
		// on an already broken GPU stays on "observe". Otherwise a user could pick a broken GPU on purpose, and then
		// change the policy to use the GPU for free.
		wouldBecomeFree := paysForBrokenGPU(t, old) && !paysForBrokenGPU(t, &updated)
		if wouldBecomeFree && hasStarted(old) {
			startedAt := cmp.Or(old.Times.Starting, old.Times.Running)
			brokenBeforeStart := !brokenGPUOf(t, old).FaultySince.After(startedAt)
			if brokenBeforeStart {
				updated.Spec.OnFault = model.FaultObserve
				updated.InheritsOnFault = false
			}
		}
		t.runs.put(&updated)
	}
}

// liveRuns returns a workspace's active runs, followed by its pending runs.
func (t workspaceRules) liveRuns(workspace string) []*model.Run {
	waiting := slices.Collect(runs.Scan(t, "live", workspace, RunsWaiting))
	slices.SortFunc(waiting, func(a, b *model.Run) int { return cmp.Compare(a.ID, b.ID) })

	live := slices.Collect(runs.Scan(t, "live", workspace, RunsActive))
	live = append(live, waiting...)

	// Runs that are waiting for their dependencies aren't in the "live" index.
	for inst := range instances.Scan(t, "unended", workspace) {
		run := t.latestRun(inst)
		if run != nil && run.Phase == model.PhasePending && run.AwaitsDependencies && !inst.IsGang() {
			live = append(live, run)
		}
	}
	return live
}

// changeSlug checks that w's slug is available if it has changed, and updates w.SlugUnconfirmed. unconfirmed is the
// value that the caller asked for, or nil. A request to change that value takes precedence. Without one, a new slug is
// confirmed if a cluster admin chose it, and unconfirmed if anyone else did.
func (t workspaceRules) changeSlug(w, old *model.Workspace, unconfirmed *bool) error {
	switch {
	case unconfirmed != nil && *unconfirmed != old.SlugUnconfirmed:
		if !t.env.isClusterAdmin() {
			return t.deniedError("changing whether a workspace slug is confirmed requires cluster admin rights")
		}
		w.SlugUnconfirmed = *unconfirmed
	case w.Slug != old.Slug:
		w.SlugUnconfirmed = !t.env.isClusterAdmin()
	}

	if w.Slug == old.Slug {
		return nil
	}
	return t.checkSlugFree(w.Slug)
}

// merge copies the command's simple fields into w, without checking them.
func (c *UpdateWorkspace) merge(w *model.Workspace) {
	if c.Name != nil || c.ClearName {
		w.Name = c.Name
	}
	if c.Settings != nil {
		w.Settings = c.Settings
	}
	if c.Slug != nil {
		w.Slug = *c.Slug
	}
	if c.Description != nil {
		w.Description = c.Description
	}
	if c.Retention != nil {
		w.Retention = *c.Retention
		w.KeepsJobFiles = false // whoever chooses a period wants it to apply, even if it equals the default
	}
	if c.KeepsJobFiles != nil {
		w.KeepsJobFiles = *c.KeepsJobFiles
	}
	if c.DefaultIdleTimeout != nil {
		w.DefaultIdleTimeout = *c.DefaultIdleTimeout
	}
	if c.OnFault != nil {
		w.OnFault = *c.OnFault
	}
	if c.DefaultResultsAccess != nil {
		w.DefaultResultsAccess = *c.DefaultResultsAccess
	}
	if c.KillSwitch != nil {
		w.KillSwitch = *c.KillSwitch
	}
}

// moveDefault makes w the default workspace in place of the current one. The caller must store w.
func (t workspaceRules) moveDefault(w *model.Workspace) error {
	if err := t.requireAdmin(); err != nil {
		return err
	}
	if w.IsArchived() {
		return model.Errorf(model.CodeConflict, "can't make workspace %s the default: it's archived", w.Slug)
	}

	old := *workspaces.Get(t, "default", "default")
	old.IsDefault = false
	old.UpdatedAt = t.at
	old.ModifyIndex = t.index
	workspaces.Put(t, &old)

	w.IsDefault = true
	return nil
}

// ArchiveWorkspace closes a workspace permanently. Pending runs are canceled, active runs are stopped, and nothing can
// start there again.
type ArchiveWorkspace struct {
	ID string `cbor:"1,keyasint"`
}

func (c *ArchiveWorkspace) apply(t *entryTx) error {
	old, err := t.requireWorkspaceOwner(c.ID)
	if err != nil {
		return err
	}
	t.result.Object = c.ID
	_, err = t.workspaces.archive(old)
	return err
}

// archive closes a workspace and returns the updated row.
func (t workspaceRules) archive(old *model.Workspace) (*model.Workspace, error) {
	if old.IsArchived() {
		return old, nil
	}
	if old.IsDefault {
		return nil, model.Errorf(model.CodeConflict, "can't archive the default workspace").
			Advise("Make another workspace the default first")
	}

	w := *old
	w.ArchivedAt = t.at
	w.UpdatedAt = t.at
	w.ModifyIndex = t.index
	workspaces.Put(t, &w)
	if err := t.releasePools(old); err != nil {
		return nil, err
	}

	// Stop the instances first, so that they don't restart. Then stop any runs that remain.
	for inst := range instances.Scan(t, "workspace", w.ID) {
		if inst.Desired == model.DesiredRunning && !inst.IsGang() {
			t.instances.stop(inst, "workspace_archived", "the workspace was archived")
		}
	}

	t.stopRuns(w.ID, "workspace_archived", "the workspace was archived")
	// Delete the workspace's reservations. An empty user matches all users.
	t.calendar.deleteHeldBy(w.ID, "", "the workspace was archived")
	for k := range keys.Scan(t, "id") {
		if k.Workspace == w.ID {
			t.keys.revoke(k)
		}
	}

	t.addEventOf("workspace.archived", &w, "", "workspace "+w.Slug+" archived")
	return &w, nil
}

// DeleteWorkspace archives a workspace, deletes its instances and projects, and hides it from lists. Its cost history
// is kept. Each volume is kept as long as its storage policy says, up to the limit that expireWithWorkspace sets.
type DeleteWorkspace struct {
	ID string `cbor:"1,keyasint"`
	// Idle makes the command fail if any instance has an active or pending run.
	Idle bool `cbor:"2,keyasint,omitempty"`
	// LoseVolumes allows the deletion even if owners would lose access to their files.
	LoseVolumes bool `cbor:"3,keyasint,omitempty"`
	// KeepsNames keeps the titles of the workspace's projects for usage reports. The leader sets it.
	KeepsNames bool `cbor:"4,keyasint,omitempty" since:"2,optional"`
}

func (c *DeleteWorkspace) apply(t *entryTx) error {
	old, err := t.requireWorkspaceOwner(c.ID)
	if err != nil {
		return err
	}

	// Count the instances with an unfinished run. A gang is one job made up of several instances (ranks), so count the
	// gang itself and skip its ranks.
	isLive := func(inst *model.Instance) bool {
		run := t.latestRun(inst)
		isRank := inst.Group != ""
		return run != nil && !run.Phase.IsTerminal() && !isRank
	}
	live := memdb.Count(instances.Scan(t, "workspace", old.ID), isLive)
	if c.Idle && live > 0 {
		return model.Errorf(model.CodeConflict, "workspace %s has %s", old.Slug, words.Count(live, "running instance")).
			Advise("Stop all instances first")
	}

	t.result.Object = c.ID
	w, err := t.workspaces.archive(old)
	if err != nil {
		return err
	}

	if !c.LoseVolumes {
		if err := t.workspaces.checkNoKeptVolumes(w); err != nil {
			return err
		}
	}

	deleted := *w
	deleted.DeletedAt = t.at
	deleted.UpdatedAt = t.at
	deleted.ModifyIndex = t.index
	workspaces.Put(t, &deleted)

	if c.KeepsNames {
		t.workspaces.keepProjectNames(deleted.ID, slices.Collect(t.view().Projects(deleted.ID))...)
	}
	t.workspaces.deleteObjects(deleted.ID)
	t.removeTargets(func(target *model.NotificationTarget) bool { return target.Workspace == deleted.ID })
	t.addEventOf("workspace.deleted", &deleted, "",
		"workspace "+deleted.Slug+" deleted by "+t.env.Principal+"; its cost history is kept")
	return nil
}

// checkNoKeptVolumes returns an error if w has files, on disk or in a backup, that are meant to outlive their instance.
func (t workspaceRules) checkNoKeptVolumes(w *model.Workspace) error {
	count := 0
	owners := map[string]bool{}
	for v := range volumes.Scan(t, "workspace", w.ID) {
		// Nobody expects to keep a volume that is being deleted, is a temporary copy of a backup, or is set to be
		// deleted along with its instance.
		copyOfBackup := v.ShowsBackup != ""
		goesWithInstance := !v.Detached && v.Policy == "delete"
		disposable := v.Purging || copyOfBackup || goesWithInstance
		if !disposable && (v.OnDisk || hasBackup(t, v)) {
			count++
			owners[v.Owner] = true
		}
	}
	if count == 0 {
		return nil
	}

	ownerNames := slices.Sorted(maps.Keys(owners))
	return model.Errorf(model.CodeConflict, "deleting workspace %s would lose the data in %s (owned by %s)",
		w.Slug, words.Count(count, "volume"), shortList(ownerNames)).
		Advise("To keep the files, use `berth workspace archive %s`. If nobody needs them, use `berth workspace rm %[1]s --lose-volumes`", w.Slug)
}

// deleteObjects deletes the contents of a deleted workspace. The members are kept, because they must still be able to
// finish their external runs. Those runs execute outside the cluster but use the workspace's budgets.
func (t workspaceRules) deleteObjects(workspaceID string) {
	// Store each detached volume again, unchanged. Storing a volume calls expireWithWorkspace, which schedules its
	// deletion now that the workspace is gone.
	for v := range volumes.Scan(t, "workspace", workspaceID) {
		if v.Detached && !v.Purging {
			n := *v
			t.volumes.put(&n)
		}
	}

	for inst := range instances.Scan(t, "workspace", workspaceID) {
		if inst.Desired != model.DesiredDeleted {
			t.instances.delete(inst, "deleted with its workspace")
		}
	}

	projects.DeleteAll(t, "workspace", workspaceID)
	secrets.DeleteAll(t, "id", workspaceID)
	cacheClears.DeleteAll(t, "id", workspaceID)
	imageNames.DeleteAll(t, "workspace", workspaceID)
	authorizedKeys.DeleteAll(t, "id", workspaceID)
}

// Workspace returns the workspace with the given ID, even if it was deleted, or nil if there is none.
func (v View) Workspace(id string) *model.Workspace { return workspaces.Get(v.txn, "id", id) }

// WorkspaceBySlug returns the workspace with the given slug, or nil if there is none. It ignores deleted workspaces.
func (v View) WorkspaceBySlug(slug string) *model.Workspace {
	return workspaces.Get(v.txn, "slug", slug)
}

// DefaultWorkspace returns the default workspace. It returns nil until the first log entry has been applied.
func (v View) DefaultWorkspace() *model.Workspace {
	return workspaces.Get(v.txn, "default", "default")
}

// Workspaces returns the workspaces in order of creation, starting at the ID from.
func (v View) Workspaces(from string) iter.Seq[*model.Workspace] {
	return workspaces.ScanFrom(v.txn, "id", from)
}
