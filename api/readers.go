package api

import (
	"context"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"berth/api/access"
	"berth/model"
	"berth/model/stream"
	"berth/state"
)

// A reader is a workspace member who has been allowed to read the logs, metrics and results of a colleague's instance.
// The rules are in state/auth_readers.go.

// CheckReader is like CheckOwner, but also accepts readers. Use it for the data that an owner can share with the
// workspace: metrics, results and the parameter values of a sweep.
func (v *View) CheckReader(object model.Owned) error {
	if err := v.Caller.CheckContents(); err != nil {
		return err
	}
	return v.View.CheckReader(v.Caller.StateCaller(), object)
}

// CanReadCollected reports whether the caller can also read a job's collected results. Those are files that berth took
// from the job's working directory by itself, so they're more private than the results that the user chose.
func (v *View) CanReadCollected(object model.Owned) bool {
	return v.Caller.CheckContents() == nil && v.View.CanReadCollected(v.Caller.StateCaller(), object)
}

// CheckLogReader is like CheckReader, for an instance's logs.
func (v *View) CheckLogReader(inst *model.Instance) error {
	if err := v.Caller.CheckContents(); err != nil {
		return err
	}
	return v.View.CheckLogReader(v.Caller.StateCaller(), inst)
}

// StreamOutput is like Stream, for results (if contentType is BinaryType) or logs. Call CheckReader or CheckLogReader
// first. A reader's stream ends when the owner stops sharing. A reader's access isn't audited, because the owner
// invited the reader.
func (v *View) StreamOutput(ctx context.Context, raw *RawConnection, contentType, objectID string,
	write func(context.Context, *stream.Response) error) (*huma.StreamResponse, error) {
	isLog := contentType != BinaryType
	object := findInstanceOrVolume(v.View, objectID)
	if object == nil || v.CheckOwner(object) == nil {
		return v.Stream(ctx, raw, contentType, objectID, isLog, write)
	}

	// The caller is only a reader, so the stream counts against the readers' limit.
	release, err := v.readerStreams.open(readerStream{object: objectID, isLog: isLog})
	if err != nil {
		return nil, err
	}
	defer release()

	stillShared := func(current state.View, caller access.Principal) bool {
		object := findInstanceOrVolume(current, objectID)
		if inst, ok := object.(*model.Instance); ok && isLog {
			return current.CheckLogReader(caller.StateCaller(), inst) == nil
		}
		return object != nil && current.CheckReader(caller.StateCaller(), object) == nil
	}
	ctx, cancel := v.Gate.WithRights(ctx, stillShared, state.TopicInstances, state.TopicVolumes)
	defer cancel()

	return v.stream(ctx, raw, contentType, isLog, write)
}

// findInstanceOrVolume returns the instance or volume with the given ID, or nil.
func findInstanceOrVolume(v state.View, id string) model.Owned {
	if inst := state.InstanceOrTask(v, id); inst != nil {
		return inst
	}
	if volume := v.Volume(id); volume != nil {
		return volume
	}
	return nil
}

// Limits on the number of streams that all readers combined can have open, per object and server. They're well below a
// node's own limits of 64 log streams and 32 result downloads per run, so that readers can't lock the owner out.
const (
	maxReaderLogs    = 12
	maxReaderResults = 3
)

// readerStream identifies the streams that share a limit: those for one object's logs, or those for its results.
type readerStream struct {
	object string // ID of the instance or volume
	isLog  bool
}

// readerStreams counts the streams that readers have open. The zero value is ready to use.
type readerStreams struct {
	mu     sync.Mutex
	counts map[readerStream]int
}

// open counts a stream until release is called. It fails if the limit has been reached.
func (r *readerStreams) open(s readerStream) (release func(), err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	limit := maxReaderResults
	if s.isLog {
		limit = maxReaderLogs
	}
	if n := r.counts[s]; n >= limit {
		return nil, model.Errorf(model.CodeTooManyRequests,
			"too many concurrent requests for these logs or results (max %d)", n).
			Advise("Try again later")
	}

	if r.counts == nil {
		r.counts = map[readerStream]int{}
	}
	r.counts[s]++

	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.counts[s]--
		if r.counts[s] == 0 {
			delete(r.counts, s)
		}
	}, nil
}
