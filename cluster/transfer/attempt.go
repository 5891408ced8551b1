package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"berth/cluster/link"
	"berth/internal/chunks"
	"berth/model"
	"berth/state"
)

const (
	// stallTimeout is how long a stream may stall, and how long attempts may keep failing without making progress.
	stallTimeout = 2 * time.Minute

	// Before and after the stream, a node may read, sync or check the whole volume without sending anything. It's
	// allowed silenceTime for that, plus silenceTimePerMiB for each MiB of data.
	silenceTime       = 5 * time.Minute
	silenceTimePerMiB = 50 * time.Millisecond
)

// errObsolete aborts an attempt whose task the dispatcher is about to cancel.
var errObsolete = model.Errorf(model.CodeUnavailable, "source data or bucket was removed")

// attempt is one try at a task, such as moving a volume or writing a backup. The data flows as a stream from a source
// to a target, each of which is a node or the backup bucket. An attempt resumes from whatever earlier attempts left on
// the target.
type attempt struct {
	task
	cluster   Cluster
	view      state.View
	watchdog  *time.Timer  // cancels the attempt if it stalls
	received  *chunks.List // shared by the task's attempts, so that a backup can resume (see backupstore.SaveRequest)
	sentBytes int64
}

// run makes the attempt and returns the Raft command that records its success, or nil for an integrity check. The
// command is meaningful only if err is nil.
func (a *attempt) run(ctx context.Context) (success state.Command, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	a.watchdog = time.AfterFunc(a.maxSilence(), func() {
		cancel(fmt.Errorf("%s stalled", describeTask(a.view, a.task)))
	})
	defer a.watchdog.Stop()

	if a.backup != nil {
		success, err = a.workOnBackup(ctx)
	} else {
		// The task moves or restores a volume.
		success = &state.EndMove{Volume: a.subject.ID, File: a.id}
		err = a.fillTarget(ctx)
	}

	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return success, err
}

// maxSilence returns how long a node may send nothing before or after the stream.
func (a *attempt) maxSilence() time.Duration {
	return silenceTime + time.Duration(a.dataMiB)*silenceTimePerMiB
}

// watchStream calls send to write the stream, and attributes any error to the source. From the first byte to the last,
// it shortens the watchdog's timeout to stallTimeout.
func (a *attempt) watchStream(stream io.Writer, send func(io.Writer) error) error {
	defer a.watchdog.Reset(a.maxSilence())

	err := send(watchedWriter{to: stream, attempt: a})
	return a.blame(a.from, err)
}

// watchedWriter counts the bytes that an attempt sends, and resets its watchdog after every write.
type watchedWriter struct {
	to      io.Writer
	attempt *attempt
}

func (w watchedWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.attempt.sentBytes += int64(n)
	w.attempt.watchdog.Reset(stallTimeout)
	return n, err
}

// endError is an error attributed to one end of a transfer: its source or its target.
type endError struct {
	end   string // a readable name for the node or bucket, from describeEnd
	cause error
}

func (e *endError) Unwrap() error { return e.cause }

func (e *endError) Error() string {
	text := model.ErrorOf(e.cause).Message
	switch {
	case errors.Is(e.cause, link.ErrBroken), errors.Is(e.cause, link.ErrNotSent):
		return "lost connection to " + e.end
	case strings.Contains(text, e.end):
		return text
	default:
		return e.end + ": " + text
	}
}

// blame attributes err to one end of the transfer, unless it's nil or already attributed. end is a node ID, or "" for
// the bucket.
func (a *attempt) blame(end string, err error) error {
	if err == nil {
		return nil
	}
	if known, ok := errors.AsType[*endError](err); ok {
		return known
	}
	return &endError{end: describeEnd(a.view, end), cause: err}
}

// describeEnd names a node or the bucket for an error message.
func describeEnd(view state.View, end string) string {
	if node := view.Node(end); node != nil {
		return "node " + node.Name
	}
	bucket := view.Cluster().Bucket
	if end == "" && bucket != nil {
		return bucket.Describe()
	}
	return "a removed node or bucket"
}

func describeTask(view state.View, t task) string {
	if t.from == t.to {
		return "operation on " + describeEnd(view, t.to)
	}
	return "transfer from " + describeEnd(view, t.from) + " to " + describeEnd(view, t.to)
}
