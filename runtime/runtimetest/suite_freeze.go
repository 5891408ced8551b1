package runtimetest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/model/process"
	"berth/runtime"
)

func (s *suite) mustFreeze(t *testing.T, id string, frozen bool) {
	t.Helper()
	if err := s.Runtime.Freeze(t.Context(), id, frozen); err != nil {
		t.Fatalf("Freeze: %v", err)
	}
}

// execCat passes a line through cat, and returns an error unless the line comes back exactly once.
func (s *suite) execCat(ctx context.Context, id string) error {
	const line = "a line\n"
	var output strings.Builder
	streams := process.ExecStreams{Stdin: strings.NewReader(line), Stdout: &output}

	code, err := s.Runtime.Exec(ctx, id, process.ExecSpec{Command: []string{"cat"}}, streams)
	if err != nil {
		return err
	}
	if code != 0 || output.String() != line {
		return fmt.Errorf("code %d, stdout %q", code, output.String())
	}
	return nil
}

// beginFrozenExec freezes a container and calls Exec in the background. It returns a channel for that call's result.
func (s *suite) beginFrozenExec(t *testing.T, id string) <-chan error {
	t.Helper()
	s.mustFreeze(t, id, true)

	result := make(chan error, 1)
	go func() { result <- s.execCat(t.Context(), id) }()

	// A second call waits until its caller gives up, which also gives the first one time to find the container frozen.
	impatient, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	wantError(t, "Exec in a frozen container", s.execCat(impatient, id), context.DeadlineExceeded)
	return result
}

func (s *suite) execFrozen(t *testing.T) {
	id := s.runForExec(t)
	result := s.beginFrozenExec(t, id)

	s.mustFreeze(t, id, false)
	if err := <-result; err != nil {
		t.Errorf("Exec after the thaw: %v", err)
	}
}

func (s *suite) execFrozenAndKilled(t *testing.T) {
	id := s.runForExec(t)
	result := s.beginFrozenExec(t, id)

	if err := s.Runtime.Kill(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	wantError(t, "Exec", <-result, runtime.ErrNotRunning)
}

// execBetweenFreezes freezes and thaws a container nonstop, so that a freeze hits every stage of a command's start.
func (s *suite) execBetweenFreezes(t *testing.T) {
	id := s.runForExec(t)

	var freezer sync.WaitGroup
	defer freezer.Wait()
	running, stop := context.WithCancel(t.Context())
	defer stop()

	freezer.Go(func() {
		for running.Err() == nil {
			for _, frozen := range []bool{true, false} {
				if err := s.Runtime.Freeze(t.Context(), id, frozen); err != nil {
					t.Errorf("Freeze: %v", err)
					return
				}
				if _, err := s.Runtime.Inspect(t.Context(), id); err != nil {
					t.Errorf("Inspect: %v", err)
					return
				}
			}
		}
	})

	for range 10 {
		if err := s.execCat(t.Context(), id); err != nil {
			t.Errorf("Exec: %v", err)
		}
	}
}

func (s *suite) signalFrozen(t *testing.T) {
	id := s.runForExec(t)
	s.mustFreeze(t, id, true)
	if err := s.Runtime.Signal(t.Context(), id, int(unix.SIGTERM)); err != nil {
		t.Fatalf("Signal: %v", err)
	}

	s.mustFreeze(t, id, false)
	if exit := s.mustWait(t, id); !exit.Known || exit.Code != 0 {
		t.Errorf("exit is %+v, want code 0 after SIGTERM", exit)
	}
}
