package state

import (
	"slices"
	"strings"
	"time"

	"berth/model"
)

// ServiceRouter finds the services that one caller reaches by name. instance_service_names.go has the rules for who
// gets a name.
type ServiceRouter struct {
	View      View
	Caller    Caller
	Workspace string // ID
	Now       time.Time
}

// Services returns the services that the caller can reach by a path or a model: the caller's own, followed by those
// shared with the caller. Other people's private services are left out even for an admin, so that no request reaches
// one by accident. An admin can still call them by ID.
func (r ServiceRouter) Services() []*model.Instance {
	var own, shared []*model.Instance
	for inst := range r.View.Services(r.Workspace) {
		if !r.View.CanCall(r.Caller, inst) {
			continue
		}

		if inst.Owner == r.Caller.Principal {
			own = append(own, inst)
		} else if inst.IsSharedWith(r.Caller.Principal) {
			shared = append(shared, inst)
		}
	}
	return append(own, shared...)
}

// ByName returns the service at /services/NAME, or nil if there is none. See find for the error.
func (r ServiceRouter) ByName(name string) (*model.Instance, error) {
	return r.find(pathKey(name), func(inst *model.Instance) bool {
		return inst.Name == name && (inst.Owner == r.Caller.Principal || inst.HasSharedName)
	})
}

// ByModel returns the service that receives the requests for a model, or nil if there is none. See find for the error.
func (r ServiceRouter) ByModel(name string) (*model.Instance, error) {
	return r.find(modelKey(name), func(inst *model.Instance) bool {
		return slices.Contains(inst.Spec.Models, name)
	})
}

// find returns the first of r.Services for which hasName is true, or nil. reservationKey is the name's pathKey or
// modelKey, under which it's reserved for a while after a service gives it up.
//
// find fails if the name was lost with a removed user, or if it would send requests that were meant for the caller's
// own service to a colleague's.
func (r ServiceRouter) find(reservationKey string, hasName func(*model.Instance) bool) (*model.Instance, error) {
	services := r.Services()
	at := slices.IndexFunc(services, hasName)
	if at < 0 {
		if r.isReservedForRemovedUser(reservationKey) {
			// The caller may never have had access to that service, so the error names neither it nor its owner.
			return nil, model.Errorf(model.CodeNotFound,
				"this service is no longer shared: its owner was removed from the workspace").
				Advise("Ask a workspace admin to transfer it to another member. For details: `berth events`")
		}
		return nil, nil
	}

	inst := services[at]
	if inst.Owner != r.Caller.Principal && r.mayExpectOwnService(reservationKey) {
		return nil, model.Errorf(model.CodeNotFound,
			"your own service no longer has this name, and berth won't redirect your requests to %s's", inst.Owner).
			Advise("To call that service, use a new key (`berth key create --services-only`) or the URL from "+
				"`berth get %s`", model.ShellWord(model.OwnedRef(inst.Owner, inst.Name)))
	}
	return inst, nil
}

// isReservedForRemovedUser reports whether a name was last shared by a user who has since been removed.
func (r ServiceRouter) isReservedForRemovedUser(reservationKey string) bool {
	for _, reserved := range r.View.Workspace(r.Workspace).ReservedNames {
		ownerRemoved := strings.HasPrefix(reserved.Owner, model.FormerUserPrefix)
		if reserved.Key == reservationKey && reserved.Until.After(r.Now) && ownerRemoved {
			return true
		}
	}
	return false
}

// mayExpectOwnService reports whether the caller may be a client that was set up for its user's own private service,
// which has recently given up the name.
func (r ServiceRouter) mayExpectOwnService(reservationKey string) bool {
	ownReservationKey := privateKey(r.Caller.Principal, reservationKey)
	for _, reserved := range r.View.Workspace(r.Workspace).ReservedNames {
		if reserved.Key != ownReservationKey || !reserved.Until.After(r.Now) {
			continue
		}

		// A client whose API key was created after the service gave up the name can't have been set up for it.
		givenUpAt := reserved.Until.Add(-nameReservationTime)
		apiKey := r.View.Key(r.Caller.Key)
		newClient := apiKey != nil && apiKey.CreatedAt.After(givenUpAt)
		return !newClient
	}
	return false
}
