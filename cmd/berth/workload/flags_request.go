package workload

import (
	"time"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
	"berth/model"
)

// requestFlags are the flags that describe an instance or a job. They are also the settings of berth.yaml. A request is
// built from layers: the flags override a file, which overrides the template.
type requestFlags struct {
	request   model.CreateInstanceRequest
	variables variableFlags
	env       envFlags
	lifetime  *time.Duration
	upload    uploadFlags
}

func (r *requestFlags) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&r.request.Name, "name", "", "name, instead of NAME")
	f.StringVarP(&r.request.Template.Name, "template", "t", "", "template (see berth template ls)")
	r.variables.addFlags(c)
	r.addOptions(c)
}

// addOptions adds all flags but those for the name, the template and its variables.
func (r *requestFlags) addOptions(c *cobra.Command, except ...string) {
	f := c.Flags()
	addOptionFlags(c, &r.request, except...)
	r.env.addFlags(c)
	f.Var(quantity.ListFlag(&r.request.Ports, parsePublished), "ports-without-login",
		"ports that everybody in the network can open at the instance's host, without berth's login: "+
			"as for --ports, or the name of a port of the template")
	f.StringVar(&r.request.Project, "project", "", "title or id of the project (see berth project ls)")
	f.StringVar(&r.request.Description, "description", "", "description")
	f.Var(quantity.DurationFlag(&r.lifetime), "lifetime", "delete the instance after this time, such as 8h or 7d (see berth instance extend)")
	r.upload.addFlags(c)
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
	if r.GPUCount == nil && r.GPUShare != nil {
		r.GPUCount = new(1)
	}
}
