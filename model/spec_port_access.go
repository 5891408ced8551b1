package model

import (
	"maps"
	"slices"
)

// Once an instance exists, the only thing that can change about its ports is whether they're public, meaning reachable
// on the node's address without a login. A port that's made private closes right away (see Assignment.ClosedPorts). But
// nodes assign host ports when a container starts, so a port that was private at that time opens at the next start.

// The values of UpdateInstanceRequest.PortAccess.
const (
	PortOwner  = "owner"  // the port is private
	PortPublic = "public" // the port needs no login
)

// PortsWithAccess returns copies of the ports that appear in access, with Publish updated to match. access maps a
// port's name or number to PortOwner or PortPublic. If a port is listed both ways and they disagree, it's made private.
func (i *Instance) PortsWithAccess(access map[string]string) (changed []Port, err error) {
	for _, ref := range slices.Sorted(maps.Keys(access)) {
		if access[ref] != PortOwner && access[ref] != PortPublic {
			return nil, InvalidField("port_access", "must be owner or public (got %.40q)", access[ref])
		}
		if !slices.ContainsFunc(i.Spec.Ports, func(p Port) bool { return p.Name == ref || p.Number == ref }) {
			return nil, Errorf(CodeInvalid, "%s has no port %.40q", i.Name, ref).
				Advise("To see its ports: `berth get %s`", i.Name)
		}
	}

	for _, p := range i.Spec.Ports {
		makePublic := access[p.Name] == PortPublic || access[p.Number] == PortPublic
		makePrivate := access[p.Name] == PortOwner || access[p.Number] == PortOwner
		if makePrivate && p.Protocol == "SSH" {
			return nil, Errorf(CodeInvalid,
				"can't make port %s private: SSH ports are always published and require a key", p.Name)
		}
		if makePublic || makePrivate {
			p.Publish = !makePrivate
			changed = append(changed, p)
		}
	}
	return changed, nil
}

// PublicPorts returns the names of the ports that need no login.
func (s *RunSpec) PublicPorts() (names []string) {
	for _, p := range s.Ports {
		if p.Publish {
			names = append(names, p.Name)
		}
	}
	return names
}

// PublishedPorts returns the names of the ports for which the run gets a host port.
func (r *Run) PublishedPorts() (names []string) {
	if r.RequiresLogin {
		return nil
	}
	for _, p := range r.Spec.Ports {
		if p.IsPublished() {
			names = append(names, p.Name)
		}
	}
	return names
}

// equalExceptAccess reports whether two lists of ports are equal, ignoring Publish.
func equalExceptAccess(a, b []Port) bool {
	return slices.EqualFunc(a, b, func(p, q Port) bool {
		p.Publish = q.Publish
		return p == q
	})
}

// portsToOpen returns a Change for each port that's public in want, but not in have. Each Change is in the syntax of
// the --access flag, such as port:web=public.
func portsToOpen(have, want *RunSpec) (changes []Change) {
	public := have.PublicPorts()
	for _, name := range want.PublicPorts() {
		if !slices.Contains(public, name) {
			changes = append(changes, Change{Flag: "access", Item: "port:" + name + "=" + PortPublic})
		}
	}
	return changes
}
