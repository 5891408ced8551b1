package native

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/model"
	"berth/state"
)

type listEventsInput struct {
	api.Paging
	After  string `query:"after" doc:"return events after this event ID"`
	Object string `query:"object" doc:"filter by object ID"`
}

type streamEventsInput struct {
	After       string `query:"after" doc:"event ID to resume after, or 'now' for new events only; by default, all stored events are sent first"`
	LastEventID string `header:"Last-Event-ID" doc:"event ID to resume after; sent by browsers when they reconnect"`
	Object      string `query:"object" doc:"filter by object ID"`
}

func registerEvents(r *api.Router) {
	api.AddRoute(r, "GET /events", "list-events",
		"List events, oldest first. Send Accept: text/event-stream to stream them", listEvents)
	api.AddObject(r, "GET /events/{id}", "get-event", "Get an event", getEvent)
	api.AddRoute(r, "GET /events/stream", "stream-events",
		"Stream events as they happen (server-sent events)", streamEvents,
		api.ReturnContent("Each message's data is an Event. Send Last-Event-ID to resume. "+
			"A stream.gap event means that some events after that ID were deleted", "text/event-stream",
			&huma.Schema{Type: "string"}))
}

// heartbeat is how often a quiet event stream sends a comment line, to show clients and proxies that it's still alive.
const heartbeat = 15 * time.Second

func listEvents(_ context.Context, v *api.View, in *listEventsInput) (*api.PageResponse[model.Event], error) {
	rows, err := v.Events(in.After)
	if err != nil {
		return nil, err
	}
	object := model.CanonicalID(in.Object)
	rows = api.Filter(rows, func(e *model.Event) bool { return showsEvent(v, e, object) })
	return api.Paginate(v, "events", &in.Paging, rows, eventKey)
}

func getEvent(_ context.Context, v *api.View, in *getByIDInput) (*model.Event, error) {
	rows, err := v.Events("")
	if err != nil {
		return nil, err
	}
	for e := range rows {
		if e.ID == in.ID && showsEvent(v, e, "" /* object */) {
			return e, nil
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "event %q not found", in.ID).
		Advise("To list events: `berth events`")
}

// eventKey returns a key that sorts events chronologically. An event's ID has the form LOG_INDEX.NUMBER.
func eventKey(e *model.Event) string {
	logIndex, number, _ := strings.Cut(e.ID, ".")
	return fmt.Sprintf("%020s.%020s", logIndex, number)
}

// showsEvent reports whether the caller can see an event. If object isn't empty, the event must also be about that
// object.
func showsEvent(v *api.View, e *model.Event, object string) bool {
	if !v.IsInScope(e.Workspace) || !v.MayRead(v.Caller.StateCaller(), e) {
		return false
	}
	about := []string{e.Object, e.Workspace, e.Instance, e.Job, e.Run, e.Node}
	return object == "" || slices.Contains(about, object)
}

// WorkspaceEvents returns a workspace's stored events that the caller can see, newest first.
func WorkspaceEvents(v *api.View, workspaceID string) []*model.Event {
	rows, err := v.Events("")
	if err != nil {
		return nil // Events only fails on a malformed ID
	}

	var found []*model.Event
	for e := range rows {
		if e.Workspace == workspaceID && showsEvent(v, e, "" /* object */) {
			found = append(found, e)
		}
	}
	slices.Reverse(found)
	return found
}

// streamEvents sends events until the client disconnects or the server shuts down.
func streamEvents(ctx context.Context, v *api.View, in *streamEventsInput) (*huma.StreamResponse, error) {
	after := cmp.Or(in.LastEventID, in.After)
	if after == "now" {
		// An event ID has the form LOG_INDEX.NUMBER, so this one sorts after every event in the current state.
		after = fmt.Sprintf("%d.%d", v.Index(), uint32(math.MaxUint32))
	}

	// Reject a malformed ID while it's still possible to respond with an error.
	if _, err := v.Events(after); err != nil {
		return nil, err
	}

	return &huma.StreamResponse{Body: func(c huma.Context) {
		c.SetHeader("Content-Type", "text/event-stream")
		c.SetHeader("Cache-Control", "no-store")
		c.SetStatus(http.StatusOK)

		ctx, cancel := v.WithShutdown(ctx)
		defer cancel()

		w := c.BodyWriter().(http.ResponseWriter) // humago's BodyWriter is the http.ResponseWriter
		s := &eventStream{w: w, control: http.NewResponseController(w)}
		err := sendEvents(ctx, v, s, after, model.CanonicalID(in.Object))
		if err != nil && ctx.Err() == nil {
			v.Log.Debug("event stream closed", "request_id", api.RequestOf(ctx).ID, "error", err)
		}
	}}, nil
}

// gapMessage tells a client that some of the events it asked for have already been deleted.
const gapMessage = "some events may be missing: only the latest 10,000 are kept. Older events are in the berthd log on each server"

// sendEvents streams events until ctx is done or a write fails. after is the ID of the last event that the client has.
// If object isn't empty, only events about that object are sent.
func sendEvents(ctx context.Context, v *api.View, s *eventStream, after, object string) error {
	// A line that starts with a colon is a comment, which clients ignore.
	if err := s.write(": berth\n\n"); err != nil {
		return err
	}

	for {
		rows, err := v.Events(after)
		if err != nil {
			return err
		}

		if v.HasDeletedEvents(after) {
			gap := &model.Event{ID: after, At: v.At(), Type: "stream.gap", Message: gapMessage}
			if err := s.event(gap); err != nil {
				return err
			}
		}

		for e := range rows {
			after = e.ID
			if showsEvent(v, e, object) {
				if err := s.event(e); err != nil {
					return err
				}
			}
		}

		if err := s.control.Flush(); err != nil {
			return err
		}

		// Wait for more events, and send a heartbeat if none arrive in time.
		waitCtx, cancel := context.WithTimeout(ctx, heartbeat)
		err = v.Wait(waitCtx, state.TopicEvents)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			err = s.write(": still here\n\n")
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return err
		}

		v.Refresh()
	}
}

// eventStream writes server-sent events.
type eventStream struct {
	w       io.Writer
	control *http.ResponseController
}

// writeTimeout is how long a write can block before the stream gives up on a client that has stopped reading.
const writeTimeout = 30 * time.Second

func (s *eventStream) event(e *model.Event) error {
	data, err := json.Marshal(e)
	if err != nil {
		return fmt.Errorf("encode event %s: %w", e.ID, err)
	}
	return s.write("id: %s\ndata: %s\n\n", e.ID, data)
}

func (s *eventStream) write(format string, args ...any) error {
	// This only fails for connections that don't support deadlines, such as test recorders.
	_ = s.control.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := fmt.Fprintf(s.w, format, args...)
	return err
}
