package workload

import (
	"cmp"
	"context"
	"path/filepath"
	"strconv"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/model"
)

// With a berth.yaml, berth up names an instance after its local directory. This preferred name (u.name) may already be
// taken, such as by the instance for another directory with the same name. The new instance then gets a numbered name.

// folderName returns the name set in berth.yaml, or else the name of its directory, converted to a valid instance name.
func (n *createFlags) folderName() string {
	return cmp.Or(n.fromFile.request.Name, model.Slugify(filepath.Base(n.file.folder.Path)))
}

// setWantedName sets u.name and the request's name to the name that the user typed, or else to folderName.
func (u *upFlags) setWantedName() error {
	u.name = u.typed.Name
	if u.name == "" {
		if u.file == nil {
			return cli.Usagef("missing NAME, and no %s found in this directory or its parents", berthFileName).
				Advise("Run `berth up --help` for usage")
		}

		u.name = u.folderName()
		if u.name == "" {
			return cli.Usagef("can't name the instance after directory %s: names need a letter (a-z) or digit",
				filepath.Base(u.file.folder.Path)).
				Advise("Set a name in %s, or use `berth up NAME`", berthFileName)
		}
	}

	u.request.Name = u.name
	return nil
}

// findOwn returns the user's own instance or job with the given name, or nil if there is none.
func findOwn(ctx context.Context, cl *client.Client, name string) (*model.Instance, error) {
	me, err := cl.Identity(ctx)
	if err != nil {
		return nil, err
	}
	inst, err := cl.Instances.Get(ctx, model.OwnedRef(me.User, name))
	if model.CodeOf(err) == model.CodeNotFound {
		return nil, nil
	}
	return inst, err
}

// ownInstances lists the user's interactive instances in the workspace, except those that are being deleted.
var ownInstances = cli.Instances.Where(&client.ListOptions{Mine: true, Kind: string(model.KindInteractive)}).
	Only(func(i *model.Instance) bool { return i.Desired != model.DesiredDeleted })

// findInstance returns the existing instance that berth up refers to, or nil if there is none.
func (u *upFlags) findInstance(ctx context.Context, cl *client.Client) (*model.Instance, error) {
	if u.file != nil {
		own, err := ownInstances(ctx, cl)
		return u.instanceOfFolder(own), err
	}

	inst, err := findOwn(ctx, cl, u.name)
	if inst != nil && inst.Kind != model.KindInteractive {
		return nil, nil
	}
	return inst, err
}

// instanceOfFolder picks the instance for berth.yaml's directory from the user's instances, or returns nil. The
// directory's ID must match, because other directories may use the same name.
//
// If the preferred name was taken when the instance was created, the instance has a different name, and the preferred
// one is in LocalFolder.Name. A name that the user typed matches only the instance's real name.
func (u *upFlags) instanceOfFolder(own []model.Instance) *model.Instance {
	var renamed *model.Instance
	for i := range own {
		inst := &own[i]
		if inst.LocalFolder.ID != u.file.folder.ID {
			continue
		}
		if inst.Name == u.name {
			return inst
		}
		if renamed == nil && u.typed.Name == "" && inst.LocalFolder.Name == u.name {
			renamed = inst
		}
	}
	return renamed
}

// pickFreeName sets a free name in the request for a directory that has no instance yet. It normally returns nil. But
// with --recreate, if the user typed the name of another of their instances, it returns that instance to be replaced.
func (u *upFlags) pickFreeName(ctx context.Context, a *cli.App, cl *client.Client) (*model.Instance, error) {
	u.request.Name = u.name
	ctx = client.WithScope(ctx, u.request.LocalFolder.Scope)
	taken, err := findOwn(ctx, cl, u.name)
	if err != nil {
		return nil, err
	}

	nameWasTyped := u.typed.Name != ""

	// Don't name an instance after a task in berth.yaml, because berth run gives that name to the task's job.
	reservedForTask := !nameWasTyped && u.file.findTask(u.name) != nil
	if taken == nil && !reservedForTask {
		return nil, nil // the preferred name is free
	}

	holder, advice := u.describeNameHolder(taken)

	// Never change a name that the user typed. Such a name isn't reservedForTask, so taken isn't nil.
	if nameWasTyped {
		if taken.Kind != model.KindInteractive {
			return nil, nil // the server renames a finished job to free its name
		}
		if u.recreate {
			a.PrintNote("Taking over %s, %s", taken.Name, holder)
			return taken, nil
		}
		return nil, model.Errorf(model.CodeExists, "name %s is taken by %s", taken.Name, holder).
			Advise("Choose another name, or start it unchanged with `berth start %s`", taken.Name).
			Advise("%s", advice)
	}

	if err := u.setNumberedName(ctx, cl); err != nil {
		return nil, err
	}

	note := message.New("Using the name %s because %s is taken by %s", u.request.Name, u.name, holder).
		Advise("%s", advice)
	for _, line := range note.Lines() {
		a.PrintNote("%s", line)
	}
	return nil, nil
}

// describeNameHolder says what has the preferred name and, if that's an instance, how to take it over. taken is nil if
// the name is only reserved for a task's job.
func (u *upFlags) describeNameHolder(taken *model.Instance) (holder, advice string) {
	if taken == nil || taken.Kind != model.KindInteractive {
		return "a job", ""
	}

	holder = "an instance created without a " + berthFileName
	if taken.LocalFolder.ID != "" {
		holder = "the instance for directory " + taken.LocalFolder.Path
	}
	advice = "To recreate that instance for this directory and keep its files: " + u.upLine(taken.Name, "--recreate")
	return holder, advice
}

// setNumberedName sets the request's name to the first of NAME-2, NAME-3 and so on that's free.
func (u *upFlags) setNumberedName(ctx context.Context, cl *client.Client) error {
	for n := 2; ; n++ {
		suffix := "-" + strconv.Itoa(n)
		base := u.name[:min(len(u.name), model.MaxInstanceName-len(suffix))]
		u.request.Name = base + suffix
		other, err := findOwn(ctx, cl, u.request.Name)
		if err != nil {
			return err
		}
		if other == nil {
			return nil
		}
	}
}
