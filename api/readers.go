package api

import (
	"cmp"
	"context"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"berth/api/access"
	"berth/model"
	"berth/model/stream"
	"berth/state"
)

// A reader is a member who reads the log, the metrics and the results of a colleague's instance (state/auth_readers.go).

// CheckReader is CheckOwner for sweep values, metrics and results, which the owner can open to the workspace.
func (v *View) CheckReader(x model.Owned) error {
	return cmp.Or(v.Caller.CheckContents(), v.View.CheckReader(v.Caller.StateCaller(), x))
}

// CheckLogReader is CheckReader for the log of an instance.
func (v *View) CheckLogReader(inst *model.Instance) error {
	return cmp.Or(v.Caller.CheckContents(), v.View.CheckLogReader(v.Caller.StateCaller(), inst))
}

// StreamOutput is Stream for results (BinaryType) or a log, after CheckReader or CheckLogReader. The stream of a reader ends
// when the owner takes the permission back. It needs no audit record, because the owner has invited the reader.
func (v *View) StreamOutput(ctx context.Context, raw *RawConnection, contentType, objectID string,
	write func(context.Context, *stream.Response) error) (*huma.StreamResponse, error) {
	isLog := contentType != BinaryType
	if x := findOutputOwner(v.View, objectID); x == nil || v.CheckOwner(x) == nil {
		return v.Stream(ctx, raw, contentType, objectID, isLog, write)
	}

	end, err := v.readerStreams.open(readerStream{objectID, isLog})
	if err != nil {
		return nil, err
	}
	defer end()

	ctx, cancel := v.Gate.WithRights(ctx, func(now state.View, caller access.Principal) bool {
		x := findOutputOwner(now, objectID)
		if inst, isInstance := x.(*model.Instance); isInstance && isLog {
			return now.CheckLogReader(caller.StateCaller(), inst) == nil
		}
		return x != nil && now.CheckReader(caller.StateCaller(), x) == nil
	}, state.TopicInstances, state.TopicVolumes)
	defer cancel()
	return v.stream(ctx, raw, contentType, isLog, write)
}

// findOutputOwner returns the instance or the volume with an id, or nil.
func findOutputOwner(v state.View, id string) model.Owned {
	if inst := state.InstanceOrTask(v, id); inst != nil {
		return inst
	}
	if volume := v.Volume(id); volume != nil {
		return volume
	}
	return nil
}

// The streams that all readers together may have of one object on one server. A node allows 64 readers of a log and 32
// copies of results for each run, so the owner always finds room.
const (
	maxReaderLogs    = 12
	maxReaderResults = 3
)

type readerStream struct {
	object string
	isLog  bool
}

// readerStreams counts the open streams of readers. The zero value is ready.
type readerStreams struct {
	mu     sync.Mutex
	counts map[readerStream]int
}

// open counts a stream until end is called.
func (r *readerStreams) open(s readerStream) (end func(), err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if n := r.counts[s]; s.isLog && n >= maxReaderLogs || !s.isLog && n >= maxReaderResults {
		return nil, model.Errorf(model.CodeTooManyRequests, "too many concurrent requests for these logs or results (max %d)", n).Advise("Try again later")
	}

	if r.counts == nil {
		r.counts = map[readerStream]int{}
	}

	r.counts[s]++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.counts[s]--; r.counts[s] == 0 {
			delete(r.counts, s)
		}
	}, nil
}
