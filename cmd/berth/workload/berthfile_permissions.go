package workload

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// permission is something that berth.yaml asks for, such as giving the image access to secrets or local files. The file
// may come from someone else, for example in a cloned repository, so the user has to approve each permission once.
// Approvals are remembered for each combination of project directory and image.
//
// Settings from the command line never need approval. That's why the code below often compares what the file sets
// (createFlags.fromFile) with what the user typed (createFlags.typed).
type permission struct {
	kind  string   // such as "secrets"
	names []string // what's requested, such as the names of the secrets
}

// entry returns the string that records the user's approval of one of the permission's names.
func (p permission) entry(name string) string { return p.kind + ": " + name }

// entries returns the strings that record the user's approval of the whole permission.
func (p permission) entries() []string { return output.Map(p.names, p.entry) }

// isCommand reports whether the permission is for running commands.
func (p permission) isCommand() bool { return p.kind == setupPermission || p.kind == taskPermission }

const (
	filesPermission   = "files"
	setupPermission   = "setup commands"
	taskPermission    = "task command"
	envFilePermission = "env-file variables"
	jobCostPermission = "job resources"

	// maxPermissionText is the longest list of names that an approval prompt will show, in bytes.
	maxPermissionText = 800
)

// obtainApproval shows the permissions that haven't been approved for image yet, asks question, and saves the approval.
// The permissions are those from filePermissions, plus extra. answered reports whether the user was asked, which
// doesn't happen with --trust, or if nothing needs approval.
func (n *createFlags) obtainApproval(ctx context.Context, a *cli.App, cl *client.Client, image, question string,
	extra ...permission) (answered bool, err error) {
	if n.file == nil {
		return false, nil
	}

	t, err := cl.Templates.Get(ctx, n.request.Template.Name)
	if err != nil {
		return false, err
	}

	wanted := append(n.filePermissions(t), extra...)
	approved := n.file.folder.Approved(image)
	unapproved := unapprovedPermissions(wanted, approved)
	if len(unapproved) == 0 {
		return false, nil
	}

	// Commands that get nothing private can do no more than the project's own code, which changes without approval.
	// Only --trust records them as approved, so the user still sees them once they do get something private.
	approvedBefore := len(approved) > 0
	onlyCommands := !slices.ContainsFunc(unapproved, func(p permission) bool { return !p.isCommand() })
	harmless := approvedBefore && onlyCommands && !n.commandsGetPrivateData(t)
	if harmless && !n.trust {
		return false, nil
	}

	if err := n.showPermissions(a, image, unapproved, approvedBefore); err != nil {
		return false, err
	}

	if !n.trust {
		if !a.IsInteractive() {
			return false, cli.Usagef("%s needs your approval; nothing was uploaded or created",
				filepath.Base(n.file.path)).
				Advise("If you trust %s, add --trust", n.file.folder.Path)
		}
		if err := a.Confirm("%s", question); err != nil {
			return false, err
		}
	}

	for _, p := range unapproved {
		approved = append(approved, p.entries()...)
	}
	return !n.trust, n.file.folder.Approve(image, approved)
}

// unapprovedPermissions returns wanted without the names that the user has already approved, and without the
// permissions that this leaves empty. approved holds the approvals, in the form that permission.entry returns.
func unapprovedPermissions(wanted []permission, approved []string) (unapproved []permission) {
	for _, p := range wanted {
		p.names = slices.DeleteFunc(slices.Clone(p.names), func(name string) bool {
			return slices.Contains(approved, p.entry(name))
		})
		if len(p.names) > 0 {
			unapproved = append(unapproved, p)
		}
	}
	return unapproved
}

// showPermissions prints the permissions that need approval. approvedBefore says that the user has already approved
// others for this image.
func (n *createFlags) showPermissions(a *cli.App, image string, unapproved []permission, approvedBefore bool) error {
	request := "requests the following"
	if approvedBefore {
		request = "now also requests the following"
	}

	a.PrintNote("%s %s for image %s:", filepath.Base(n.file.path), request, image)
	for _, p := range unapproved {
		if err := n.showPermission(a, p); err != nil {
			return err
		}
	}
	return nil
}

// showPermission prints one permission. It must not scroll the permissions above it off the screen, so it summarizes or
// rejects long lists. Commands are printed in full, because filePermissions puts them first.
func (n *createFlags) showPermission(a *cli.App, p permission) error {
	text := strings.Join(p.names, ", ")
	if p.isCommand() {
		a.PrintNote("  %s:", p.kind)
		for line := range strings.SplitSeq(text, "\n") {
			a.PrintNote("    | %s", line)
		}
		return nil
	}

	switch p.kind {
	case filesPermission:
		summary, err := n.upload.summarize(a.Env)
		if err != nil {
			return err
		}
		text = summary
	case envFilePermission:
		text = summarizeNames(p.names)
	default:
		if len(text) > maxPermissionText {
			return cli.Usagef("%s lists too many entries to show for approval (%s)", n.file.path, p.kind).
				Advise("Remove some entries, or pass them as flags")
		}
	}
	a.PrintNote("  %s: %s", p.kind, text)
	return nil
}

// volumePermissions returns the permission needed for image to read an existing instance's volume. None is needed if
// the instance's latest run used the same image, or an image that a setup built on top of it.
func (n *createFlags) volumePermissions(
	ctx context.Context, cl *client.Client, inst *model.Instance, image string,
) []permission {
	run, err := cl.Runs.Get(ctx, inst.Run)
	sameImage := err == nil && (run.Spec.Image == image || isSetupOf(run.Spec.Image, image))
	if n.file == nil || sameImage {
		return nil
	}
	return []permission{{kind: "files on the existing volume", names: []string{inst.Name}}}
}

// filePermissions returns the access that berth.yaml gives to the image and to other people. t is the template that the
// instance is created from.
func (n *createFlags) filePermissions(t *model.Template) (permissions []permission) {
	file := &n.fromFile.request
	typed := &n.typed

	// add appends a permission, unless it has no names. An earlier permission of the same kind is merged into the new
	// one.
	add := func(kind string, names ...string) {
		if i := slices.IndexFunc(permissions, func(p permission) bool { return p.kind == kind }); i >= 0 {
			names = slices.Concat(permissions[i].names, names)
			permissions = slices.Delete(permissions, i, i+1)
		}
		if len(names) > 0 {
			permissions = append(permissions, permission{kind, names})
		}
	}

	// Commands go first, so that a long one can't scroll the other permissions off the screen.
	if n.file.setup != nil {
		n.file.addSetupPermissions(add)
	}
	if command := n.fromFile.command; command != nil {
		add(taskPermission, shellLine(command))
	}

	// Files and variables from this machine.
	if n.uploadsFileDir() {
		dir, err := filepath.Rel(n.file.folder.Path, n.fromFile.upload.dir)
		if err != nil {
			dir = err.Error() // the upload still needs approval
		}
		add(filesPermission, dir)
	}
	add("files symlinked from", n.upload.followedByFile...)

	const localEnv = "local environment variables"
	env := &n.fromFile.env
	add(envFilePermission, without(env.fromFiles, env.fromLocalEnv)...)
	add(localEnv, env.fromLocalEnv...)

	// A template variable without "=value" also takes its value from the local environment.
	hasValue := func(text string) bool { return strings.Contains(text, "=") }
	withoutValue := slices.DeleteFunc(slices.Clone(n.fromFile.variables), hasValue)
	add(localEnv, withoutValue...)

	// Data stored in the cluster.
	secretName := func(r model.SecretRef) string { return r.Name }
	shareName := func(m model.ShareMount) string { return m.Name }
	add("secrets", without(output.Map(file.Secrets, secretName), output.Map(typed.Secrets, secretName))...)
	add("shares", without(output.Map(file.Shares, shareName), output.Map(typed.Shares, shareName))...)
	if isSharedCache(file.Cache) && typed.Cache == "" {
		add("cache shared with other repositories", file.Cache)
	}
	if typed.After == nil {
		add("job results", output.Map(file.After, func(d model.Dependency) string { return d.Job })...)
	}

	// If the command line passes private data, the user must also approve the file's choice of code that can read it.
	choices, onlyTemplate := n.programChoices()
	if n.flagsPassPrivateData() {
		add("code that can read the secrets and data you passed", choices...)
	}

	// If the file decides what runs, its code gets the secrets and shares that were meant for the template's program.
	fileDecidesCode := n.file.setup != nil || n.fromFile.command != nil || !onlyTemplate
	if fileDecidesCode {
		add("secrets", output.Map(t.Secrets, secretName)...)
		add("shares", output.Map(t.Shares, shareName)...)
	}

	n.addAccessAndTimes(t, add)
	return permissions
}

// addAccessAndTimes adds a permission for each of the file's settings that affects other users or deletes the instance.
func (n *createFlags) addAccessAndTimes(t *model.Template, add func(kind string, names ...string)) {
	file := &n.fromFile.request
	typed := &n.typed
	access := n.fromFile.access.notOverriddenBy(n.access)
	add("access for other users", access.grants()...)
	if typed.Models == nil {
		add("requests for models", file.Models...)
	}
	if typed.API == "" {
		switch file.API {
		case model.APIServices:
			add("API access in your name", "call services")
		case model.APIJobs:
			add("API access in your name", "call services", "submit jobs")
		}
	}
	add("authorized SSH keys", publicKeys(t, file.Template.Variables)...)

	// Only cluster admins can raise the priority, and doing so can stop other people's runs.
	if p := file.Priority; p != nil && *p > 0 && typed.Priority == nil {
		add("raised priority", strconv.Itoa(*p))
	}

	add("ports open to anyone on the network", n.openPorts(t)...)
	if n.fromFile.lifetime != nil && n.lifetime == nil {
		add("automatic deletion after", words.Seconds(int64(n.fromFile.lifetime.Seconds())))
	}
	if file.StoragePolicy != "" && typed.StoragePolicy == "" {
		add("storage policy", file.StoragePolicy)
	}
}

// programChoices returns the file's settings that can affect which code runs. That includes variables, because of
// ones like LD_PRELOAD. onlyTemplate reports whether choices is empty or holds nothing but the template.
func (n *createFlags) programChoices() (choices []string, onlyTemplate bool) {
	file := &n.fromFile.request
	typed := &n.typed
	add := func(setting, value string) {
		if value != "" {
			choices = append(choices, setting+" "+value)
		}
	}

	// Settings that the command line overrides don't count.
	if typed.Image == "" {
		add("image", file.Image)
	}
	choosesTemplate := file.Template.Name != "" && typed.Template.Name == ""
	if choosesTemplate {
		add("template", file.Template.Name)
	}
	if typed.Entrypoint == nil {
		add("entrypoint", shellLine(file.Entrypoint))
	}
	for _, text := range n.fromFile.variables {
		add("var", variableName(text))
	}
	for _, text := range n.fromFile.env.variables {
		add("env", variableName(text))
	}

	onlyTemplate = len(choices) == 0 || (choosesTemplate && len(choices) == 1)
	return choices, onlyTemplate
}

// flagsPassPrivateData reports whether the command line gives the container anything that may be private.
func (n *createFlags) flagsPassPrivateData() bool {
	typed := &n.typed
	secrets := n.hasKeptSecrets || len(typed.Secrets) > 0
	localEnv := len(n.env.fromLocalEnv) > 0 || len(n.env.files) > 0
	localFiles := n.upload.dir != "" && !n.uploadsFileDir()
	clusterData := len(typed.Shares) > 0 || len(typed.After) > 0 || typed.Volume != "" || isSharedCache(typed.Cache)
	apiAccess := typed.API != "" && typed.API != model.APINone
	return secrets || localEnv || localFiles || clusterData || apiAccess
}

// uploadsFileDir reports whether the directory to upload is the one that berth.yaml asks for. It's true even if the
// command line names that directory too, because berth itself suggests such a command for repeating an upload.
func (n *createFlags) uploadsFileDir() bool {
	return n.upload.dir != "" && n.upload.dir == n.fromFile.upload.dir
}

// isSharedCache reports whether the value of a cache setting names a cache that other repositories can use too.
func isSharedCache(name string) bool {
	return name != "" && name != model.RepositoryCache && name != model.NoCache
}

func without(names, excluded []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(excluded, name) })
}

// publicKeys returns the SSH keys among the values of a template's variables.
func publicKeys(t *model.Template, values map[string]string) (keys []string) {
	for _, v := range t.Variables {
		if v.Type == model.VarPublicKey && values[v.Name] != "" {
			keys = append(keys, values[v.Name])
		}
	}
	return keys
}

// openPorts returns the ports that berth.yaml opens implicitly: its own SSH ports, and the published ports of the
// template it selects. A template's SSH port isn't included, because its SSH server requires a key.
func (n *createFlags) openPorts(t *model.Template) (ports []string) {
	for _, p := range n.fromFile.request.Ports {
		if p.IsPublished() {
			ports = append(ports, cmp.Or(p.Number, p.Name))
		}
	}

	fileSetsTemplate := n.fromFile.request.Template.Name != "" && n.typed.Template.Name == ""
	for _, p := range t.Ports {
		if p.Publish && fileSetsTemplate {
			ports = append(ports, p.Name)
		}
	}
	return ports
}

// jobCostPermissions returns the settings in berth.yaml that make a job expensive, as a single permission. Jobs start
// without a price confirmation, so the user approves this combination once instead. No approval is needed with --yes,
// or when the session isn't interactive.
func (n *createFlags) jobCostPermissions(a *cli.App, planned *model.Instance) []permission {
	file := &n.fromFile
	typed := &n.typed
	var parts []string
	if gpus := planned.Resources.GPUCount; gpus > 0 && typed.Resources.GPUCount == nil {
		parts = append(parts, strings.TrimSpace(words.Count(gpus, "GPU")+" "+planned.Resources.GPUType))
	}
	if file.request.Ranks > 0 && typed.Ranks == 0 {
		parts = append(parts, "a gang of "+strconv.Itoa(file.request.Ranks))
	}
	if file.array.applyTo(nil) != nil {
		parts = append(parts, "an array of "+strconv.Itoa(planned.JobArray.Counts.Total))
	}

	retriesFailures := file.request.RestartPolicy.Mode != "" && planned.RestartPolicy.ShouldRestart(model.PhaseFailed)
	retriesTimeouts := planned.TimeoutRestarts > 0 && typed.TimeoutRestarts == nil
	if retriesFailures || retriesTimeouts {
		parts = append(parts, "restart policy "+planned.DescribeRestart())
	}

	if len(parts) == 0 || a.Yes || !a.IsInteractive() {
		return nil
	}
	return []permission{{kind: jobCostPermission, names: []string{strings.Join(parts, " and ")}}}
}
