package native

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/runtime/archive"
	"berth/state"
)

// Inputs provides the inputs of a run to the node that runs it. The inputs are the results of the jobs that the run
// depends on (see state/job_inputs.go). Each job gets a directory with the same layout as a download of its results,
// and the files come from the same nodes and backups.
type Inputs struct{ Service *api.Service }

// maxSkippedBytes limits the size of the file that lists the entries left out of the inputs.
const maxSkippedBytes = 64 << 10

// Write writes a run's inputs to w as a tar archive. Unlike a download of results, it fails at the first problem.
func (in Inputs) Write(ctx context.Context, view state.View, run *model.Run, w io.Writer) error {
	inputs, owner, err := view.InputsOf(run)
	if err != nil {
		return err
	}

	// Act as a cluster admin, because the run's owner may be an admin who isn't a member of the workspace. This grants
	// no extra access, since addResults checks that the owner can read each volume.
	caller := access.Principal{User: owner, Role: model.RoleClusterAdmin}
	v := &api.View{View: view, Service: in.Service, Caller: caller}

	var skipped strings.Builder
	bundle := archive.NewBundle(w, "")
	bundle.Skip = func(name, reason string) {
		if skipped.Len() < maxSkippedBytes {
			fmt.Fprintf(&skipped, "%.500q: %s\n", name, reason)
		}
	}

	for _, input := range inputs {
		if err := addInput(ctx, v, bundle, input); err != nil {
			return explainMissingInput(v, run, input.Job, err)
		}
	}

	// Check again, because a job may have been restarted, made private or deleted during the copy.
	latest, err := in.Service.Cluster.Consistent(ctx)
	if err != nil {
		return err
	}
	if _, _, err := latest.InputsOf(run); err != nil {
		return err
	}

	// This check has to follow the copy. If a node hasn't finished collecting a job's results, it does so when it's
	// asked for them, and reports how that went before it sends them.
	for _, input := range inputs {
		if err := checkResultsAreWhole(latest, run, input.Job); err != nil {
			return err
		}
	}

	if skipped.Len() > 0 {
		if err := bundle.AddFile(archive.SkippedListName, []byte(skipped.String())); err != nil {
			return err
		}
	}
	return bundle.Close()
}

// checkResultsAreWhole returns a permanent error if a node failed to collect some of the results of job, which is one of
// a run's inputs.
func checkResultsAreWhole(view state.View, run *model.Run, job *model.Instance) error {
	for _, volume := range view.VolumesOf(job.Workspace, job.ID) {
		// The next attempt has replaced the results on a volume that was left behind.
		part := state.InstanceOrTask(view, volume.Instance)
		replaced := part == nil || (part.Volume != "" && part.Volume != volume.ID)
		if volume.Outputs.Shortfall == "" || volume.Purging || replaced {
			continue
		}

		dependent := view.Instance(cmp.Or(run.JobID(), run.Instance))
		return model.Errorf(model.CodeInvalid, "the results of %s are incomplete: %s",
			volume.Name, volume.Outputs.Shortfall).
			Advise("Fix that and run `berth start %s`, then `berth start %s`", volume.Name, dependent.Name)
	}
	return nil
}

// addInput adds one job's results to the bundle. If the job has parts (an array's tasks or a gang's containers), it
// adds the results of every part, and a table of their parameters and metrics.
func addInput(ctx context.Context, v *api.View, bundle *archive.Bundle, input state.Input) error {
	if err := bundle.AddDir(input.Folder); err != nil {
		return err
	}

	if !input.Job.HasParts() {
		runID, copies := findResultsOfJob(v, input.Job)
		if runID != "" {
			copies = append(copies, newResultCopy(v, input.Job.Name, "" /* folder */, runID))
		}
		return addResults(ctx, v, bundle, input.Folder, copies)
	}

	isReader := input.Job.Owner != v.Caller.User // the caller only acts as an admin
	table, copies, reports, err := findResultsOfParts(ctx, v, input.Job, isReader)
	if err != nil {
		return err
	}
	if err := addResults(ctx, v, bundle, input.Folder, copies); err != nil {
		return err
	}

	// The table would be incomplete without every task's metrics.
	for _, report := range reports {
		if report.IsMissing {
			return model.Errorf(model.CodeUnavailable, "%s", report.Problem)
		}
	}
	return bundle.AddFile(path.Join(input.Folder, model.TaskTableName), table)
}

// addResults adds copies to the bundle, under dir. Each copy is the results on one of a job's volumes. Copies that have
// no files are skipped.
func addResults(ctx context.Context, v *api.View, bundle *archive.Bundle, dir string, copies []resultCopy) error {
	for _, c := range copies {
		if errors.Is(c.err, errNoFiles) || errors.Is(c.err, errNoVolume) {
			continue
		}

		name := path.Join(dir, c.folder)
		if c.expendable {
			// The volume is unavailable, but the job finished without it, so its dependents can run without it too.
			bundle.Skip(name, "the volume from an earlier attempt is unavailable")
			continue
		}
		if c.err != nil {
			return c.err
		}

		volume := v.Volume(c.files.volume)
		if !state.IsOpenTo(v, v.Caller.User, volume) {
			return model.Errorf(model.CodeDenied, "the volume for %s now belongs to another job or user", c.title)
		}

		withCollected := state.AreCollectedOpenTo(v, v.Caller.User, volume)
		write := func(ctx context.Context, w io.Writer) error {
			withheld, err := copyResults(ctx, w, c.files.open(withCollected), withCollected)
			if err == nil && withheld {
				return privateResultsError(v, volume)
			}
			return err
		}
		if volume.Owner != v.Caller.User {
			secrets, err := v.SecretsInResults(volume)
			if err != nil {
				return err
			}
			write = withoutSecrets(secrets, write)
		}
		if err := bundle.AddArchive(name, func(w io.Writer) error { return write(ctx, w) }); err != nil {
			return err
		}

		// Files that the job wrote elsewhere aren't results, but the user may have expected them to be.
		outputs := v.OutputsOf(volume)
		if outputs.IsIncomplete && !outputs.HasAllChosen {
			leftOut := unnamedFiles
			if withCollected {
				leftOut = outputs.LeftOut
			}
			bundle.Skip(name, leftOut+" (not among the job's results)")
		}
	}
	return nil
}

// explainMissingInput rewrites err to say which job's results a run is missing, and what its owner can do about it.
func explainMissingInput(v *api.View, run *model.Run, job *model.Instance, err error) error {
	cause := model.ErrorOf(err)
	name := v.Instance(cmp.Or(run.JobID(), run.Instance)).Name
	failure := model.Errorf(cause.Code, "can't read results from %s: %s", job.Name, cause.Message)
	if cause.Code == model.CodeDenied && cause.Advice != "" {
		return failure.Advise("%s", cause.Advice)
	}
	return failure.
		Advise("Once `berth job results %s` succeeds, run `berth start %s` (or remove the dependencies with `berth set %s --after none`)",
			job.Name, name, name)
}
