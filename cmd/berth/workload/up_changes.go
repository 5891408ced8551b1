package workload

import (
	"context"
	"slices"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

// refuseChanges returns an error if an existing instance differs from the requested settings, command or setup.
// Starting it would take its GPUs for something that the user didn't ask for.
func (u *upFlags) refuseChanges(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) error {
	// The plan is only for comparison, so it doesn't matter whether the limits would let another instance start.
	comparison := *u
	comparison.request.Start = new(false)
	planned, err := comparison.plan(ctx, a.Env, cl, inst, false /* checkRegistry */)
	if err != nil {
		return err
	}

	changes, err := u.keepVolumeSize(ctx, a, cl, inst.Volume, planned.Plan.Changes)
	if err != nil {
		return err
	}

	var texts []string
	for _, c := range changes {
		switch {
		case c.Flag == "idle-timeout" && u.request.IdleTimeout == nil:
			// Nothing asks for an idle timeout. The workspace's default may have changed.
			a.PrintNote("note: %s keeps its idle timeout. With --recreate: %s", inst.Name, changeText(c))
		case c.Flag == "lifetime" && !u.hasTyped("--lifetime") && wasKept(ctx, cl, inst):
			// The owner's berth keep takes precedence over berth.yaml.
		case u.isRequested(c, inst, planned):
			texts = append(texts, changeText(c))
		}
	}

	sameJob := func(x, y model.Dependency) bool { return x.ID == y.ID && x.Condition == y.Condition }
	if u.hasTyped("--after") && !slices.EqualFunc(inst.After, planned.After, sameJob) {
		texts = append(texts, "after")
	}

	if u.hasSetup() {
		// Ignore errors, because the instance already has its image and can start without the registry.
		setup, err := u.findSetup(ctx, a.Env, cl, &planned.Plan.Spec)
		if err == nil {
			upToDate := setup.usable != nil && hasImage(changes, setup.usable.Image)
			if !upToDate && !isBuilding(ctx, cl, inst, setup) {
				texts = append(texts, setupKey)
			}
		}
	}

	if len(texts) == 0 {
		return nil
	}
	refusal := cli.Usagef("%s has unapplied changes: %s", inst.Name, strings.Join(texts, ", ")).
		Advise("To apply them and keep your files: `%s`", u.upLine(u.typed.Name, "--recreate"))
	if inst.Desired != model.DesiredRunning {
		refusal = refusal.Advise("To start it unchanged: `berth start %s`", inst.Name)
	}
	if u.upload.dir != "" {
		refusal = refusal.Advise("To only sync your files: `berth sync %s`", inst.Name)
	}
	return refusal
}

// isRequested reports whether a difference between inst and the planned instance comes from the command line or
// berth.yaml. Other differences must not keep the user from starting inst.
func (u *upFlags) isRequested(c model.Change, inst, planned *model.Instance) bool {
	switch c.Flag {
	case "lifetime":
		return !u.request.ToBeDeletedAt.Equal(inst.ToBeDeletedAt) // the same deadline, counted from a different time
	case "image":
		// The instance may run the result of a setup, which refuseChanges checks separately.
		image, _ := c.Has.(string)
		return !u.hasSetup() || !isSetupOf(image, planned.Plan.Spec.Image)
	case "command":
		// A template's own command can change when berth is upgraded. The default template has none to speak of, so
		// there the difference is a command that was removed from berth.yaml.
		return len(u.command) > 0 || u.request.Template.Name == u.defaultTemplate()
	}
	return true
}

// wasKept reports whether the events show that somebody has changed when inst is deleted.
func wasKept(ctx context.Context, cl *client.Client, inst *model.Instance) bool {
	events, _ := cli.ListAll(ctx, cl.Events, client.ListOptions{Object: inst.ID}) // on error, assume that nobody has
	return slices.ContainsFunc(events, func(e model.Event) bool { return e.Type == "instance.extended" })
}

// hasTyped reports whether a flag, such as "--after", is on this command line.
func (u *upFlags) hasTyped(name string) bool {
	return slices.ContainsFunc(u.typedFlags, func(flag []string) bool { return flag[0] == name })
}

// hasImage reports whether changes show that the instance runs the given image instead of the requested one.
func hasImage(changes []model.Change, image string) bool {
	return slices.ContainsFunc(changes, func(c model.Change) bool { return c.Flag == "image" && c.Has == image })
}
