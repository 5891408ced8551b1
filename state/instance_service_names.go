package state

import (
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
)

// Clients reach a service by its name, or by the name of an LLM that it serves (a "model"). They keep sending requests
// after the service is deleted or renamed, so those names stay reserved for their last owner. Otherwise a colleague
// could take them over and read the requests.
const (
	nameReservationTime = 30 * 24 * time.Hour
	maxReservedNames    = 128 // per owner, so that nobody can evict someone else's reservations
)

// addressKey and modelKey return the model.ReservedName.Key for a service name and a model name.
func addressKey(name string) string { return "address " + name }
func modelKey(name string) string   { return "model " + name }

// routedNames returns the reservation keys of all names that route requests to inst, which may be nil.
func routedNames(inst *model.Instance) (names []string) {
	if inst == nil || !inst.Spec.IsService() || inst.Desired == model.DesiredDeleted {
		return nil
	}

	if !inst.IsNamesake { // a namesake's name leads to another user's instance, which had it first
		names = append(names, addressKey(inst.Name))
	}
	for _, name := range inst.Spec.Models {
		names = append(names, modelKey(name))
	}
	return names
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
	w := *t.workspace(updated.Workspace)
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

	if !slices.Equal(reserved, w.ReservedNames) {
		w.ReservedNames = append([]model.ReservedName(nil), reserved...)
		w.ModifyIndex = t.index
		workspaces.Put(t, &w)
	}
}

// reservationOf returns the reservation that prevents the caller from giving inst a name, or nil if there is none. key
// is the name's addressKey or modelKey. Workspace admins can assign any name.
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

// checkModels rejects a model name that another service in the workspace serves, or that is reserved for someone else.
func (t instanceRules) checkModels(inst *model.Instance) error {
	for _, name := range inst.Spec.Models {
		for other := range t.view().Services(inst.Workspace) {
			if other.ID != inst.ID && slices.Contains(other.Spec.Models, name) {
				return model.Errorf(model.CodeConflict, "model %q is already served by %s (owned by %s)",
					name, other.Name, other.Owner).
					Advise("Choose another name with --models, and have your server use it too")
			}
		}

		if r := t.reservationOf(inst, modelKey(name)); r != nil {
			return model.Errorf(model.CodeConflict, "model %q is reserved until %s for %s, who served it last",
				name, words.Time(r.Until), r.Owner).
				Advise("Choose another name, or ask a workspace admin to set --models on your service")
		}
	}
	return nil
}
