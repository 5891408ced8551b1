package state

import (
	"slices"

	"berth/model"
)

// With Cluster.RequiresLogin, an operator closes the two ways into an instance that bypass berth's login: public web
// apps, and ports that are published on the node.

// checkLogin rejects a change to a spec that makes a web app public or publishes a port, if the cluster requires a
// login. An instance that already had such a setting can keep it, but the setting has no effect (see HasPublicWebApps
// and model.Run.RequiresLogin).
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

// describePublishedPorts returns a notice that lists the instances whose active runs have published ports, or "" if
// there are none.
func (t runRules) describePublishedPorts() string {
	isPublished := func(p model.Port) bool { return p.IsPublished() }

	var names []string
	for run := range runs.Scan(t, "node") {
		open := !run.RequiresLogin && slices.ContainsFunc(run.Spec.Ports, isPublished)
		inst := instanceOfLatest(t, run)
		if inst != nil && open && run.Phase.IsActive() {
			names = append(names, t.workspace(inst.Workspace).Slug+"/"+inst.Name)
		}
	}

	if len(names) == 0 {
		return ""
	}
	return "these instances keep their published ports until they restart: " + shortList(names)
}
