package state

import (
	"fmt"
	"reflect"
	"slices"
	"time"

	"pgregory.net/rapid"

	"berth/model"
)

// answers has the results that clients got for their requests.
type answers struct {
	requests map[string]*answer
	keys     map[string]*answer // by scope
	recent   []sent             // commands with an id, to be sent again
}

type answer struct {
	res   Result
	until time.Time // until this time of the state the outcome must be stored
	body  string
}

type sent struct {
	cmd Command
	by  Caller
}

func newAnswers() answers { return answers{requests: map[string]*answer{}, keys: map[string]*answer{}} }

// check requires that a repeated request gets the same result while its outcome is valid, and
// that a new request doesn't get an old result.
func (a *answers) check(by Caller, got Result, at time.Time) error {
	var want *answer
	if old := a.requests[by.RequestID]; old != nil && (got.Replay || !old.until.Before(at)) {
		want = old // an expired outcome may still be stored
	}
	if want == nil && by.IdempotencyKey != nil {
		if old := a.keys[by.IdempotencyKey.Scope]; old != nil && !old.until.Before(at) {
			want = old
			if old.body != by.IdempotencyKey.Body {
				if !got.Replay || model.CodeOf(asError(got)) != model.CodeIdempotencyKeyReused {
					return fmt.Errorf("I7: key %q was used with another body, the answer is %+v", by.IdempotencyKey.Scope, got)
				}
				return nil
			}
		}
	}
	switch {
	case want == nil && got.Replay:
		return fmt.Errorf("I7: request %q, key %+v, is answered from an earlier entry: %+v", by.RequestID, by.IdempotencyKey, got)
	case want == nil:
		return nil
	case !got.Replay:
		return fmt.Errorf("I7: request %q, key %+v, was carried out again: it gave %+v before, %+v now", by.RequestID, by.IdempotencyKey, want.res, got)
	}
	got.Replay = want.res.Replay
	if !reflect.DeepEqual(got, want.res) {
		return fmt.Errorf("I7: request %q, key %+v, was told %+v before, %+v now", by.RequestID, by.IdempotencyKey, want.res, got)
	}
	return nil
}

func asError(r Result) error {
	if r.Err == nil {
		return nil
	}
	return r.Err
}

// keep stores the result of a request. A denied external run (denied) is stored as a failed
// run, but a retry is decided again.
func (a *answers) keep(cmd Command, by Caller, res Result, at time.Time, denied bool) {
	if res.Replay {
		return
	}
	if by.RequestID != "" {
		a.requests[by.RequestID] = &answer{res: res, until: at.Add(requestRetention)}
	}
	if by.IdempotencyKey != nil && !denied && (res.Err == nil || res.Err.Code == model.CodeInvalid) {
		a.keys[by.IdempotencyKey.Scope] = &answer{res: res, until: at.Add(idempotencyRetention), body: by.IdempotencyKey.Body}
	}
	if by.RequestID != "" || by.IdempotencyKey != nil {
		a.recent = append(a.recent, sent{cmd, by})
		a.recent = a.recent[max(0, len(a.recent)-12):]
	}
}

// again sends a command for the second time, as a client does that got no response.
func (m *modelRun) again(t *rapid.T) {
	if len(m.asked.recent) == 0 {
		return
	}
	s := one(t, m.asked.recent, "again")
	m.do(t, s.cmd, s.by)
}

// nothingChanged: a refused or repeated command changes only the position, outcomes, audit
// records, and counts of denials and refusals. The refusal of too high a cost also has an event.
func nothingChanged(before, after View, res Result) error {
	if res.Err == nil && !res.Replay {
		return nil
	}
	for _, x := range append(slices.Clip(savedTables), runCounts) {
		name := x.TableName()
		if name == meta.Name || (name == outcomes.Name || name == audits.Name || name == auditCounts.Name) && !res.Replay ||
			name == denials.Name && !res.Replay && res.Err.Code.IsAdmission() ||
			name == events.Name && !res.Replay && res.Err.Code == model.CodeCostTooHigh {
			continue
		}
		if name == outcomes.Name { // expired outcomes may be deleted
			for _, o := range changes(before, after, outcomes) {
				if o != nil {
					return fmt.Errorf("I7: a request answered before left another outcome: %+v", o)
				}
			}
			continue
		}
		if !unchanged(before, after, name) {
			return fmt.Errorf("I7: an entry that gave %+v changed the table %s", res, name)
		}
	}
	return nil
}

// authorityHolds: a command succeeds only if the caller has the permission.
func authorityHolds(before View, cmd Command, by Caller, res Result) error {
	if res.Replay || res.Err != nil || before.Cluster() == nil || may(before, cmd, by) {
		return nil
	}
	return fmt.Errorf("authority: %+v did %T", by, cmd)
}

// may is an independent implementation of who may do what (docs/internals/rules).
func may(v View, cmd Command, by Caller) bool {
	system := by.Role == model.RoleSystem
	admin := system || by.Role == model.RoleClusterAdmin
	if k := v.Key(by.Key); k != nil && k.ReadOnly {
		return false
	}
	switch c := cmd.(type) {
	case *InitCluster, *RaiseVersion, *Tick, *FoldHistory, *PlaceRuns, *EvictRuns, *RenewLeases, *ChargeRuns, *PriceRuns, *ExpireLeases, *SetReachable, *InstallTemplates,
		*AdmitNode, *IdentifyNode, *LoadSnapshot, *RaiseIncarnation, *NoteKeyUse, *SignOut:
		return system
	case *CreateKey:
		return admin || mayIssue(v, c, by)
	case *RotateKey:
		return admin || looksAfter(v, c.ID, by) && (v.Key(c.ID).Service || v.Key(c.ID).User == by.Principal)
	case *RevokeKey:
		return admin || looksAfter(v, c.ID, by)
	case *CreateInstance:
		volume := v.Volume(c.Volume)
		return admin || belongs(v, c.Workspace, by) && c.Priority <= 0 && (volume == nil || decides(v, volume.Workspace, volume.Owner, by))
	case *PruneJobs:
		return admin || belongs(v, c.Workspace, by) && !slices.ContainsFunc(c.Jobs, func(id string) bool {
			job := v.Instance(id)
			return job != nil && job.Workspace == c.Workspace && job.Desired != model.DesiredDeleted && !decides(v, job.Workspace, job.Owner, by)
		})
	case *DrainDevice:
		return admin || by.Role == model.RoleDrainer
	case *EnableDevice:
		return admin || by.Role == model.RoleDrainer && !c.All
	case *CreateWorkspace:
		return admin || v.Cluster().Creation == model.CreationByAnyone && isPerson(by) && by.Workspace == ""
	case *Report:
		return by.Role == model.RoleNode && by.Principal == c.Node
	case *UpdateWorkspace:
		return admin || owns(v, c.ID, by) && ownerMayUpdate(v.Workspace(c.ID), c)
	case *ArchiveWorkspace:
		return admin || owns(v, c.ID, by) && v.Member(c.ID, by.Principal).Role == model.RoleOwner
	case *DeleteWorkspace:
		return admin || owns(v, c.ID, by) && v.Member(c.ID, by.Principal).Role == model.RoleOwner
	case *BlockUser:
		m := v.Member(c.Workspace, c.User)
		return admin || owns(v, c.Workspace, by) && (m == nil || m.Role == "" || m.Role == model.RoleMember ||
			m.Role == model.RoleAdmin && v.Member(c.Workspace, by.Principal).Role == model.RoleOwner)
	case *SetMember:
		return mayRole(v, c.Workspace, c.User, c.Role, by) && (admin || userExists(v, c.User) || isServiceUser(v, c.User))
	case *RemoveMember:
		return mayRole(v, c.Workspace, c.User, "", by)
	case *TransferInstance, *TransferVolumeOwnership:
		ws, _ := objectOf(v, cmd, by)
		return admin || owns(v, ws, by)
	case *StartExternal:
		return admin || belongs(v, c.Workspace, by) && (c.User == "" || c.User == by.Principal || owns(v, c.Workspace, by))
	}
	// Without a case in objectOf, only cluster admins may use the command.
	ws, owner := objectOf(v, cmd, by)
	return admin || decides(v, ws, owner, by)
}

// decides reports whether a caller decides about an object of a workspace: its owner does, and the
// owners and admins of the workspace.
func decides(v View, ws, owner string, by Caller) bool {
	return belongs(v, ws, by) && (owner == by.Principal || owns(v, ws, by))
}

func isPerson(by Caller) bool {
	return by.Role == model.RoleOwner || by.Role == model.RoleAdmin || by.Role == model.RoleMember
}

// mayIssue reports whether a caller may create an API key: users for themselves, owners and
// admins for programs.
func mayIssue(v View, c *CreateKey, by Caller) bool {
	own := c.User == "" || c.User == by.Principal
	if c.Service {
		return owns(v, c.Workspace, by)
	}
	switch c.Kind {
	case model.KeyUser:
		return own && isPerson(by) && by.Workspace == ""
	case model.KeyWorkspace:
		return own && belongs(v, c.Workspace, by)
	}
	return false
}

// looksAfter reports whether a caller may change an API key: their own, or one of a workspace
// that they administer.
func looksAfter(v View, id string, by Caller) bool {
	k := v.Key(id)
	if k.User == by.Principal && isPerson(by) && (by.Workspace == "" || by.Workspace == k.Workspace) {
		return true
	}
	m := v.Member(k.Workspace, k.User)
	return k.Workspace != "" && owns(v, k.Workspace, by) && (m == nil || m.Role != model.RoleOwner || v.Member(k.Workspace, by.Principal).Role == model.RoleOwner)
}

// ownerMayUpdate reports whether an owner of a workspace may make all changes. Repeated values are no changes.
func ownerMayUpdate(w *model.Workspace, c *UpdateWorkspace) bool {
	limits, ceilings := c.Limits, c.Ceilings
	for changes, current := range map[*model.LimitChanges]*model.LimitValues{&limits: &w.Limits.LimitTable, &ceilings: &w.Limits.Ceilings} {
		for _, l := range model.Limits {
			if n := model.LimitIn(changes, l); l.Format(n.Value) == l.Format(*model.LimitIn(current, l)) {
				*n = model.Optional[int64]{}
			}
		}
	}
	needsAdmin := c.Plan != nil && *c.Plan != w.Plan || limits.SpendingLimit.Set ||
		limits.MonthlyRuns.Set || limits.GuaranteedGPUs.Set || ceilings != (model.LimitChanges{}) ||
		c.IsDefault != nil && *c.IsDefault && !w.IsDefault
	return !needsAdmin && isBelow(w.Limits.Ceilings, &limits)
}

// isBelow reports whether new limits are within the ceilings.
func isBelow(most model.LimitValues, c *model.LimitChanges) bool {
	within := func(n model.Optional[int64], ceiling *int64) bool {
		return !n.Set || ceiling == nil || n.Value != nil && *n.Value <= *ceiling
	}
	return within(c.DailyBudget, most.DailyBudget) && within(c.UserDailyBudget, most.UserDailyBudget) && within(c.MaxConcurrentRuns, most.MaxConcurrentRuns) &&
		within(c.UserConcurrentRuns, most.UserConcurrentRuns) && within(c.GPUs, most.GPUs) && within(c.UserGPUs, most.UserGPUs)
}

func belongs(v View, ws string, by Caller) bool {
	m := v.Member(ws, by.Principal)
	return m != nil && m.Role != "" && (by.Workspace == "" || by.Workspace == ws) &&
		slices.Contains([]model.Role{model.RoleOwner, model.RoleAdmin, model.RoleMember}, by.Role)
}

func owns(v View, ws string, by Caller) bool {
	return belongs(v, ws, by) && v.Member(ws, by.Principal).Role != model.RoleMember
}

// objectOf returns the workspace and the owner of the object that a command changes. A project
// belongs to every member. The workspace is "" for an object outside of all workspaces.
func objectOf(v View, cmd Command, by Caller) (ws, owner string) {
	instance, run, volume := "", "", ""
	switch c := cmd.(type) {
	case *CreateProject:
		return c.Workspace, by.Principal
	case *UpdateProject:
		return v.Project(c.ID).Workspace, by.Principal
	case *DeleteProject:
		return v.Project(c.ID).Workspace, by.Principal
	case *DeleteReservation:
		r := FindReservation(v, c.ID)
		return r.Workspace, r.User
	case *SetSecret:
		return c.Workspace, secretOwner(c.Shared, by)
	case *RemoveSecret:
		return c.Workspace, secretOwner(c.Shared, by)
	case *AddAuthorizedKey:
		return c.Workspace, by.Principal
	case *RemoveAuthorizedKey:
		return c.Workspace, by.Principal
	case *StartInstance:
		instance = c.ID
	case *StopInstance:
		instance = c.ID
	case *RestartInstance:
		instance = c.ID
	case *DeleteInstance:
		instance = c.ID
	case *UpdateInstance:
		instance = c.ID
	case *TransferInstance:
		instance = c.ID
	case *TransferVolumeOwnership:
		volume = c.ID
	case *KeepInstance:
		instance = c.ID
	case *RenewExternal:
		run = c.Run
	case *EndExternal:
		run = c.Run
	case *StartStep:
		run = c.Run
	case *EndStep:
		run = c.Run
	case *RemoveVolume:
		volume = c.ID
	case *KeepVolume:
		volume = c.ID
	}
	if i := InstanceOrTask(v, instance); i != nil {
		return i.Workspace, i.Owner
	}
	if r := v.Run(run); r != nil {
		return r.Workspace, r.User
	}
	if x := v.Volume(volume); x != nil {
		return x.Workspace, x.Owner
	}
	return "", ""
}
