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

// requestFlags are the flags that describe an instance or a job. They are also the settings of berth.yaml.
type requestFlags struct {
	request   model.CreateInstanceRequest
	variables variableFlags
	env       envFlags
	access    accessFlag
	lifetime  *time.Duration
	upload    uploadFlags
	array     arrayFlags
}

// addFlags adds the flags that instances and jobs share.
func (r *requestFlags) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&r.request.Name, "name", "", "name of the instance or the job")
	f.StringVarP(&r.request.Template.Name, "template", "t", "", "template (see berth template ls)")
	r.variables.addFlags(c)
	addOptionFlags(c, &r.request)
	addRestartFlag(c, &r.request.Spec, &r.request.PolicyRequest)
	r.env.addFlags(c)
	r.access.addFlag(c)
	f.StringVar(&r.request.Project, "project", "", "title or id of the project (see berth project ls)")
	f.StringVar(&r.request.Description, "description", "", "description")
	f.Var(quantity.DurationFlag(&r.lifetime), "lifetime", "delete the instance after this time, such as 8h or 7d (see berth keep)")
	r.upload.addFlags(c)
}

// addJobFlags adds the flags that only jobs have.
func (r *requestFlags) addJobFlags(c *cobra.Command) {
	c.Flags().Func("gang", "train on several nodes: the `number` of jobs, NAME-0, NAME-1, …, that start and end together", func(text string) (err error) {
		if r.request.Ranks, err = strconv.Atoi(text); err != nil || r.request.Ranks < model.MinGangSize || r.request.Ranks > model.MaxGangSize {
			return fmt.Errorf("%q is invalid: a gang has %d to %d jobs", text, model.MinGangSize, model.MaxGangSize)
		}
		return nil
	})
	c.Flags().BoolVar(&r.request.HasLauncher, "launcher", false, "with --gang: run the command only in NAME-0, which reaches the other jobs by ssh")
	r.array.addFlags(c)
}

// complete adds to the request what depends on this machine: variables, and the time of the deletion.
func (r *requestFlags) complete(a *cli.App) (err error) {
	if r.lifetime != nil {
		if *r.lifetime == 0 {
			return cli.Usagef("--lifetime 0s would delete the instance at once: omit the flag for an unlimited lifetime")
		}
		r.request.ToBeDeletedAt = time.Now().Add(*r.lifetime).UTC().Truncate(time.Second)
	}
	implyOneGPU(&r.request.Resources)
	if r.request.Env, err = r.env.read(a); err != nil {
		return err
	}
	return r.variables.mergeInto(a, &r.request)
}

// implyOneGPU makes a request for a share of a GPU ask for one GPU, unless the request has a number of GPUs.
func implyOneGPU(r *model.ResourceRequest) {
	if r.GPUCount == nil && r.GPUFraction != nil {
		r.GPUCount = new(1)
	}
}
