package workload

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
	"berth/model"
	"berth/model/setupcache"
)

// createFlags holds the flags shared by berth run and berth up, and builds their request.
//
// The request is made of layers. From highest to lowest priority, they are the command line, the task in berth.yaml,
// the file's top-level settings, and the template. In this package, "typed" means given on the command line.
type createFlags struct {
	// requestFlags starts out with the typed flags. After buildRequest, its request includes the file's settings too.
	requestFlags

	typedFile string // the value of --file
	dryRun    bool
	detach    bool
	trust     bool
	rebuild   bool
	timeout   time.Duration
	canceler  jobCanceler

	typed    model.CreateInstanceRequest // only what was set on the command line
	file     *berthFile                  // nil if there is no berth.yaml
	fromFile fileSettings                // the file's top-level settings, combined with the task's

	// build is the setup job that the request's image will come from, or nil if the image already exists.
	build *setupBuild

	// hasKeptSecrets is set if berth up is reusing an earlier --env value that looks like a secret.
	hasKeptSecrets bool
}

func (n *createFlags) addFlags(a *cli.App, c *cobra.Command) {
	n.requestFlags.addFlags(c)
	addAfterFlag(c, &n.request.After)
	f := c.Flags()

	// --volume isn't allowed in berth.yaml. Otherwise, a file written by someone else could attach the data of one of
	// the user's instances to an image of the author's choosing.
	f.StringVar(&n.request.Volume, "volume", "",
		"reuse a deleted instance's volume (name or ID) or a backup (NAME@WHEN)")

	f.StringVarP(&n.typedFile, "file", "f", "",
		`settings file, or "`+noFile+`" (default: the nearest `+berthFileName+")")
	f.BoolVar(&n.dryRun, "dry-run", false, "show the placement and price without creating anything")
	f.BoolVarP(&n.detach, "detach", "d", false, "return immediately instead of waiting")
	f.DurationVar(&n.timeout, "timeout", 0, "how long to wait (default: no limit)")
	f.BoolVarP(&a.Yes, "yes", "y", false, "skip the placement and price confirmation")
	f.BoolVar(&n.rebuild, "rebuild", false, "rerun the setup in "+berthFileName+" even if it's cached")
	f.BoolVar(&n.trust, "trust", false, "approve the files, secrets and other access that "+berthFileName+" requests")
}

func nameTwiceError(argument, flag string) error {
	return cli.Usagef("name specified twice: %s and --name %s", argument, flag)
}

// readFile reads berth.yaml, if there is one. It first copies n.request to n.typed, because at this point the request
// holds only the command-line flags, and later steps merge the file's settings into it.
func (n *createFlags) readFile(env local.Env) (err error) {
	n.typed = n.request
	n.file, err = readBerthFile(env, n.typedFile)
	if err != nil {
		return err
	}

	if n.rebuild && !n.hasSetup() {
		return cli.Usagef("--rebuild requires a setup in %s", berthFileName)
	}
	return nil
}

// buildRequest merges the flags with the top-level settings in berth.yaml and those of task t, which may be nil. kind
// overrides the template's kind.
func (n *createFlags) buildRequest(a *cli.App, kind model.RunKind, t *task) error {
	if err := n.readLayers(a, kind, t); err != nil {
		return err
	}
	return n.mergeLayers(a, kind)
}

// readLayers loads the file's settings. For both those and the flags, it resolves the values that come from this
// machine, such as environment variables.
func (n *createFlags) readLayers(a *cli.App, kind model.RunKind, t *task) error {
	if n.file != nil {
		if err := n.useFile(a, kind, t); err != nil {
			return err
		}
	}
	return n.complete(a)
}

// mergeLayers puts the flags on top of the file's settings, and stores the result in n.request.
func (n *createFlags) mergeLayers(a *cli.App, kind model.RunKind) error {
	merged := model.CreateInstanceRequest{Kind: kind}
	model.Overlay(&merged, &n.fromFile.request)

	// Drop the file's settings that the flags make obsolete.
	if n.typed.Template.Name != "" && n.typed.Template.Name != merged.Template.Name {
		merged.Template.Variables = nil // they were meant for a different template
	}
	typedNoGPUs := n.typed.Resources.GPUCount != nil && *n.typed.Resources.GPUCount == 0
	if typedNoGPUs && merged.Serve == nil {
		merged.IdleTimeout = nil // except in a service, an idle timeout requires GPUs
	}
	if n.typed.After != nil {
		merged.After = nil // --after replaces the file's dependencies
	}

	model.Overlay(&merged, &n.request)
	implyFaultPolicy(&merged.Spec, merged.RestartPolicy.Mode)
	n.request = merged

	if err := n.addRepository(a.Env); err != nil {
		return err
	}
	access := slices.Concat(n.fromFile.access, n.access)
	if err := access.applyToRequest(&n.request); err != nil {
		return n.blame(err, accessKey) // adds the location in berth.yaml
	}
	return n.checkRequired()
}

// completeRequest fills in the parts of the request that need the server: the backup's ID and the command.
func (n *createFlags) completeRequest(ctx context.Context, a *cli.App, cl *client.Client,
	command []string) (err error) {
	if strings.Contains(n.request.Volume, ":/") { // the user expects it to work like docker run --volume
		return cli.Usagef("--volume can't mount a directory").Advise("Instead, %s", cli.MountHint)
	}

	if namesBackup(n.request.Volume) {
		n.request.Volume, err = resolveBackup(ctx, a, cl, n.request.Volume)
		if err != nil {
			return err
		}
	}

	if err := n.variables.refuseSecrets(ctx, cl, n.request.Template.Name); err != nil {
		return err
	}

	if len(n.upload.followed) > 0 && n.upload.dir == "" {
		return cli.Usagef("--follow-links requires --upload")
	}
	if err := n.dropUnusedGPUSettings(ctx, cl); err != nil {
		return n.blameTemplate(err)
	}

	commandIsTyped := n.fromFile.command == nil
	if commandIsTyped {
		// The command starts in the uploaded copy of the current directory.
		if err := n.useSubdirectory(a, command); err != nil {
			return err
		}
	} else if len(command) == 1 {
		// A single string from berth.yaml is a script. Rewrite it to stop at the first failure.
		command = []string{strictScript(command[0])}
	}

	if err := setCommand(ctx, cl, &n.request, command); err != nil {
		return n.blameTemplate(err)
	}
	return nil
}

// dropUnusedGPUSettings removes berth.yaml's GPU type and memory from a request that gets no GPU. They are meant for the
// file's tasks that have one, and the server would refuse them.
func (n *createFlags) dropUnusedGPUSettings(ctx context.Context, cl *client.Client) error {
	r := &n.request.Resources
	fromFile := &n.fromFile.request.Resources
	if r.GPUCount != nil || (fromFile.GPUType == nil && fromFile.GPUMemoryMiB == nil) {
		return nil
	}

	t, err := cl.Templates.Get(ctx, n.request.Template.Name)
	if err != nil {
		return err
	}
	if t.Resources.GPUCount == 0 {
		r.GPUType = n.typed.Resources.GPUType
		r.GPUMemoryMiB = n.typed.Resources.GPUMemoryMiB
	}
	return nil
}

// hasSetup reports whether to use the setup in berth.yaml. A setup installs dependencies and saves the result as an
// image. It doesn't apply if --image already names an image that a setup saved.
func (n *createFlags) hasSetup() bool {
	return n.file != nil && n.file.setup != nil && !setupcache.IsImage(n.typed.Image)
}

// planInstance does a dry run of r, and returns the instance that r would create or the error it would fail with. The
// image's registry is contacted only if checkRegistry is set, because the user may not have approved the image in
// berth.yaml yet.
func planInstance(ctx context.Context, cl *client.Client, r model.CreateInstanceRequest,
	checkRegistry bool) (*model.Instance, error) {
	r.DryRun = true
	r.SkipsRegistry = !checkRegistry
	return cl.Instances.Create(ctx, r)
}

// refuseImpossible returns an error if a dry run found that no node could ever run the instance. A real request would
// fail with the same error.
func refuseImpossible(planned *model.Instance) error {
	if p := &planned.Plan.Placement; p.Impossible {
		return model.Errorf(model.CodeConflict, "%s", p.Message)
	}
	return nil
}

// printPlan prints the result of a dry run, and says whether the setup would run.
func (n *createFlags) printPlan(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) error {
	if !n.hasSetup() {
		return printPlacementPlan(ctx, a, cl, inst)
	}

	setup, err := n.findSetup(ctx, a.Env, cl, &inst.Plan.Spec)
	if err != nil {
		return err
	}
	if setup.usable == nil || n.rebuild {
		a.PrintNote("The setup in %s would run first, as job %s", berthFileName, setup.jobName(checksumOf(setup.files)))
	}
	return printPlacementPlan(ctx, a, cl, inst)
}

// printPlacementPlan prints the result of a dry run, and returns an error if the instance can't be placed right now.
func printPlacementPlan(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) error {
	names := cli.NewNameResolver(ctx, cl)
	if inst.JobArray != nil {
		return printArrayPlan(a, names, inst)
	}

	p := &inst.Plan.Placement
	if err := a.PrintResult(p, p.Node, "%s: %s", inst.Name, placementText(names, p)); err != nil {
		return err
	}

	if p.Impossible {
		return model.Errorf(model.CodeConflict, "%s can never be scheduled", inst.Name)
	}
	if !p.Fits {
		return model.Errorf(model.CodeConflict, "%s can't be scheduled right now", inst.Name)
	}
	return nil
}
