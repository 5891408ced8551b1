package workload

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strconv"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

// berth up names an instance after its local folder. Names are unique in a workspace, so the wanted name may be taken, for
// example by a colleague with the same repository. u.typed has the settings from the command line.

// setWantedName sets u.name, the wanted name of the instance: from --name, or else berth.yaml, or else the directory.
func (u *upFlags) setWantedName() error {
	u.name = cmp.Or(u.typed.Name, u.fromFile.request.Name, model.Slugify(filepath.Base(u.folder.Path)))
	if u.name == "" {
		return cli.Usagef("the directory %s can't give the instance its name, which needs letters from a to z or digits: "+
			"add a line such as name: lab to %s, or use --name", filepath.Base(u.folder.Path), upFileName)
	}
	return nil
}

// ownInstances returns the instances and recent jobs of the caller in the workspace, without those that are being deleted.
var ownInstances = cli.Instances.Where(&client.ListOptions{Mine: true, MaxWaiting: cli.PageSize, MaxEnded: cli.PageSize}).
	Only(func(i *model.Instance) bool { return i.Desired != model.DesiredDeleted })

// findInstance returns the folder's instance among the caller's instances, or nil. The folder id must match, because
// other directories may use the same name. If the wanted name was taken at the creation, the instance has another name,
// and LocalFolder.Name has the wanted name. A name from --name matches only the instance's real name.
func (u *upFlags) findInstance(own []model.Instance) *model.Instance {
	var renamed *model.Instance
	for i := range own {
		switch inst := &own[i]; {
		case inst.LocalFolder.ID != u.folder.ID:
			continue
		case inst.Name == u.name:
			return inst
		case inst.LocalFolder.Name == u.name && u.typed.Name == "" && renamed == nil:
			renamed = inst
		}
	}
	return renamed
}

// pickFreeName puts a free name into the request, for a folder without an instance, and returns nil. If --name names
// another instance of the caller and --recreate is set, pickFreeName returns this instance, to be replaced.
func (u *upFlags) pickFreeName(ctx context.Context, a *cli.App, cl *client.Client, own []model.Instance) (*model.Instance, error) {
	u.request.Name = u.name
	taken, err := findByName(ctx, cl, u.name)
	if taken == nil || err != nil {
		return nil, err
	}
	isOwn := slices.ContainsFunc(own, func(i model.Instance) bool { return i.ID == taken.ID && i.Kind == model.KindInteractive })
	holder, advice := taken.Owner, ""
	if isOwn {
		holder = cmp.Or(taken.LocalFolder.Path, "an instance that berth up hasn't created")
		advice = ". To continue with its files in this directory: " + u.upLine(taken.Name, "--recreate")
	}
	switch {
	case u.typed.Name != "" && isOwn && u.recreate:
		a.PrintNote("%s has belonged to %s", taken.Name, holder)
		return taken, nil
	case u.typed.Name != "":
		return nil, model.Errorf(model.CodeExists, "the name %s belongs to %s: choose another name%s", taken.Name, holder, advice)
	}
	for n := 2; taken != nil; n++ {
		suffix := "-" + strconv.Itoa(n)
		u.request.Name = u.name[:min(len(u.name), model.MaxInstanceName-len(suffix))] + suffix
		if taken, err = findByName(ctx, cl, u.request.Name); err != nil {
			return nil, err
		}
	}
	a.PrintNote("The instance of this directory gets the name %s, because %s belongs to %s%s", u.request.Name, u.name, holder, advice)
	return nil, nil
}

// findByName returns an instance or a job of the workspace, of any owner, or nil.
func findByName(ctx context.Context, cl *client.Client, name string) (*model.Instance, error) {
	inst, err := cl.Instances.Get(ctx, name)
	if model.CodeOf(err) == model.CodeNotFound {
		return nil, nil
	}
	return inst, err
}
