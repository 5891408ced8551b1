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

// createFlags has what berth run and berth up share. Their request has layers: the command line overrides a task of
// berth.yaml, which overrides the other settings of the file, which override the template. "Typed" means given on the
// command line.
type createFlags struct {
	requestFlags // typed; after buildRequest, the request has all layers
	typedFile    string
	dryRun       bool
	detach       bool
	trust        bool
	rebuild      bool
	timeout      time.Duration
	canceler     jobCanceler

	typed    model.CreateInstanceRequest // the request of the flags alone
	file     *berthFile                  // nil: there is none
	fromFile fileSettings

	hasKeptSecrets bool // an earlier --env that berth up keeps looks like a secret
}

func (n *createFlags) addFlags(a *cli.App, c *cobra.Command) {
	n.requestFlags.addFlags(c)
	addAfterFlag(c, &n.request.After)
	f := c.Flags()

	// berth.yaml can't have a volume: a file from somebody else could give its image the data of another instance.
	f.StringVar(&n.request.Volume, "volume", "", "reuse a deleted instance's volume (name or ID) or a backup (NAME@WHEN)")
	f.StringVarP(&n.typedFile, "file", "f", "", `settings file, or "`+noFile+`" (default: the nearest `+berthFileName+")")
	f.BoolVar(&n.dryRun, "dry-run", false, "show the placement and price without creating anything")
	f.BoolVarP(&n.detach, "detach", "d", false, "return immediately instead of waiting")
	f.DurationVar(&n.timeout, "timeout", 0, "how long to wait (default: 5m for instances, no limit for jobs)")
	f.BoolVarP(&a.Yes, "yes", "y", false, "skip the placement and price confirmation")
	f.BoolVar(&n.rebuild, "rebuild", false, "rerun the setup in "+berthFileName+" even if it's cached")
	f.BoolVar(&n.trust, "trust", false, "approve the files, secrets and other access that "+berthFileName+" requests")
}

func nameTwiceError(argument, flag string) error {
	return cli.Usagef("name specified twice: %s and --name %s", argument, flag)
}

// readFile reads berth.yaml if there is one, and keeps the typed request apart.
func (n *createFlags) readFile(env local.Env) (err error) {
	n.typed = n.request
	n.file, err = readBerthFile(env, n.typedFile)
	if err == nil && n.rebuild && !n.hasSetup() {
		return cli.Usagef("--rebuild requires a setup in %s", berthFileName)
	}
	return err
}

// buildRequest merges the settings of the file and of a task, which may be nil, with the flags. kind replaces
// that of the template.
func (n *createFlags) buildRequest(a *cli.App, kind model.RunKind, of *task) error {
	if err := n.readLayers(a, kind, of); err != nil {
		return err
	}
	return n.mergeLayers(a, kind)
}

// readLayers completes the settings of the file and the flags with what they need from this machine.
func (n *createFlags) readLayers(a *cli.App, kind model.RunKind, of *task) error {
	if n.file != nil {
		if err := n.useFile(a, kind, of); err != nil {
			return err
		}
	}
	return n.complete(a)
}

// mergeLayers puts the flags on top of the file's settings, and stores the result in n.request.
func (n *createFlags) mergeLayers(a *cli.App, kind model.RunKind) error {
	merged := model.CreateInstanceRequest{Kind: kind}
	model.Overlay(&merged, &n.fromFile.request)

	if n.typed.Template.Name != "" && n.typed.Template.Name != merged.Template.Name {
		merged.Template.Variables = nil // the variables of the file belong to another template
	}
	if gpus := n.typed.Resources.GPUCount; gpus != nil && *gpus == 0 && merged.Serve == nil { // an idle timeout needs GPUs
		merged.IdleTimeout = nil
	}
	if n.typed.After != nil {
		merged.After = nil
	}
	model.Overlay(&merged, &n.request)
	implyFaultPolicy(&merged.Spec, merged.RestartPolicy.Mode)
	n.request = merged
	if err := n.addRepository(a.Env); err != nil {
		return err
	}
	access := slices.Concat(n.fromFile.access, n.access)
	if err := access.applyToRequest(&n.request); err != nil {
		return n.blame(err, accessKey)
	}
	return n.checkRequired()
}

// completeRequest adds what needs the daemon to the request: the id of a backup, and the command.
func (n *createFlags) completeRequest(ctx context.Context, a *cli.App, cl *client.Client, command []string) (err error) {
	if strings.Contains(n.request.Volume, ":/") { // docker run --volume
		return cli.Usagef("--volume can't mount a directory").Advise("Instead, %s", cli.MountHint)
	}

	if namesBackup(n.request.Volume) {
		if n.request.Volume, err = takeBackup(ctx, a, cl, n.request.Volume); err != nil {
			return err
		}
	}

	if err := n.variables.refuseSecrets(ctx, cl, n.request.Template.Name); err != nil {
		return err
	}

	if n.fromFile.command == nil {
		if err := n.useSubdirectory(a, command); err != nil {
			return err
		}
	} else if len(command) == 1 {
		command = []string{strictScript(command[0])}
	}
	return n.blameTemplate(setCommand(ctx, cl, &n.request, command))
}

// hasSetup reports whether the image of the request may have to be replaced by that of a setup.
func (n *createFlags) hasSetup() bool {
	return n.file != nil && n.file.setup != nil && !setupcache.IsImage(n.typed.Image)
}

// planInstance returns the instance that a request would create, or the refusal that the request would get. Without
// findsImage, no registry is asked: the user may not have agreed to the image of berth.yaml yet.
func planInstance(ctx context.Context, cl *client.Client, r model.CreateInstanceRequest, findsImage bool) (*model.Instance, error) {
	r.DryRun = true
	r.SkipsRegistry = !findsImage
	return cl.Instances.Create(ctx, r)
}

// refuseImpossible returns the error that the creation of a planned instance would get because no node could ever run it.
func refuseImpossible(planned *model.Instance) error {
	if p := &planned.Plan.Placement; p.Impossible {
		return model.Errorf(model.CodeConflict, "%s", p.Message)
	}
	return nil
}

// printPlan prints the answer to a dry run, and says whether the setup would run.
func (n *createFlags) printPlan(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) error {
	if !n.hasSetup() {
		return printPlacementPlan(ctx, a, cl, inst)
	}
	if s, err := n.findSetup(ctx, a.Env, cl, &inst.Plan.Spec); err != nil {
		return err
	} else if len(s.usable) == 0 || n.rebuild {
		a.PrintNote("The setup in %s would run first, as job %s", berthFileName, s.jobName())
	}
	return printPlacementPlan(ctx, a, cl, inst)
}

// printPlacementPlan prints the answer to a dry run, and fails if the instance can't be placed now.
func printPlacementPlan(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) error {
	p := &inst.Plan.Placement
	if inst.JobArray != nil {
		return printArrayPlan(a, cli.NewNameResolver(ctx, cl), inst)
	}
	if err := a.PrintResult(p, p.Node, "%s: %s", inst.Name, placementText(cli.NewNameResolver(ctx, cl), p)); err != nil {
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
