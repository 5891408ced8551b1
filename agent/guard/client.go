package guard

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"time"
)

// Client talks to the guard over its Unix socket. The guard is a separate process that stops runs at their deadlines,
// even while berthd is down. Each call opens a new connection, so a Client keeps working after the guard restarts.
// It's safe for concurrent use.
type Client struct{ socket string }

// NewClient returns a client for the guard at socket. The guard doesn't have to be running yet.
func NewClient(socket string) *Client { return &Client{socket: socket} }

// callTimeout limits how long a call waits for a hung guard. Calls to a dead guard fail immediately.
const callTimeout = 2 * time.Second

// Set stores a run's deadline, which must not be earlier than the one already stored. If the guard has already sent
// the run SIGTERM, and d.Term is later than that signal, the guard sends SIGTERM again at d.Term.
//
// If Set returns nil, the deadline has been saved. After ErrUnavailable, either the old or the new deadline is in
// force. After any other error, the old deadline is still in force. The other errors are ErrEarlier, ErrEnded,
// ErrOtherBoot, ErrInvalid, and the guard's own I/O errors.
func (c *Client) Set(ctx context.Context, d Deadline) error {
	return c.do(ctx, request{Op: opSet, Deadline: d})
}

// Stop is like Set, but can also move the deadline earlier, even into the past, to stop the run sooner.
func (c *Client) Stop(ctx context.Context, d Deadline) error {
	return c.do(ctx, request{Op: opStop, Deadline: d})
}

// Clear removes a run's deadline, if it has one.
func (c *Client) Clear(ctx context.Context, run string) error {
	return c.do(ctx, request{Op: opClear, Run: run})
}

// ThawLater tells the guard to thaw a run's cgroups after ThawDelay, in case berthd dies while it has them frozen. It
// replaces any earlier request for that run.
func (c *Client) ThawLater(ctx context.Context, run string, cgroups []string) error {
	return c.do(ctx, request{Op: opThaw, Run: run, Cgroups: cgroups})
}

// List returns the stored deadlines, sorted by run ID. A finished run's entry stays until Clear is called, or until a
// day after its last process exited.
func (c *Client) List(ctx context.Context) ([]Entry, error) {
	entries, _, err := c.call(ctx, request{Op: opList})
	return entries, err
}

// Status returns the status of the guard process.
func (c *Client) Status(ctx context.Context) (Status, error) {
	_, last, err := c.call(ctx, request{Op: opStatus})
	return last.Status, err
}

// Quit tells the guard to exit. It returns ErrBusy if the guard still has entries.
func (c *Client) Quit(ctx context.Context) error { return c.do(ctx, request{Op: opQuit}) }

// do is like call, for requests that return nothing but an error.
func (c *Client) do(ctx context.Context, r request) error {
	_, _, err := c.call(ctx, r)
	return err
}

// call sends a request and reads the replies. It returns the entries that they carry, and the final reply.
func (c *Client) call(ctx context.Context, r request) (entries []Entry, last reply, err error) {
	line, err := json.Marshal(r)
	if err != nil {
		return nil, last, fmt.Errorf("guard: encode request: %w", err)
	}
	if len(line) >= maxLine {
		return nil, last, fmt.Errorf("guard: %w: request is too large (%d bytes, max %d)",
			ErrInvalid, len(line), maxLine)
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "unix", c.socket)
	if err != nil {
		return nil, last, c.unavailable(ctx, err)
	}
	defer conn.Close()

	// Closing the connection interrupts a blocked read or write.
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()

	if _, err := conn.Write(append(line, '\n')); err != nil {
		return nil, last, c.unavailable(ctx, err)
	}

	// Every reply but the last carries one entry.
	replies := json.NewDecoder(conn)
	for {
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

// unavailable wraps a connection error in ErrUnavailable. If ctx is done, it wraps the context's cause instead,
// because err is then only a side effect of the cancellation.
func (c *Client) unavailable(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	return fmt.Errorf("guard: %w at %s: %w", ErrUnavailable, c.socket, err)
}
