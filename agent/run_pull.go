package agent

import (
	"context"
	"errors"
	"time"

	"berth/agent/images"
	"berth/model"
	"berth/runtime"
)

// This file gets a run's image ready: it finds the image on the node, checks it for corruption, and pulls it if
// necessary. The methods belong to the runner, the goroutine that manages the run.
//
// Checks and pulls are slow, so they run as background tasks. The function passed to startTask does the slow work, and
// returns a second function. The runner calls that one on its own goroutine, with the run's current state, to apply the
// result.

// pullTimeout limits a single attempt to pull an image. The next attempt reuses the layers that were completed.
const pullTimeout = 24 * time.Hour

// checkTimeout limits how long it may take to check an image and repair it locally.
const checkTimeout = time.Hour

// ensureImage looks for the run's image on this node, and starts pulling it if it's missing.
//
// The lookup uses actionCtx, which is canceled as soon as ensureImage returns. A check or pull continues in the
// background, so it uses ctx, which is only canceled when the runner exits.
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

// checkImage starts a task that checks a local image for corruption. If the image can't be repaired locally, it's
// pulled again.
func (r *runner) checkImage(ctx context.Context, reference, digest string) {
	r.startTask(ctx, &r.prepareTask, checkTimeout, func(taskCtx context.Context) func(input) {
		err := r.agent.images.Check(taskCtx, reference, digest)
		switch {
		case errors.Is(err, images.ErrMissing):
			// The pull is a new task. It starts after taskCtx has been canceled, so it needs the runner's ctx.
			return func(current input) { r.pullImage(ctx, current) }
		case err != nil:
			return func(current input) { r.handlePullError(current, err) }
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

	// reportDelay skips a report that has the same reason as the previous one, and ensureImage has just used
	// reasonPulling. Clear the previous reason, so that the new message gets through.
	r.progress.reason = ""
	r.reportDelay(in, reasonPulling, "pulling image "+assignment.Spec.Image)

	r.startTask(ctx, &r.prepareTask, pullTimeout, func(taskCtx context.Context) func(input) {
		start := time.Now()
		reference, doneBytes, err := r.agent.images.PullForRun(taskCtx, assignment)
		if err != nil {
			return func(current input) {
				// If this attempt downloaded more than any earlier one, reset the backoff and the retry timeout.
				if doneBytes > r.pulledBytes {
					r.pulledBytes = doneBytes
					r.resetFailures()
				}
				r.handlePullError(current, err)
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

// handlePullError schedules a retry or fails the run, after its image couldn't be checked or pulled.
func (r *runner) handlePullError(in input, err error) {
	if errors.Is(err, runtime.ErrUnavailable) {
		r.retryRuntime(in, err)
		return
	}
	f := r.agent.images.Explain(in.assignment.Spec.Image, in.assignment.Spec.ImageDigest, err)
	r.failOrRetry(in, "pull", &failure{reason: f.Reason, message: f.Message, err: f.Err, permanent: f.Permanent})
}

// handleMissingImage handles a container that couldn't be created because its image has disappeared since ensureImage
// found it. The runner looks for the image again on its next attempt.
func (r *runner) handleMissingImage(in input, err error) {
	r.progress.image = ""                                  // makes the runner call ensureImage again
	r.agent.images.Forget()                                // drops the cached list of images, which is out of date
	r.agent.images.Suspect(in.assignment.Spec.ImageDigest) // forces a corruption check before the image's next use

	r.createFailures++
	if r.createFailures == maxCreateAttempts {
		r.handlePullError(in, err)
		return
	}
	r.retryLater("create", err)
}
