// Package layerdiff builds an image layer from a container's root filesystem changes, and scans disks for secrets.
//
// The files are untrusted and can change concurrently: between two system calls, a directory can become a symlink or a
// file a pipe. So they're read by a separate process, `berth-helper layer` or `find-secrets`. Its root directory
// contains only those files, its memory is limited, and berthd can kill it.
package layerdiff

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	goruntime "runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Request says what to read.
type Request struct {
	Upper    string // upper directory of the container's overlay, with the ids that the container sees
	Data     string // data directory on the host; may be missing
	Home     string // home directory in the container
	MaxBytes int64  // of the layer
}

// Report describes a layer. The lists have at most maxReported paths.
type Report struct {
	Logins   []string // paths that were left out because they may have logins
	Packages []string // directories with installed packages, relative to Request.Data
	TooLarge string   // if set, the layer is incomplete, because this file exceeds Request.MaxBytes
	Error    string   // if set, the layer is incomplete
}

const (
	maxReported = 20
	maxMemory   = 2 << 30 // bytes
	bufferSize  = 256 << 10
)

// Write writes the layer as a tar archive, with the program helper. Write kills the process if ctx ends, or if the layer
// doesn't grow for maxSilence. Problems with the files are in the report.
func Write(ctx context.Context, helper string, request Request, maxSilence time.Duration, layer io.Writer) (Report, error) {
	argument, _ := json.Marshal(request) // texts and numbers can always be encoded
	running, kill := context.WithCancel(ctx)
	defer kill()

	output := &watchedWriter{to: layer, maxSilence: maxSilence, timer: time.AfterFunc(maxSilence, kill)}
	defer output.timer.Stop()

	var stderr bytes.Buffer
	err := runHelper(running, helper, []string{"layer", string(argument)}, nil, output, &stderr)
	var report Report
	switch {
	case ctx.Err() != nil:
		return report, context.Cause(ctx)
	case output.err != nil:
		return report, output.err
	case running.Err() != nil:
		return Report{Error: "read stalled"}, nil
	case err != nil:
		return report, fmt.Errorf("%s layer: %w: %.200s", helper, err, stderr.String())
	}
	return report, json.Unmarshal(stderr.Bytes(), &report)
}

func runHelper(ctx context.Context, helper string, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	cmd := exec.CommandContext(ctx, helper, args...) // #nosec G204 -- berth's own program
	cmd.Stdin = stdin
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	cmd.Env = []string{"GOTRACEBACK=none", "GOMAXPROCS=2"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	goruntime.LockOSThread() // the process gets Pdeathsig when this thread ends
	defer goruntime.UnlockOSThread()
	return cmd.Run()
}

// watchedWriter lets a timer run only between writes, and records the error of a write.
type watchedWriter struct {
	to         io.Writer
	timer      *time.Timer
	maxSilence time.Duration
	err        error
}

func (w *watchedWriter) Write(p []byte) (n int, err error) {
	w.timer.Stop()
	defer w.timer.Reset(w.maxSilence)
	n, w.err = w.to.Write(p)
	return n, w.err
}

// Run is `berth-helper layer`. It writes the layer to standard output, and the Report to standard error.
func Run(argument string) error {
	var request Request
	if err := json.Unmarshal([]byte(argument), &request); err != nil {
		return err
	}
	if err := limitMemory(); err != nil {
		return err
	}

	upper, err := openTree(request.Upper)
	if err != nil {
		return err
	}

	output := bufio.NewWriterSize(os.Stdout, bufferSize)
	w := newWalker(request, output)
	if data, err := openTree(request.Data); err == nil && changeRoot(data) == nil {
		w.report.Packages = findPackages()
	}
	if err := changeRoot(upper); err != nil {
		return err
	}

	if err := errors.Join(w.writeLayer(), output.Flush()); err != nil {
		w.report.Error = fmt.Sprintf("%.300s", err)
	}
	return json.NewEncoder(os.Stderr).Encode(w.report)
}

func limitMemory() error {
	return os.NewSyscallError("set memory limit", unix.Setrlimit(unix.RLIMIT_DATA, &unix.Rlimit{Cur: maxMemory, Max: maxMemory}))
}

// openTree returns a private mount of a directory. Unlike with chroot alone, ".." never leads out of such a mount, not
// even from a subdirectory that overlayfs has just moved to its work directory.
func openTree(dir string) (fd int, err error) {
	if fd, err = unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return 0, fmt.Errorf("mount %s: %w", dir, err)
	}
	return fd, nil
}

func changeRoot(tree int) error {
	if err := unix.Fchdir(tree); err != nil {
		return fmt.Errorf("enter container filesystem: %w", err)
	}
	return os.NewSyscallError("chroot", unix.Chroot("."))
}
