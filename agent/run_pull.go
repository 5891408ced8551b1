package agent

import (
	"context"
	"errors"
	"time"

	"berth/agent/images"
	"berth/model"
	"berth/runtime"
)

// pullTimeout limits one pull. The next pull continues with the layers that are
// complete.
const pullTimeout = 24 * time.Hour

// checkTimeout limits the check and local repair of an image.
const checkTimeout = time.Hour

// ensureImage looks for the image on this host and starts a pull if it is missing.
// actionCtx limits the search, and ctx limits the pull.
func (w *worker) ensureImage(ctx, actionCtx context.Context, in input) {
	spec := in.assignment.Spec
	w.reportPhase(in, model.PhasePulling, reasonPulling, "checking for image "+spec.Image)
	reference, err := w.agent.images.Find(actionCtx, images.OwnerOf(in.assignment), spec.Image, spec.ImageDigest)
	switch {
	case errors.Is(err, images.ErrMissing):
		w.pullImage(ctx, in)
	case err != nil:
		w.retryRuntime(in, err)
	case !w.agent.images.IsChecked(spec.ImageDigest):
		w.checkImage(ctx, reference, spec.ImageDigest)
	default:
		w.setImage(reference)
	}
}

// checkImage starts a task that checks a local image, and pulls it again if it can't be repaired otherwise.
func (w *worker) checkImage(ctx context.Context, reference, digest string) {
	w.startTask(ctx, &w.prepareTask, checkTimeout, func(taskCtx context.Context) func(input) {
		switch err := w.agent.images.Check(taskCtx, reference, digest); {
		case errors.Is(err, images.ErrMissing):
			return func(in input) { w.pullImage(ctx, in) }
		case err != nil:
			return func(in input) { w.handlePullError(in, err) }
		}
		return func(input) { w.setImage(reference) }
	})
}

func (w *worker) retryRuntime(in input, err error) {
	w.reportDelay(in, reasonRuntimeDown, "node's container runtime isn't responding: "+w.redact(err).Error())
	w.retryLater("fetch image", err)
}

// pullImage starts a task that pulls the image from its registry.
func (w *worker) pullImage(ctx context.Context, in input) {
	assignment := in.assignment
	w.progress.reason = "" // otherwise reportDelay skips the report: ensureImage has used the same reason
	w.reportDelay(in, reasonPulling, "pulling image "+assignment.Spec.Image)
	w.startTask(ctx, &w.prepareTask, pullTimeout, func(ctx context.Context) func(input) {
		start := time.Now()
		reference, doneBytes, err := w.agent.images.PullForRun(ctx, assignment)
		if err != nil {
			return func(in input) {
				if doneBytes > w.pulledBytes {
					w.pulledBytes = doneBytes
					w.resetFailures()
				}
				w.handlePullError(in, err)
			}
		}

		w.agent.countPull(time.Since(start))
		return func(input) { w.setImage(reference) }
	})
}

// setImage stores the local reference of the run's image.
func (w *worker) setImage(reference string) {
	w.resetFailures()
	w.progress.image = reference
}

func (w *worker) handlePullError(in input, err error) {
	if errors.Is(err, runtime.ErrUnavailable) {
		w.retryRuntime(in, err)
		return
	}
	f := w.agent.images.Explain(in.assignment.Spec.Image, in.assignment.Spec.ImageDigest, err)
	w.failOrRetry(in, "pull", &failure{reason: f.Reason, message: f.Message, err: f.Err, permanent: f.IsPermanent})
}

// handleMissingImage is called when the image was removed after ensureImage. The
// worker looks for the image again.
func (w *worker) handleMissingImage(in input, err error) {
	w.progress.image = ""
	w.agent.images.Forget()
	w.agent.images.Suspect(in.assignment.Spec.ImageDigest)
	if w.createFailures++; w.createFailures == maxCreateAttempts {
		w.handlePullError(in, err)
		return
	}
	w.retryLater("create", err)
}
