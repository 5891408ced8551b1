package state

import (
	"slices"
	"strings"
	"time"

	"berth/internal/words"
	"berth/model"
)

// Clients reach a service by three kinds of names:
//
//   - A hostname. It must lead everyone to the same instance, so it belongs to whichever came first (see isNamesake).
//   - A path, /services/NAME.
//   - The name of an LLM that it serves (a "model").
//
// A path or a model leads to the caller's own service if there is one, and otherwise to a shared service. So only
// shared services compete for those names.
//
// Clients keep sending requests after a service is deleted, renamed or made private, and a colleague who took over its
// names could read those requests. So the names are reserved for their last owner for a while. If a name was shared,
// nobody else can share a service under it. If it was private, others can use it, and the reservation only keeps the
// owner's old clients from being routed to a colleague's service.
const (
	nameReservationTime = 30 * 24 * time.Hour
	maxReservedNames    = 256 // per owner, so that nobody can evict someone else's reservations
)

// hostKey, pathKey and modelKey return the model.ReservedName.Key for each kind of name.
func hostKey(name string) string  { return "address " + name }
func pathKey(name string) string  { return "path " + name }
func modelKey(name string) string { return "model " + name }

// privateKey turns a pathKey or modelKey into the reservation key for a name that only routes its owner's requests.
func privateKey(owner, sharedKey string) string { return "private " + owner + " " + sharedKey }

// routedNames returns the reservation keys of all names that route requests to inst, which may be nil.
func routedNames(inst *model.Instance) (keys []string) {
	if inst == nil || !inst.Spec.IsService() || inst.Desired == model.DesiredDeleted {
		return nil
	}

	add := func(key string, shared bool) {
		if !shared {
			key = privateKey(inst.Owner, key)
		}
		keys = append(keys, key)
	}

	if !inst.IsNamesake {
		keys = append(keys, hostKey(inst.Name))
	}
	ownsSharedPath := inst.IsShared() && inst.HasSharedName // false if the path was taken (see claimServiceNames)
	add(pathKey(inst.Name), ownsSharedPath)
	for _, name := range inst.Spec.Models {
		add(modelKey(name), inst.IsShared())
	}
	return keys
}

// reserveReleasedNames reserves the names that a service has just given up, and drops reservations that are no longer
// needed. It runs after every write of an instance. old is nil for a new instance.
func (t instanceRules) reserveReleasedNames(old, updated *model.Instance) {
	oldNames := routedNames(old)
	newNames := routedNames(updated)
	if slices.Equal(oldNames, newNames) {
		return
	}

	// Reserve all of the old names. Those that the service still uses are dropped again below.
	w := t.workspace(updated.Workspace)
	var reserved []model.ReservedName // newest first
	for _, name := range oldNames {
		r := model.ReservedName{Key: name, Owner: old.Owner, Until: t.at.Add(nameReservationTime)}
		reserved = append(reserved, r)
	}
	reserved = append(reserved, w.ReservedNames...)

	// Drop names that are in use, expired reservations, and each owner's oldest ones beyond the limit.
	counts := map[string]int{}
	reserved = slices.DeleteFunc(reserved, func(r model.ReservedName) bool {
		counts[r.Owner]++
		inUse := slices.Contains(newNames, r.Key)
		expired := r.Until.Before(t.at)
		overLimit := counts[r.Owner] > maxReservedNames
		return inUse || expired || overLimit
	})

	t.putReservedNames(w, reserved)
}

// putReservedNames replaces a workspace's reservations.
func (t instanceRules) putReservedNames(w *model.Workspace, reserved []model.ReservedName) {
	if slices.Equal(reserved, w.ReservedNames) {
		return
	}

	updated := *w
	updated.ReservedNames = append([]model.ReservedName(nil), reserved...) // nil if there are none
	updated.ModifyIndex = t.index
	workspaces.Put(t, &updated)
}

// transferReservedNames lets the new owner of a service share it under its old names. A transfer makes the service
// private, which has reserved those names for the old owner.
func (t instanceRules) transferReservedNames(old *model.Instance, newOwner string) {
	if !old.Spec.IsService() {
		return
	}

	keys := []string{pathKey(old.Name)}
	for _, name := range old.Spec.Models {
		keys = append(keys, modelKey(name))
	}

	w := t.workspace(old.Workspace)
	reserved := slices.Clone(w.ReservedNames)
	for i, r := range reserved {
		if r.Owner == old.Owner && slices.Contains(keys, r.Key) {
			reserved[i].Owner = newOwner
		}
	}
	t.putReservedNames(w, reserved)
}

// disownReservedNames keeps a removed user's names reserved, but not for a later user with the same name. The user's
// private reservations are dropped, because the clients that they protect no longer have access.
func (t instanceRules) disownReservedNames(workspaceID, user string) {
	w := t.workspace(workspaceID)

	var reserved []model.ReservedName
	for _, r := range w.ReservedNames {
		if r.Owner == user {
			if strings.HasPrefix(r.Key, privateKey(user, "")) {
				continue
			}
			r.Owner = model.FormerUserPrefix + user
		}
		reserved = append(reserved, r)
	}
	t.putReservedNames(w, reserved)
}

// reservationOf returns the reservation that prevents the caller from giving inst a name, or nil if there is none. key
// is the name's hostKey, pathKey or modelKey. Workspace admins can assign any name.
func (t instanceRules) reservationOf(inst *model.Instance, key string) *model.ReservedName {
	if inst.Kind == model.KindJob && len(inst.Spec.Ports) == 0 { // a job without ports can't receive requests
		return nil
	}

	for _, r := range t.workspace(inst.Workspace).ReservedNames {
		reservedForOther := r.Key == key && r.Until.After(t.at) && r.Owner != t.env.Principal
		if reservedForOther && !roleOf(t, t.env.Caller, inst.Workspace).IsManager() {
			return &r
		}
	}
	return nil
}

// claimServiceNames checks the names of an instance that is new or has changed. old is nil for a new one. It modifies
// inst, which the caller must then store.
func (t instanceRules) claimServiceNames(old, inst *model.Instance) error {
	if !inst.Spec.IsService() {
		return nil
	}

	// If the path is taken, the service can still be shared, because colleagues can call it by its ID.
	wasSharedByThisName := old != nil && old.IsShared() && old.Name == inst.Name
	if !wasSharedByThisName {
		inst.HasSharedName = inst.IsShared() && t.canSharePath(inst)
	}

	for _, name := range inst.Spec.Models {
		if err := t.checkModel(inst, name); err != nil {
			return err
		}
	}
	return nil
}

// canSharePath reports whether inst's name is neither shared by another service nor reserved for someone else.
func (t instanceRules) canSharePath(inst *model.Instance) bool {
	key := pathKey(inst.Name)
	for _, other := range instancesNamed(t, inst.Workspace, inst.Name) {
		if other.ID != inst.ID && slices.Contains(routedNames(other), key) {
			return false
		}
	}
	return t.reservationOf(inst, key) == nil
}

// checkModel rejects a model name that would lead some caller to two services, or that is reserved for someone else.
func (t instanceRules) checkModel(inst *model.Instance, name string) error {
	for other := range t.view().Services(inst.Workspace) {
		if other.ID == inst.ID || !slices.Contains(other.Spec.Models, name) {
			continue
		}

		if other.Owner == inst.Owner {
			return model.Errorf(model.CodeConflict, "model %q is already served by %s (owned by %s)",
				name, other.Name, other.Owner).
				Advise("Choose another name with --models, and have your server use it too")
		}
		if other.IsShared() && inst.IsShared() {
			return model.Errorf(model.CodeConflict, "model %q is already shared by %s (owned by %s)",
				name, other.Name, other.Owner).
				Advise("Keep your service private with --access web=owner, or choose another name with --models")
		}
	}

	if r := t.reservationOf(inst, modelKey(name)); r != nil && inst.IsShared() {
		return model.Errorf(model.CodeConflict, "model %q is reserved until %s for %s, who shared it last",
			name, words.Time(r.Until), r.Owner).
			Advise("Choose another name, keep your service private, or ask a workspace admin to share it")
	}
	return nil
}
