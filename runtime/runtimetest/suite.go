package runtimetest

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/runtime"
)

// Host bundles an implementation of runtime.Runtime with the hooks that the suite needs to test it.
type Host struct {
	Runtime runtime.Runtime
	// Reopen returns another Runtime for the same containers, as after a restart of the daemon.
	// The suite closes the returned Runtime.
	Reopen func(t *testing.T) runtime.Runtime
	// Archive returns an OCI archive that contains one image with the given name. The image
	// must include /bin/workload, with these subcommands: "count" runs until SIGTERM and exits
	// with 0, "exit N" exits with N, "ignore-term" ignores SIGTERM, and "children" starts child
	// processes that ignore SIGTERM. All but "exit" print a line once they're ready for signals.
	Archive func(t *testing.T, name string) []byte
	// Offer adds an image to a registry that the Runtime can pull from, and returns the full
	// reference. It replaces any image with the same reference. If Offer is nil, the suite
	// skips the pull tests.
	Offer func(t *testing.T, remote Remote) (reference string)
	// Leftovers lists the resources of containers on the host, such as processes, cgroups,
	// snapshots and mounts. It's also called during cleanup, after t's context has been
	// canceled.
	Leftovers func(t *testing.T) []string
}

const (
	workload    = "/bin/workload"
	suiteImage  = "suite:latest"
	waitTimeout = 2 * time.Minute // how long the suites wait for anything
)

// Suite runs the conformance tests for runtime.Runtime. Each test removes the resources that it
// created.
func Suite(t *testing.T, host Host) {
	s := &suite{Host: host}
	s.images(t)
	s.pulls(t)

	s.mustImport(t, suiteImage)
	for _, test := range []struct {
		name string
		run  func(*suite, *testing.T)
	}{
		{"info", (*suite).info},
		{"create does not start", (*suite).createDoesNotStart},
		{"start, wait, delete", (*suite).exitCode},
		{"start of what wasn't created", (*suite).startUnknown},
		{"TERM ends it", (*suite).term},
		{"signals", (*suite).signals},
		{"kill", (*suite).kill},
		{"kill of a frozen one", (*suite).killFrozen},
		{"usage", (*suite).usage},
		{"kill of children", (*suite).killChildren},
		{"delete of a running one", (*suite).deleteRunning},
		{"delete of a created one", (*suite).deleteCreated},
		{"create twice", (*suite).createTwice},
		{"create of an absent image", (*suite).createAbsentImage},
		{"create with another digest", (*suite).createOtherDigest},
		{"create with an unknown device", (*suite).createUnknownDevice},
		{"create with bad ids", (*suite).createBadID},
		{"list", (*suite).list},
		{"reopen while it runs", (*suite).reopenRunning},
		{"reopen after the end", (*suite).reopenEnded},
		{"wait gives up", (*suite).waitGivesUp},
		{"several at once", (*suite).several},
		{"remove an image in use", (*suite).removeInUse},
		{"save and publish", (*suite).saveAndPublish},
		{"exec", (*suite).exec},
		{"exec with input", (*suite).execInput},
		{"exec with much output", (*suite).execLarge},
		{"exec in a terminal", (*suite).execTerminal},
		{"exec gives up", (*suite).execGivesUp},
		{"exec refused", (*suite).execRefused},
		{"exec in a killed container", (*suite).execKilled},
		{"exec in a frozen one", (*suite).execFrozen},
		{"exec between freezes", (*suite).execBetweenFreezes},
		{"exec in a frozen one that is killed", (*suite).execFrozenAndKilled},
		{"signal to a frozen one", (*suite).signalFrozen},
	} {
		t.Run(test.name, func(t *testing.T) {
			leavesNothing(t, host.Leftovers)
			test.run(s, t)
		})
	}

	if err := host.Runtime.RemoveImage(context.Background(), suiteImage); err != nil {
		t.Errorf("remove the suite's image: %v", err)
	}
}

// suite holds the conformance tests for runtime.Runtime as methods. Suite lists and runs them.
type suite struct {
	Host
}

// spec returns the spec of a container that runs /bin/workload with args. Its ID consists of the
// letters in the test's name.
func (s *suite) spec(t *testing.T, args ...string) runtime.Spec {
	id := strings.Map(func(r rune) rune {
		if ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') {
			return r
		}
		return -1
	}, path.Base(t.Name()))

	return runtime.Spec{
		ID:      id,
		Image:   suiteImage,
		Args:    append([]string{workload}, args...),
		LogPath: filepath.Join(t.TempDir(), "log"),
	}
}

func (s *suite) mustImport(t *testing.T, name string) runtime.Image {
	t.Helper()
	images, err := s.Runtime.Import(t.Context(), bytes.NewReader(s.Archive(t, name)), "")
	if err != nil || len(images) != 1 {
		t.Fatalf("Import: %v, %v", images, err)
	}
	return images[0]
}

func (s *suite) mustCreate(t *testing.T, spec runtime.Spec) runtime.Created {
	t.Helper()
	created, err := s.Runtime.Create(t.Context(), spec)
	if err != nil {
		t.Fatalf("Create: %v", err)
	}
	t.Cleanup(func() { s.remove(t, spec.ID) })
	return created
}

// mustRun creates and starts a container, and waits until the command is ready for signals.
func (s *suite) mustRun(t *testing.T, spec runtime.Spec) runtime.Process {
	t.Helper()
	s.mustCreate(t, spec)
	process, err := s.Runtime.Start(t.Context(), spec.ID)
	if err != nil {
		t.Fatalf("Start: %v", err)
	}

	Eventually(t, "the command is ready", func() bool {
		log, _ := os.ReadFile(spec.LogPath) // the log may not exist yet
		return bytes.Contains(log, []byte("\n"))
	})
	return process
}

func (s *suite) mustWait(t *testing.T, id string) runtime.Exit {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	exit, err := s.Runtime.Wait(ctx, id)
	if err != nil {
		t.Fatalf("Wait: %v", err)
	}
	return exit
}

func (s *suite) mustInspect(t *testing.T, id string) runtime.Container {
	t.Helper()
	container, err := s.Runtime.Inspect(t.Context(), id)
	if err != nil {
		t.Fatalf("Inspect: %v", err)
	}
	return container
}

// remove kills and deletes a container in any state.
func (s *suite) remove(t *testing.T, id string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if err := s.Runtime.Kill(ctx, id); err != nil {
		t.Errorf("Kill: %v", err)
	}
	if err := s.Runtime.Delete(ctx, id); err != nil {
		t.Errorf("Delete: %v", err)
	}
}

// wantError fails the test unless errors.Is(err, class). Pass a nil class to expect success.
func wantError(t *testing.T, what string, err, class error) {
	t.Helper()
	if !errors.Is(err, class) {
		t.Errorf("%s: the error is %v, want %q", what, err, class)
	}
}

// Eventually polls until condition returns true, and fails the test if that takes too long. Use it for conditions that
// depend on another process. what describes the condition in the failure message.
func Eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for !condition() {
		if time.Now().After(deadline) {
			t.Fatalf("not within %s: %s", waitTimeout, what)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

func ids(containers []runtime.Container) []string {
	var list []string
	for _, c := range containers {
		list = append(list, c.ID)
	}
	slices.Sort(list)
	return list
}
