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

// Services returns the services that the caller can reach by a path or a model, the caller's own first. An admin needs
// the ID of someone's private service, so requests never end up there by accident.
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

// find returns the first of the caller's services for which hasName is true, or nil. key is the name's pathKey or
// modelKey, under which it's reserved after a service gives it up. find fails if it would send requests that were meant
// for the caller's own service to a colleague's, or if the name was lost with a removed user.
func (r ServiceRouter) find(key string, hasName func(*model.Instance) bool) (*model.Instance, error) {
	services := r.Services()
	at := slices.IndexFunc(services, hasName)
	if at < 0 {
		return nil, r.checkOwnerOfName(key)
	}

	inst := services[at]
	if inst.Owner != r.Caller.Principal && r.predatesRelease(key) {
		return nil, model.Errorf(model.CodeNotFound,
			"your own service no longer has this name, and berth won't redirect your requests to %s's", inst.Owner).
			Advise("To call that service, use a new key (`berth key create --services-only`) or the URL from "+
				"`berth get %s`", model.ShellWord(model.OwnedRef(inst.Owner, inst.Name)))
	}
	return inst, nil
}

// checkOwnerOfName returns an error if a name that leads nowhere was last shared by a user who has been removed. The
// caller may never have had access to that service, so the error names neither the service nor the user.
func (r ServiceRouter) checkOwnerOfName(key string) error {
	for _, reserved := range r.View.Workspace(r.Workspace).ReservedNames {
		ownerRemoved := strings.HasPrefix(reserved.Owner, model.FormerUserPrefix)
		if reserved.Key == key && reserved.Until.After(r.Now) && ownerRemoved {
			return model.Errorf(model.CodeNotFound,
				"this service is no longer shared: its owner was removed from the workspace").
				Advise("Ask a workspace admin to transfer it to another member. For details: `berth events`")
		}
	}
	return nil
}

// predatesRelease reports whether the caller's user recently gave up a private service with this name, and the caller
// may be a client that was set up for that service. A client with a newer API key can't be one.
func (r ServiceRouter) predatesRelease(key string) bool {
	key = privateKey(r.Caller.Principal, key)
	for _, reserved := range r.View.Workspace(r.Workspace).ReservedNames {
		if reserved.Key != key || !reserved.Until.After(r.Now) {
			continue
		}

		releasedAt := reserved.Until.Add(-nameReservationTime)
		apiKey := r.View.Key(r.Caller.Key)
		return apiKey == nil || !apiKey.CreatedAt.After(releasedAt)
	}
	return false
}
