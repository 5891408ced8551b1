package state

import (
	"slices"

	"berth/model"
)

// With Cluster.RequiresLogin, an operator closes the two ways into an instance that bypass berth's login: public web
// apps, and ports that are published on the node.

// checkLogin rejects a change to a spec that makes a web app public or publishes a port, if the cluster requires a
// login. An instance that already had such a setting can keep it, but the setting has no effect (see HasPublicWebApps,
// ClosedPorts and model.Run.RequiresLogin).
func (t instanceRules) checkLogin(old, updated *model.RunSpec) error {
	if !t.cluster().RequiresLogin {
		return nil
	}

	if updated.WebAccess == model.WebPublic && old.WebAccess != model.WebPublic {
		return model.Errorf(model.CodeDenied, "public web apps are disabled on this cluster").
			Advise("Use --access web=members instead")
	}

	isPublished := func(p model.Port) bool { return p.Publish }
	if slices.ContainsFunc(updated.Ports, isPublished) && !slices.ContainsFunc(old.Ports, isPublished) {
		return model.Errorf(model.CodeDenied, "public ports are disabled on this cluster").
			Advise("Forward the port instead: `berth port-forward INSTANCE PORT`")
	}
	return nil
}

// HasPublicWebApps reports whether an instance's web apps can be opened without logging in.
func (v View) HasPublicWebApps(inst *model.Instance) bool {
	if inst.Spec.WebAccess != model.WebPublic || v.Cluster().RequiresLogin {
		return false
	}

	// A public web app would expose the shares that the instance mounts, so none of them may be limited to some users.
	limitedShare := shareClosedTo(v, "" /* anybody */, inst)
	return limitedShare == ""
}

// ClosedPorts returns the names of the ports that were published when a run was placed, and that its node must now keep
// closed, because they've been made private or the cluster requires a login.
func (v View) ClosedPorts(run *model.Run) []string {
	names := run.PublishedPorts()
	inst := v.Instance(run.Instance)
	if inst == nil || v.Cluster().RequiresLogin {
		return names
	}

	return slices.DeleteFunc(names, func(name string) bool {
		return slices.ContainsFunc(inst.Spec.Ports, func(p model.Port) bool { return p.Name == name && p.IsPublished() })
	})
}

// OpenAddresses returns inst.Access without the ports that are closed (see ClosedPorts).
func (v View) OpenAddresses(inst *model.Instance) []model.AccessInfo {
	run := v.Run(inst.Run)
	if run == nil {
		return inst.Access
	}

	closed := v.ClosedPorts(run)
	var open []model.AccessInfo
	for _, address := range inst.Access {
		if !slices.Contains(closed, address.Name) {
			open = append(open, address)
		}
	}
	return open
}

// describeUnreachablePorts returns a notice that lists the instances whose published ports can't be closed now, because
// their node is unreachable. It returns "" if there are none.
func (t runRules) describeUnreachablePorts() string {
	var names []string
	for run := range runs.Scan(t, "node") {
		inst := instanceOfLatest(t, run)
		if inst == nil || !run.Phase.IsActive() || len(run.PublishedPorts()) == 0 {
			continue
		}
		if node := nodes.Get(t, "id", run.Node); node != nil && !node.Reachable {
			names = append(names, t.workspace(inst.Workspace).Slug+"/"+inst.Name)
		}
	}

	if len(names) == 0 {
		return ""
	}
	return "these instances keep their published ports until their node is reachable again: " + shortList(names)
}
