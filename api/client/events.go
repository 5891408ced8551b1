package client

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"time"

	"berth/internal/retry"
	"berth/model"
)

// EventFilter selects events.
type EventFilter struct {
	// After is the ID of the last event that the caller has seen, or "now" to get only new events.
	// If it's empty, the stream starts with all stored events.
	After string

	// Object, if set, selects only the events about the object with this ID.
	Object string
}

// maxEventBytes limits the length of one line in the event stream.
const maxEventBytes = 1 << 20

// FollowEvents yields events until the caller stops or ctx is done, in which case it yields the context's error.
// If the connection breaks, it tries to reconnect for up to reconnectTime and resumes after the last event.
// If the daemon rejects the request or was never reached, it yields the error and stops.
func (c *Client) FollowEvents(ctx context.Context, f EventFilter) iter.Seq2[model.Event, error] {
	return func(yield func(model.Event, error) bool) {
		handle := func(e model.Event) bool {
			f.After = e.ID // a new connection resumes after this event
			return yield(e, nil)
		}

		var lastConnected time.Time // when the last successful connection ended, or zero if there was none
		for {
			opened, err := c.streamEvents(ctx, f, handle)
			if errors.Is(err, errReaderStopped) {
				return
			}

			if opened {
				lastConnected = time.Now()
			}

			// Reconnect if the stream simply ended, or if the daemon went away a short time ago. If it was never
			// reached, lastConnected is the zero time, which is too long ago.
			streamEnded := err == nil
			brieflyDown := model.CodeOf(err) == model.CodeUnavailable && time.Since(lastConnected) <= reconnectTime
			if (streamEnded || brieflyDown) && ctx.Err() == nil {
				if retry.Sleep(ctx, reconnectPause, nil) {
					continue
				}
			}

			if ctx.Err() != nil {
				err = ctx.Err()
			}
			yield(model.Event{}, err)
			return
		}
	}
}

// After a broken connection, Wait and FollowEvents try to reach the daemon again for reconnectTime, with a pause after
// each attempt. That is long enough for a restart of the daemon, or for a laptop to reconnect after sleep.
const (
	reconnectTime  = time.Minute
	reconnectPause = 500 * time.Millisecond
)

var errReaderStopped = errors.New("caller stopped reading events")

// streamEvents passes events to handle until the connection closes. opened reports whether the daemon accepted the
// request.
func (c *Client) streamEvents(
	ctx context.Context, f EventFilter, handle func(model.Event) bool,
) (opened bool, err error) {
	res, err := c.send(ctx, request{
		method: http.MethodGet,
		path:   "/events",
		query:  params{"after": f.After, "object": f.Object},
		header: http.Header{"Accept": {"text/event-stream"}},
	})
	if err != nil {
		return false, err
	}
	defer res.Body.Close()

	return true, readEvents(res.Body, handle)
}

// readEvents reads the data lines of server-sent events; the daemon sends one line for each event.
// The end of the stream isn't an error, because the caller reconnects.
func readEvents(r io.Reader, handle func(model.Event) bool) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxEventBytes)
	for lines.Scan() {
		data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data:"))
		if !ok {
			continue
		}

		var e model.Event
		if err := json.Unmarshal(data, &e); err != nil {
			return fmt.Errorf("decode event: %w", err)
		}
		if !handle(e) {
			return errReaderStopped
		}
	}

	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("read events: %w", lines.Err())
	}
	return nil
}

// AddTarget adds a notification target for the caller. A webhook's signing secret is returned only this once.
func (c *Client) AddTarget(ctx context.Context, r model.AddTargetRequest) (*model.AddedTarget, error) {
	return Collection[model.AddedTarget](c.Targets).Create(ctx, r)
}
