package workload

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/model"
)

// settingByReason maps the reason of a run that ran out of a resource to the setup's setting for that resource.
var settingByReason = map[string]string{
	model.ReasonOOM:         "memory",
	model.ReasonChildOOM:    "memory",
	model.ReasonShmFull:     "memory", // /dev/shm gets half of it
	model.ReasonPidsLimit:   "cpus",   // the limit on processes grows with them
	model.ReasonStorageFull: "storage",
	model.ReasonMaxDuration: "max-duration",
}

// explainSetupFailure returns the error for a setup job that ended without an image. cause is waitForJob's result.
func explainSetupFailure(
	ctx context.Context, cl *client.Client, job *model.Instance, whatFailed string, cause error,
) error {
	if job.Reason == model.ReasonSaveFailed {
		return message.Errorf("%s: setup %s", whatFailed, job.Message).
			Advise("To retry only the save: `berth start %s`", job.Name)
	}

	detail := stateText(job)
	if exit, ok := errors.AsType[*cli.ProcessExitError](cause); ok {
		detail = fmt.Sprintf("exit code %d", exit.Code)
	} else if cause != nil {
		detail = cli.ErrorText(cause)
	}
	failure := message.Errorf("%s: setup failed (%s)", whatFailed, detail)

	// Suggest more resources only if the job ran out of one. Otherwise its output says what's wrong.
	reason := job.Reason
	if reason == model.ReasonExited && loggedFullDisk(ctx, cl, job) {
		reason = model.ReasonStorageFull
	}
	if setting, ok := settingByReason[reason]; ok {
		failure = failure.Advise("To raise the limit, set %s under setup in %s", setting, berthFileName)
	}
	return failure.Advise("To see the logs: `berth logs %s`", job.Name)
}

// loggedFullDisk reports whether a job's last lines mention a full disk. pip and uv delete their downloads when they
// fail, so the node may never see the volume full.
func loggedFullDisk(ctx context.Context, cl *client.Client, job *model.Instance) bool {
	const lastLines = 30
	var log strings.Builder
	_ = cl.Logs(ctx, job.ID, client.LogOptions{Tail: new(lastLines)}, &log) // without a log, there's just no advice
	return strings.Contains(log.String(), "No space left on device")
}
