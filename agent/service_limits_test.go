package agent

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/model/process"
	"berth/runtime/runtimetest"
	"berth/runtime/tenantfiles"
)

// TestOpenRequestsAreLimited checks the limits of a run for each kind of requests, and that an ended
// request makes room for another one.
func TestOpenRequestsAreLimited(t *testing.T) {
	for name, test := range map[string]struct {
		max  int
		open func(ctx context.Context, d *daemon) error // returns when the request has ended
	}{
		"commands": {32, func(ctx context.Context, d *daemon) error {
			_, err := d.Exec(ctx, "run-1", process.ExecSpec{Command: []string{"wait"}}, process.ExecStreams{})
			return err
		}},
		"file copies": {32, func(ctx context.Context, d *daemon) error {
			reader, writer := io.Pipe()
			defer context.AfterFunc(ctx, func() { writer.Close() })()
			_, err := d.CopyTo(ctx, "run-1", "/", reader)
			return err
		}},
		"connections": {1024, func(ctx context.Context, d *daemon) error {
			stream, err := d.Dial(ctx, "run-1", 8888, model.PortStream)
			if err == nil {
				<-ctx.Done()
				err = stream.Close()
			}
			return err
		}},
		"logs": {64, func(ctx context.Context, d *daemon) error {
			return d.Logs(ctx, "run-1", model.LogSpec{Follow: true}, io.Discard)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				wait := func(ctx context.Context, _ runtimetest.ExecCall) int { <-ctx.Done(); return 0 }
				h.OnExec("wait", wait)
				h.OnExec("/.berth/helper", wait)
				h.networks.Serve("run-1", 8888, func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })
				d := h.startRun(t, nil)
				ctx, cancel := context.WithCancel(t.Context())
				for range test.max {
					go func() { _ = test.open(ctx, d) }()
				}
				waitIdle()
				bounded, cancelBounded := context.WithTimeout(t.Context(), time.Second)
				defer cancelBounded()
				if err := test.open(bounded, d); model.CodeOf(err) != model.CodeTooManyRequests || !strings.Contains(err.Error(), " per run)") {
					t.Errorf("one request too many: %v", err)
				}
				cancel()
				waitIdle()
				bounded, cancelBounded = context.WithTimeout(t.Context(), time.Second)
				defer cancelBounded()
				if err := test.open(bounded, d); model.CodeOf(err) == model.CodeTooManyRequests {
					t.Errorf("after the end of all requests: %v", err)
				}
				d.stop(t)
				h.cluster.check(t)
			})
		})
	}
}

// TestCommandsHaveARate checks that commands in a loop start at the allowed rate, and that a short burst
// doesn't wait.
func TestCommandsHaveARate(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.OnExec("true", func(context.Context, runtimetest.ExecCall) int { return 0 })
		d := h.startRun(t, nil)
		begin := time.Now()
		for _, step := range []struct {
			commands int
			duration time.Duration
		}{{60, 0}, {20, 10 * time.Second}} {
			for range step.commands {
				if _, err := d.Exec(t.Context(), "run-1", process.ExecSpec{Command: []string{"true"}}, process.ExecStreams{}); err != nil {
					t.Fatal(err)
				}
			}
			if took := time.Since(begin); took != step.duration {
				t.Errorf("%d commands took %s, want %s", step.commands, took, step.duration)
			}
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// TestStartWaitsForTheDeletionOfFiles checks that a run starts at last, however long the deletion of the
// earlier run's files takes.
func TestStartWaitsForTheDeletionOfFiles(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		repeat(3*maxCreateAttempts, func() { h.FailNext("Create", tenantfiles.ErrIncomplete) })
		d := h.startRun(t, nil)
		advance(10 * time.Minute)
		if err := (nodeRuns{d.Agent}).CheckRunning(t.Context(), "run-1"); err != nil {
			t.Error(err)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}
