package workload

import (
	"context"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

// submit creates the job that r.request describes, and follows it. With --dry-run, it only prints the plan.
func (r *runFlags) submit(ctx context.Context, a *cli.App, cl *client.Client) error {
	if r.dryRun {
		planned, err := r.tryRequest(ctx, cl, r.request, true /* checkRegistry */)
		if err != nil {
			return err
		}
		return r.printPlan(ctx, a, cl, planned)
	}

	if r.file != nil || r.upload.dir != "" {
		if err := r.confirmJob(ctx, a, cl); err != nil {
			return err
		}
	}

	// The setup needs the image that the job would use. Looking it up must come after the user's approval.
	var base model.RunSpec
	if r.file != nil {
		planned, err := r.tryRequest(ctx, cl, r.request, true /* checkRegistry */)
		if err != nil {
			return err
		}
		base = planned.Plan.Spec
	}
	if err := r.uploadWithSetup(ctx, a, cl, &base); err != nil {
		return err
	}

	job, err := r.canceler.create(ctx, cl, &r.request)
	if err != nil {
		return err
	}
	return r.follow(ctx, a, cl, job)
}

// confirmJob asks the user to approve what berth.yaml requests, such as access to files or an expensive job. It does a
// dry run first, so that a prompt, setup or upload isn't wasted on a request that the server will refuse.
func (r *runFlags) confirmJob(ctx context.Context, a *cli.App, cl *client.Client) error {
	planned, err := r.tryRequest(ctx, cl, r.request, false /* checkRegistry */)
	if err != nil {
		return err
	}
	if err := refuseImpossible(planned); err != nil {
		return r.explainRefusal(ctx, cl, r.request, err)
	}

	costs := r.jobCostPermissions(a, planned)
	_, err = r.obtainApproval(ctx, a, cl, planned.Plan.Spec.Image, "Start the job?", costs...)
	return err
}

// follow waits for a new job, or with --detach prints its status and its price.
func (r *runFlags) follow(ctx context.Context, a *cli.App, cl *client.Client, job *model.Instance) error {
	a.SetSubject(job) // suggested commands will use the job's ID if its name is ambiguous
	if !r.detach {
		if price := arrayPriceText(job); price != "" {
			a.PrintNote("%s", price)
		}
		if err := r.awaitSetup(ctx, a, cl, job); err != nil {
			return err
		}
		return waitForJob(ctx, a, cl, job, jobWaitFlags{
			logs:    a.IsForPeople() && job.JobArray == nil,
			timeout: r.timeout,
		})
	}

	// Wait for the scheduler's first decision, because a run has no price until it's placed on a node.
	if a.IsForPeople() && job.JobArray == nil {
		job = awaitScheduler(ctx, cl, job)
	}

	err := a.PrintResult(job, job.Ref(), "%s", briefStateText(job))
	printAdvice(a, cli.NewNameResolver(ctx, cl), job)
	if a.IsForPeople() {
		if price := arrayPriceText(job); price != "" {
			a.PrintLine("  %s", price)
		} else {
			printPrice(a, job.Price)
		}
	}
	printQueueLines(ctx, a, cl, job)
	printGangLines(a, job)
	return err
}
