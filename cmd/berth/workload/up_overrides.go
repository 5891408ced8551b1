package workload

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
	"berth/model/process"
	"berth/model/redact"
)

// An instance remembers the flags that it was given, called its overrides, and berth up treats them as if they were
// typed again. In this file, "typed" settings are on the current command line, "kept" settings carry over from earlier
// ones, and old is the existing instance that they come from.
//
// An instance doesn't remember settings from berth.yaml, so a setting that's removed from the file is gone after
// --recreate. Overrides are stored as values rather than as command lines, so the cluster can't use them to make
// berth up read local files or environment variables.

// imageVariable is the template variable that --image sets in the built-in templates.
const imageVariable = "image"

// findPredecessor returns the instance whose earlier flags apply, with its Overrides filled in, or nil if there is
// none. inst is the result of findInstance.
func (u *upFlags) findPredecessor(
	ctx context.Context, cl *client.Client, inst *model.Instance,
) (old *model.Instance, err error) {
	if u.resetFlags {
		return nil, nil
	}

	switch {
	case inst != nil:
		old, err = cl.Instances.Get(ctx, inst.ID)
	case u.recreate && u.typed.Name != "":
		// A directory can take over an instance by name, for example after the directory was moved. See pickFreeName.
		old, err = findOwn(ctx, cl, u.typed.Name)
	}
	if err != nil {
		return nil, err
	}
	if old == nil || old.Kind != model.KindInteractive {
		return nil, nil
	}

	old.Overrides, err = cl.InstanceOverrides(ctx, old.ID)
	if err != nil && model.CodeOf(err) != model.CodeNotFound {
		return nil, err
	}

	// Drop dependencies on jobs that were deleted, because a new instance can't depend on them.
	old.After = slices.DeleteFunc(old.After, func(d model.Dependency) bool {
		job, err := cl.Instances.Get(ctx, d.ID)
		if err != nil {
			return model.CodeOf(err) == model.CodeNotFound
		}
		return job.Desired == model.DesiredDeleted
	})
	return old, nil
}

// mergeFlags merges all sources of settings into the request. The flags of this command take precedence over those that
// old was given earlier. old may be nil.
func (u *upFlags) mergeFlags(a *cli.App, old *model.Instance) error {
	overrides, err := u.typedOverrides(a)
	if err != nil {
		return err
	}

	if old != nil {
		u.flagsUnknown = old.Overrides == nil
		u.kept = u.earlierOverrides(old, overrides)
		overrides = u.kept.With(overrides)
		u.useOverrides(overrides, old)
	}

	// Merge in berth.yaml, and then apply --access to the ports from all sources. Merging adds the ports that only
	// --access names, so first note which ones are defined without it.
	definedPorts := slices.Concat(u.fromFile.request.Ports, u.request.Ports)
	if err := u.mergeLayers(a, model.KindInteractive); err != nil {
		return err
	}
	u.recordPortAccess(overrides, definedPorts)
	u.applyPortAccess(overrides.PortAccess)

	u.command = overrides.Spec.Command
	if u.file != nil && len(u.command) == 0 {
		u.command = u.file.shared.command
		u.fromFile.command = u.file.shared.command
	}

	u.request.Overrides = overrides
	return nil
}

// typedOverrides returns the settings on this command line, except for port access.
func (u *upFlags) typedOverrides(a *cli.App) (*model.Overrides, error) {
	typed := u.request.AsOverrides()
	typed.Spec.Command = u.typedCommand
	typed.HasWebAccess = u.access.has(cli.Access{What: cli.AccessWeb})
	for _, access := range u.access {
		if access.What == cli.AccessResults {
			typed.Policies.ResultsAccess = model.ResultsAccess(access.Who)
		}
	}

	// A directory given with --upload is remembered by its name on the volume.
	if u.upload.dir == "" || u.upload.isFromFile() {
		return typed, nil
	}
	name, err := u.upload.nameOnDisk(a.Env)
	typed.Spec.WorkDir = name
	return typed, err
}

// earlierOverrides returns the overrides of old, without those that the typed flags make obsolete.
func (u *upFlags) earlierOverrides(old *model.Instance, typed *model.Overrides) *model.Overrides {
	hadDefaultTemplate := old.Template.Name == shellTemplate || old.Template.Name == defaultJobTemplate

	// An instance that was transferred to another owner has no overrides, so only its template is known.
	if old.Overrides == nil {
		if hadDefaultTemplate {
			return &model.Overrides{}
		}
		return &model.Overrides{Template: old.Template.Name}
	}

	kept := *old.Overrides
	kept.Variables = maps.Clone(kept.Variables)

	// Variables are specific to a template, so drop them if the template changes.
	template := cmp.Or(typed.Template, kept.Template, u.fromFile.request.Template.Name)
	sameTemplate := template == old.Template.Name || (template == "" && hadDefaultTemplate)
	if !sameTemplate {
		kept.Variables = nil
		kept.SecretVariables = nil
	}

	// An image and a command can each be given directly or as a variable, but not both ways at once.
	if typed.Spec.Image != "" {
		delete(kept.Variables, imageVariable)
	}
	if typed.Variables[imageVariable] != "" {
		kept.Spec.Image = ""
	}
	hasTypedCommand := len(typed.Spec.Command) > 0
	if hasTypedCommand || typed.Variables[model.CommandVariable] != "" {
		kept.Spec.Command = nil
		kept.Spec.CommandDir = ""
	}
	keepsCommand := len(kept.Spec.Command) > 0
	if hasTypedCommand || keepsCommand {
		delete(kept.Variables, model.CommandVariable)
	}
	return &kept
}

// useOverrides applies overrides as if the user had typed them. They must already include the flags that were typed.
func (u *upFlags) useOverrides(overrides *model.Overrides, old *model.Instance) {
	r := &u.request
	r.Template = model.TemplateChoice{Name: overrides.Template, Variables: maps.Clone(overrides.Variables)}
	r.PolicyRequest = overrides.Policies
	r.Resources = overrides.Resources
	r.Spec = overrides.Spec
	r.Command = nil // completeRequest adds it in the form that the template expects

	// For these settings, the overrides only record that the flag was given. The value comes from the old instance.
	if u.kept.HasDescription {
		r.Description = cmp.Or(r.Description, old.Description)
	}
	if u.kept.HasProject {
		r.Project = cmp.Or(r.Project, old.Project)
	}
	if u.kept.HasLifetime && u.lifetime == nil {
		r.ToBeDeletedAt = old.ToBeDeletedAt
	}

	web := cli.Access{What: cli.AccessWeb, Who: cmp.Or(string(old.WebAccess), cli.WhoOwner), Users: old.WebUsers}
	if u.kept.HasWebAccess && !u.access.has(web) {
		u.access = append(u.access, web)
	}

	// Only a flag can give an instance dependencies, so any that old has came from --after and carry over.
	if r.After == nil {
		for _, d := range old.After {
			r.After = append(r.After, model.Dependency{Job: d.ID, Condition: d.Condition})
		}
	}

	// Count the earlier flags as typed, because only settings from berth.yaml need the user's approval. But note whether
	// those flags hold secrets: the user must still approve any code that berth.yaml would run with them.
	typedName := u.typed.Name
	u.typed = *r
	u.typed.Name = typedName
	u.hasKeptSecrets = slices.ContainsFunc(u.kept.Spec.Env, func(v process.EnvVar) bool {
		return v.Secret || redact.IsSecretVariable(v.Name+"="+v.Value)
	})
}

// recordPortAccess adds the port settings from --access to overrides. definedPorts are the ports that were defined
// before --access was applied.
func (u *upFlags) recordPortAccess(overrides *model.Overrides, definedPorts []model.Port) {
	typed := &model.Overrides{PortAccess: map[string]string{}}
	for _, access := range u.access {
		if access.What != cli.AccessPort {
			continue
		}

		// The flag refers to a port by name or number. Use the request's definition of that port, if it has one.
		port, _ := parsePortReference(access.Port) // already validated when the flag was parsed
		index := slices.IndexFunc(u.request.Ports, func(p model.Port) bool {
			return p.Name == port.Name || p.Number == access.Port
		})
		if index >= 0 {
			port = u.request.Ports[index]
		}
		typed.PortAccess[port.Name] = access.Who

		// If --access is what defined the port, remember the port itself too.
		isNew := !slices.ContainsFunc(definedPorts, func(p model.Port) bool { return p.Name == port.Name })
		if isNew && port.Number != "" {
			typed.Spec.Ports = append(typed.Spec.Ports, port)
		}
	}
	*overrides = *overrides.With(typed)
}

// applyPortAccess makes the request's ports public or private. access says who can reach each port, keyed by port name.
// A name that isn't in the request may refer to one of the template's ports.
func (u *upFlags) applyPortAccess(access map[string]string) {
	ports := slices.Clone(u.request.Ports)
	for _, name := range slices.Sorted(maps.Keys(access)) {
		public := access[name] == model.PortPublic
		if at := slices.IndexFunc(ports, func(p model.Port) bool { return p.Name == name }); at >= 0 {
			ports[at].Publish = public
		} else if public {
			ports = append(ports, model.Port{Name: name, Publish: true})
		}
	}

	// A port without a number only refers to a template's port, so it's only needed to make that port public.
	u.request.Ports = slices.DeleteFunc(ports, func(p model.Port) bool { return p.Number == "" && !p.Publish })
}

// dropAccessToRemovedPorts forgets that a port was made public if neither berth.yaml nor the template has it anymore.
func (u *upFlags) dropAccessToRemovedPorts(ctx context.Context, cl *client.Client) error {
	// A port without a number refers to one of the template's ports. Only references from earlier flags are dropped. If
	// one was typed now, it stays in the request for the server to check.
	isKeptReference := func(p model.Port) bool {
		typed := u.access.has(cli.Access{What: cli.AccessPort, Port: p.Name})
		return p.Number == "" && !typed && u.kept.PortAccess[p.Name] != ""
	}
	if u.kept == nil || !slices.ContainsFunc(u.request.Ports, isKeptReference) {
		return nil
	}

	template, err := cl.Templates.Get(ctx, u.request.Template.Name)
	if err != nil {
		return u.blameTemplate(err)
	}

	var ports []model.Port
	access := maps.Clone(u.request.Overrides.PortAccess)
	for _, p := range u.request.Ports {
		inTemplate := slices.ContainsFunc(template.Ports, func(other model.Port) bool { return other.Name == p.Name })
		if isKeptReference(p) && !inTemplate {
			delete(access, p.Name)
			continue
		}
		ports = append(ports, p)
	}

	u.request.Ports = ports
	u.request.Overrides.PortAccess = access
	return nil
}

// checkKeptVariables returns an error if old has a secret template variable that wasn't given again. The new instance
// would lose the variable, because secrets can't be read back from the server.
func (u *upFlags) checkKeptVariables(old *model.Instance) error {
	if u.kept == nil {
		return nil
	}

	for _, name := range u.kept.SecretVariables {
		if _, given := u.request.Template.Variables[name]; !given {
			return cli.Usagef("can't recreate %s: secret variable %s can't be read back", old.Name, name).
				Advise("Add --var %s to read it from $%[1]s or a prompt", name)
		}
	}
	return nil
}

// checkKeptPorts refuses a plan in which the template reopens a port that was made private.
func (u *upFlags) checkKeptPorts(plan *model.InstancePlan) error {
	for _, p := range plan.Spec.Ports {
		if p.Publish && u.request.Overrides.PortAccess[p.Name] == model.PortOwner {
			return cli.Usagef("the template would make port %s public again", p.Name).
				Advise("To keep it private, add --access port:%s:%s=owner", p.Name, p.Number)
		}
	}
	return nil
}

// noteKept tells the user which earlier flags the new instance keeps, and which berth.yaml settings they override.
func (u *upFlags) noteKept(a *cli.App) {
	if u.flagsUnknown {
		a.PrintNote("note: %s was transferred, so its earlier flags aren't kept, except for --template", u.request.Name)
		return
	}

	kept := u.keptText()
	if kept == "" {
		return
	}
	a.PrintNote("Keeping your earlier settings (to drop them, add --reset-flags): %s", kept)

	// Point out each berth.yaml setting that a kept flag overrides. This flag set only serves to look up their flags.
	flags := sharedLevel.flags(&requestFlags{})
	for _, s := range u.fromFile.settings {
		flag := flags.Lookup(cli.FlagName(s.Name))
		if !isList(flag) && slices.Contains(u.kept.Flags(), "--"+flag.Name) {
			a.PrintNote("note: %s: %s is overridden by --%s", s.Place, s.Name, flag.Name)
		}
	}
}

// keptText lists the earlier flags and command, or returns "" if there are none.
func (u *upFlags) keptText() string {
	if u.kept == nil {
		return ""
	}

	kept := u.kept.Flags()
	if len(u.kept.Spec.Command) > 0 {
		kept = append(kept, "the command")
	}
	return strings.Join(kept, ", ")
}
