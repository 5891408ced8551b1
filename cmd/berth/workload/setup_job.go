package workload

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/model"
	"berth/model/setupcache"
)

// setupDescription tells setup jobs from other jobs with the same name.
const setupDescription = berthFileName + " setup"

// jobName is the same for commands that probably need the same image, so the name works as a lock. If that guess is
// wrong, a command only waits longer.
func (s *setup) jobName() string {
	files := setupcache.Inputs{Read: setupcache.ProjectFiles()}.Digest(s.files)
	return fmt.Sprintf("setup-%.4x", sha256.Sum256(fmt.Appendf(nil, "%q %q %q", s.request.Image, s.request.Command, files)))
}

// runSetup starts or joins a setup job, shows its logs and saves its image. The caller must then look again, because
// the job may have had other files, or another command may have dealt with it. A failed job stays, with its log.
func (n *createFlags) runSetup(ctx context.Context, a *cli.App, cl *client.Client, s *setup, base *model.RunSpec) error {
	if s.refusal != nil {
		return message.Errorf("%s: setup: %w", n.file.setup.place, s.refusal)
	}
	job, isOwn, err := n.startSetup(ctx, a, cl, s, base)
	if err != nil {
		return fmt.Errorf("start setup: %w", err)
	} else if job == nil {
		return nil
	}
	err = waitForJob(ctx, a.WithOutputAsNotes(), cl, job, jobWaitFlags{logs: true})
	switch {
	case ctx.Err() != nil:
		return message.Errorf("interrupted before %s was created", n.request.Name).
			Advise("Setup continues in the background. Run the same command again to resume")
	case err != nil && (!isOwn || isDeleted(ctx, cl, job)):
		return nil
	case err != nil:
		return explainSetupFailure(ctx, cl, job, n.request.Name, err)
	}
	if _, err := cl.SaveImage(ctx, job.ID, model.SaveImageRequest{}); err != nil && !isDeleted(ctx, cl, job) {
		return message.Errorf("save setup image: %w", err).Advise("Run the same command to retry. To start over, add --rebuild")
	}
	return deleteSetupJob(ctx, cl, job)
}

func isDeleted(ctx context.Context, cl *client.Client, job *model.Instance) bool {
	now, err := cl.Instances.Get(ctx, job.ID)
	return model.CodeOf(err) == model.CodeNotFound || err == nil && now.Desired == model.DesiredDeleted
}

func deleteSetupJob(ctx context.Context, cl *client.Client, job *model.Instance) error {
	if _, err := cl.DeleteInstance(ctx, job.ID); model.CodeOf(err) != model.CodeNotFound {
		return err
	}
	return nil
}

// settingByReason maps the reason of a run that ran out of a resource to the setup's setting for that resource.
var settingByReason = map[string]string{
	model.ReasonOOM:         "memory",
	model.ReasonChildOOM:    "memory",
	model.ReasonShmFull:     "memory", // /dev/shm gets half of it
	model.ReasonPidsLimit:   "cpus",   // the limit on processes grows with them
	model.ReasonStorageFull: "storage",
	model.ReasonMaxDuration: "max-duration",
}

// explainSetupFailure returns the error for the instance that can't be created because its setup job failed with cause.
func explainSetupFailure(
	ctx context.Context, cl *client.Client, job *model.Instance, instance string, cause error,
) error {
	if exit, ok := errors.AsType[*cli.ProcessExitError](cause); ok {
		cause = fmt.Errorf("exit code %d", exit.Code)
	}
	failure := message.Errorf("can't create %s: setup failed (%s)", instance, cli.ErrorText(cause))

	// Suggest more resources only if the job ran out of one. Otherwise its output says what's wrong.
	if ended, err := cl.Instances.Get(ctx, job.ID); err == nil {
		if setting, ok := settingByReason[ended.Reason]; ok {
			failure = failure.Advise("To raise the limit, set %s under setup in %s", setting, berthFileName)
		}
	}
	return failure.Advise("To see the logs: `berth logs %s`", job.Name)
}

// startSetup returns the setup's job, and whether this command created it. The job is nil if another command got ahead.
func (n *createFlags) startSetup(ctx context.Context, a *cli.App, cl *client.Client, s *setup, base *model.RunSpec) (job *model.Instance, isOwn bool, err error) {
	r, upload := *s.request, n.upload // the record of the upload belongs to the instance
	r.Name = s.jobName()
	if job, err = n.joinSetup(ctx, a, cl, r.Name); job != nil || err != nil {
		return job, false, err
	}
	if err := upload.send(ctx, a, cl, &r); err != nil {
		return nil, false, err
	}
	r.Provenance = nil // other commits reuse the image, so the setup must not see this one
	// A whole setup can run during the upload.
	if job, err = n.joinSetup(ctx, a, cl, r.Name); job != nil || err != nil {
		return job, false, err
	}
	if now, err := n.findSetup(ctx, a.Env, cl, base); err != nil || !slices.Equal(now.usable, s.usable) {
		return nil, false, err
	}
	if job, err = n.canceler.create(ctx, cl, &r); model.CodeOf(err) == model.CodeExists {
		return nil, false, nil
	} else if err == nil {
		a.PrintNote("Running the setup in %s with image %s", berthFileName, base.Image)
	}
	return job, true, err
}

// joinSetup returns the job of a concurrent or interrupted command, or nil. It deletes a job that's of no use.
func (n *createFlags) joinSetup(ctx context.Context, a *cli.App, cl *client.Client, name string) (*model.Instance, error) {
	job, err := findOwn(ctx, cl, name)
	switch {
	case job == nil || err != nil:
		return nil, err
	case job.Description != setupDescription:
		return nil, model.Errorf(model.CodeExists, "the name %s is taken", name).Advise("To free it: `berth set %s --name NAME`", name)
	case job.Desired == model.DesiredDeleted:
		_, err := cl.Wait(ctx, job.ID, "deleted", time.Minute, nil)
		return nil, err
	case job.IsEndedJob() && (job.JobStatus() != model.JobSucceeded || n.rebuild):
		return nil, deleteSetupJob(ctx, cl, job)
	}
	a.PrintNote("Waiting for the setup that's already in progress. To cancel it: berth stop %s", name)
	return job, nil
}

// setupStorage returns the instance's storage (nil: the default), or less if no node has that much for a run without GPUs.
func setupStorage(ctx context.Context, cl *client.Client, mib *int64) *int64 {
	if mib == nil {
		return nil
	}
	nodes, err := cl.Nodes.List(ctx, client.ListOptions{})
	if err != nil { // the server still checks the request
		return mib
	}
	most := int64(model.DefaultStorageMiB)
	for _, node := range nodes.Items {
		most = max(most, node.FreeWithoutGPUs.StorageMiB)
	}
	return new(min(*mib, most))
}
