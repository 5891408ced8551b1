package guard

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"time"
)

// Client calls a guard over its unix socket. The guard is a separate process that ends runs at their deadlines, even
// while berthd is down. Each call opens a new connection, which also works after a restart of the guard. Client is safe
// for concurrent use.
type Client struct{ socket string }

// NewClient returns a client for a socket. The guard needn't run yet.
func NewClient(socket string) *Client { return &Client{socket: socket} }

// callTimeout limits a call to a guard that is paused. Calls to a dead guard fail
// at once.
const callTimeout = 2 * time.Second

// Set stores a deadline, which must not be earlier than the stored deadline of the same run. If d.Term, the time for
// SIGTERM, is later than a SIGTERM that was already sent, the run gets SIGTERM again. After a nil error the deadline is
// on disk. After ErrUnavailable either the old or the new deadline is in force, after any other error the old one.
//
// Errors: ErrEarlier, ErrEnded, ErrOtherBoot, ErrInvalid, ErrUnavailable, or a disk
// error of the guard.
func (c *Client) Set(ctx context.Context, d Deadline) error {
	return c.do(ctx, request{Op: opSet, Deadline: d})
}

// Stop stores a deadline like Set, but accepts any time, even in the past.
func (c *Client) Stop(ctx context.Context, d Deadline) error {
	return c.do(ctx, request{Op: opStop, Deadline: d})
}

// Clear removes the deadline of a run, if there is one.
func (c *Client) Clear(ctx context.Context, run string) error {
	return c.do(ctx, request{Op: opClear, Run: run})
}

// ThawLater thaws the cgroups of a run after ThawDelay. A later call for the same run replaces this call.
func (c *Client) ThawLater(ctx context.Context, run string, cgroups []string) error {
	return c.do(ctx, request{Op: opThaw, Run: run, Cgroups: cgroups})
}

// List returns all entries (stored deadlines) ordered by run. Ended entries stay until Clear, but at most for a day after
// the end of the last process.
func (c *Client) List(ctx context.Context) ([]Entry, error) {
	entries, _, err := c.call(ctx, request{Op: opList})
	return entries, err
}

// Status returns the status of the guard's process.
func (c *Client) Status(ctx context.Context) (Status, error) {
	_, last, err := c.call(ctx, request{Op: opStatus})
	return last.Status, err
}

// Quit ends a guard without entries. Quit returns ErrBusy if there are any.
func (c *Client) Quit(ctx context.Context) error { return c.do(ctx, request{Op: opQuit}) }

func (c *Client) do(ctx context.Context, r request) error {
	_, _, err := c.call(ctx, r)
	return err
}

// call sends a request, and returns the entries in the replies and the last reply.
func (c *Client) call(ctx context.Context, r request) (entries []Entry, last reply, err error) {
	line, err := json.Marshal(r)
	if err != nil {
		return nil, last, fmt.Errorf("guard: encode request: %w", err)
	}
	if len(line) >= maxLine {
		return nil, last, fmt.Errorf("guard: %w: request is too large (%d bytes, max %d)", ErrInvalid, len(line), maxLine)
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	conn, err := new(net.Dialer).DialContext(ctx, "unix", c.socket)
	if err != nil {
		return nil, last, c.unavailable(ctx, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	if _, err := conn.Write(append(line, '\n')); err != nil {
		return nil, last, c.unavailable(ctx, err)
	}

	for replies := json.NewDecoder(conn); ; {
		var next reply
		if err := replies.Decode(&next); err != nil {
			return nil, last, c.unavailable(ctx, err)
		}
		if next.Entry == nil {
			return entries, next, next.err()
		}
		entries = append(entries, *next.Entry)
	}
}

func (c *Client) unavailable(ctx context.Context, err error) error {
	return fmt.Errorf("guard: %w at %s: %w", ErrUnavailable, c.socket, cmp.Or(context.Cause(ctx), err))
}
