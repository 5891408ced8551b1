package agent

import (
	"context"
	"errors"
	"time"

	"berth/agent/images"
	"berth/model"
	"berth/runtime"
)

// pullTimeout limits a single attempt to pull an image. The next attempt reuses the layers that were completed.
const pullTimeout = 24 * time.Hour

// checkTimeout limits how long it may take to check an image and repair it locally.
const checkTimeout = time.Hour

// ensureImage looks for the run's image on this node, and starts pulling it if it's missing. The lookup uses actionCtx,
// and the pull uses ctx.
func (r *runner) ensureImage(ctx, actionCtx context.Context, in input) {
	spec := in.assignment.Spec
	r.reportPhase(in, model.PhasePulling, reasonPulling, "checking for image "+spec.Image)

	reference, err := r.agent.images.Find(actionCtx, images.OwnerOf(in.assignment), spec.Image, spec.ImageDigest)
	switch {
	case errors.Is(err, images.ErrMissing):
		r.pullImage(ctx, in)
	case err != nil:
		r.retryRuntime(in, err)
	case !r.agent.images.IsChecked(spec.ImageDigest):
		r.checkImage(ctx, reference, spec.ImageDigest)
	default:
		r.setImage(reference)
	}
}

// checkImage starts a task that checks a local image, and pulls it again if it can't be repaired otherwise.
func (r *runner) checkImage(ctx context.Context, reference, digest string) {
	r.startTask(ctx, &r.prepareTask, checkTimeout, func(taskCtx context.Context) func(input) {
		err := r.agent.images.Check(taskCtx, reference, digest)
		switch {
		case errors.Is(err, images.ErrMissing):
			return func(in input) { r.pullImage(ctx, in) }
		case err != nil:
			return func(in input) { r.handlePullError(in, err) }
		}
		return func(input) { r.setImage(reference) }
	})
}

// retryRuntime reports that the container runtime is down, and schedules a retry.
func (r *runner) retryRuntime(in input, err error) {
	r.reportDelay(in, reasonRuntimeDown, "node's container runtime isn't responding: "+r.redact(err).Error())
	r.retryLater("fetch image", err)
}

// pullImage starts a task that pulls the image from its registry.
func (r *runner) pullImage(ctx context.Context, in input) {
	assignment := in.assignment
	r.progress.reason = "" // ensureImage used the same reason, so reportDelay would skip this report
	r.reportDelay(in, reasonPulling, "pulling image "+assignment.Spec.Image)

	r.startTask(ctx, &r.prepareTask, pullTimeout, func(ctx context.Context) func(input) {
		start := time.Now()
		reference, doneBytes, err := r.agent.images.PullForRun(ctx, assignment)
		if err != nil {
			return func(in input) {
				// An attempt that got further than any before it restarts the backoff and the retry timeout.
				if doneBytes > r.pulledBytes {
					r.pulledBytes = doneBytes
					r.resetFailures()
				}
				r.handlePullError(in, err)
			}
		}

		r.agent.countPull(time.Since(start))
		return func(input) { r.setImage(reference) }
	})
}

// setImage records the local reference to the run's image.
func (r *runner) setImage(reference string) {
	r.resetFailures()
	r.progress.image = reference
}

func (r *runner) handlePullError(in input, err error) {
	if errors.Is(err, runtime.ErrUnavailable) {
		r.retryRuntime(in, err)
		return
	}
	f := r.agent.images.Explain(in.assignment.Spec.Image, in.assignment.Spec.ImageDigest, err)
	r.failOrRetry(in, "pull", &failure{reason: f.Reason, message: f.Message, err: f.Err, permanent: f.Permanent})
}

// handleMissingImage handles an image that was removed after ensureImage found it, by making the runner look again.
func (r *runner) handleMissingImage(in input, err error) {
	r.progress.image = ""
	r.agent.images.Forget()
	r.agent.images.Suspect(in.assignment.Spec.ImageDigest)

	r.createFailures++
	if r.createFailures == maxCreateAttempts {
		r.handlePullError(in, err)
		return
	}
	r.retryLater("create", err)
}
