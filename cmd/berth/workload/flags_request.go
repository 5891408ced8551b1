package workload

import (
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
	"berth/model"
)

// requestFlags are the flags that describe an instance or a job. The keys in berth.yaml mirror these flags, so this
// type also holds the file's settings.
type requestFlags struct {
	setup     setupFlags
	request   model.CreateInstanceRequest // most flags write directly to this
	variables variableFlags
	env       envFlags
	access    accessFlag
	lifetime  *time.Duration // how long until the instance is deleted; nil if not set
	upload    uploadFlags
	array     arrayFlags
}

// addFlags adds the flags that instances and jobs share.
func (r *requestFlags) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&r.request.Name, "name", "", "instance or job name")
	f.StringVarP(&r.request.Template.Name, "template", "t", "", "template to use (see berth template ls)")
	r.variables.addFlags(c)
	addOptionFlags(c, &r.request)
	addRestartFlag(c, &r.request.Spec, &r.request.PolicyRequest)
	r.env.addFlags(c)
	r.access.addFlag(c)
	f.StringVar(&r.request.Project, "project", "", "project title or ID (see berth project ls)")
	f.StringVar(&r.request.Description, "description", "", "free-form description")
	cli.AllowEmpty(f, "description")
	f.Var(quantity.DurationFlag(&r.lifetime), "lifetime", "delete the instance after this long, e.g. 8h or 7d")
	r.upload.addFlags(c)
}

// addJobFlags adds the flags that only apply to jobs.
func (r *requestFlags) addJobFlags(c *cobra.Command) {
	f := c.Flags()
	f.Func("gang", "`number` of ranks in a multi-node job; they start and stop together", func(text string) error {
		ranks, err := strconv.Atoi(text)
		if err != nil || ranks < model.MinGangSize || ranks > model.MaxGangSize {
			return fmt.Errorf("must be between %d and %d (got %q)", model.MinGangSize, model.MaxGangSize, text)
		}
		r.request.Ranks = ranks
		return nil
	})
	f.BoolVar(&r.request.HasLauncher, "launcher", false,
		"with --gang, run the command only on rank 0, which can SSH to the others")
	r.array.addFlags(c)
}

// complete fills in the parts of the request that depend on this machine: the variables and the deletion time.
func (r *requestFlags) complete(a *cli.App) (err error) {
	if r.lifetime != nil {
		if *r.lifetime == 0 {
			return cli.Usagef("--lifetime 0s would delete the instance immediately").
				Advise("For an unlimited lifetime, omit the flag")
		}
		r.request.ToBeDeletedAt = time.Now().Add(*r.lifetime).UTC().Truncate(time.Second)
	}

	implyOneGPU(&r.request.Resources)

	r.request.Env, err = r.env.read(a)
	if err != nil {
		return err
	}
	return r.variables.mergeInto(a, &r.request)
}

// implyOneGPU sets the GPU count to 1 if r asks for a fraction of a GPU but has no count.
func implyOneGPU(r *model.ResourceRequest) {
	if r.GPUCount == nil && r.GPUFraction != nil {
		r.GPUCount = new(1)
	}
}
