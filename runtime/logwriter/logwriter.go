// Package logwriter writes container output to a file, with size and rate limits. See DESIGN.md.
package logwriter

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"berth/runtime/crilog"
)

// File descriptors that containerd's shim passes to its logger process: the container's stdout and stderr, and a pipe.
// The shim starts the container when the logger closes that pipe.
const (
	fdStdout = 3
	fdStderr = 4
	fdReady  = 5
)

// logChunkSize is how many bytes are read or written at a time.
const logChunkSize = 32 << 10

// Run implements `berth-helper log`, the logger that containerd's shim starts for each container. It copies the
// container's output to a file until both streams end or Finish is called, and returns an exit code. target has the
// form MAXBYTES:FILE. Run keeps reading even if the file can't be written, because a container without a reader blocks
// or dies.
func Run(target string) int {
	limit, path, err := parseTarget(target)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}

	file := &CappedFile{Path: path, Limit: limit}
	file.open() // create the file now, so that even a container without output has a log

	// The shim sends SIGTERM when the container is deleted, but the last lines may still be in the pipe.
	signal.Ignore(unix.SIGTERM, unix.SIGINT, unix.SIGHUP)

	stdout := openPipe(fdStdout)
	stderr := openPipe(fdStderr)
	finished := make(chan os.Signal, 1)
	signal.Notify(finished, finishSignal)
	go func() {
		<-finished
		stdout.finish()
		stderr.finish()
	}()

	// Finish finds this process through the lock. Without it, readers may miss the last lines, but that's no reason to
	// keep the container from running.
	if lock, err := lockLog(path); err == nil {
		defer lock.Close()
	}

	var streams sync.WaitGroup
	limiter := newOutputLimiter()
	streams.Go(func() { limiter.copyOutput(file, crilog.Stdout, stdout) })
	streams.Go(func() { limiter.copyOutput(file, crilog.Stderr, stderr) })
	_ = os.NewFile(fdReady, "ready").Close() // tells the shim to start the container
	streams.Wait()

	file.Close()
	_ = Sync(path) // there's nowhere left to report an error
	return 0
}

// Sync makes a log and its rotated file durable. A missing log isn't an error.
func Sync(path string) error {
	var errs []error
	for _, name := range []string{path + RotatedSuffix, path, filepath.Dir(path)} {
		file, err := os.Open(name)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		errs = append(errs, file.Sync(), file.Close())
	}
	return errors.Join(errs...)
}

// parseTarget parses MAXBYTES:FILE. Both values are in one argument, because the shim takes the logger's arguments from
// a URI's query parameters, which are unordered.
func parseTarget(target string) (limit int64, path string, err error) {
	size, path, ok := strings.Cut(target, ":")
	limit, err = strconv.ParseInt(size, 10, 64)
	if !ok || err != nil || limit <= 0 || path == "" {
		return 0, "", fmt.Errorf("berth-helper log: expected MAXBYTES:FILE (got %q)", target)
	}
	return limit, path, nil
}
