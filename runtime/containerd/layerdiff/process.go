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

// Request describes the layer to build.
type Request struct {
	Upper    string // upper directory of the container's overlay, with file owners as the container sees them
	Data     string // host path of the container's data directory, searched for packages; it doesn't have to exist
	Home     string // home directory in the container
	MaxBytes int64  // size limit for the layer

	// IsSetup means that a setup script made the changes. Nobody has worked in such a container, and the script's author
	// wants all that it made, so only the files that are known to hold credentials are left out.
	IsSetup bool
}

// Report is the outcome of building a layer. Each list holds at most maxReported paths. If TooLarge or Error is set,
// the layer is incomplete.
type Report struct {
	Logins   []string // paths that were left out because they may contain credentials
	Packages []string // directories with installed packages, relative to Request.Data
	TooLarge string   // the file that would have pushed the layer past Request.MaxBytes
	Error    string   // why the layer couldn't be finished
}

const (
	maxReported = 60
	maxMemory   = 2 << 30 // the helper process's memory limit, in bytes
	bufferSize  = 256 << 10
	pipeSize    = 1 << 20 // with the default of 64 KiB, switching between the two processes costs more than copying
)

// Write writes a layer as a tar archive, by running `berth-helper layer`. helper is the path of that binary. Write
// kills the process if ctx is done, or if the layer doesn't grow for maxSilence. Problems with the container's files
// are returned in the Report, not as an error.
func Write(
	ctx context.Context, helper string, request Request, maxSilence time.Duration, layer io.Writer,
) (Report, error) {
	argument, _ := json.Marshal(request) // can't fail for strings and numbers
	running, kill := context.WithCancel(ctx)
	defer kill()

	output := &watchedWriter{to: layer, maxSilence: maxSilence, timer: time.AfterFunc(maxSilence, kill)}
	defer output.timer.Stop()

	var stderr bytes.Buffer
	err := runHelper(running, helper, []string{"layer", string(argument)}, nil, output, &stderr)

	// Cancellation, a failed write and a stall all make the helper fail too, so check for those first.
	switch {
	case ctx.Err() != nil:
		return Report{}, context.Cause(ctx)
	case output.err != nil:
		return Report{}, output.err
	case running.Err() != nil:
		return Report{Error: "read stalled"}, nil
	case err != nil:
		return Report{}, fmt.Errorf("%s layer: %w: %.200s", helper, err, stderr.String())
	}

	var report Report
	err = json.Unmarshal(stderr.Bytes(), &report)
	return report, err
}

// runHelper runs berth-helper and waits for it to exit. The kernel kills the process if berthd dies first.
func runHelper(ctx context.Context, helper string, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	cmd := exec.CommandContext(ctx, helper, args...) // #nosec G204 -- berth's own program
	cmd.Stdin = stdin
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	cmd.Env = []string{"GOTRACEBACK=none", "GOMAXPROCS=2"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}

	// The kernel sends Pdeathsig when the parent thread exits, so keep this thread alive until the helper is done.
	goruntime.LockOSThread()
	defer goruntime.UnlockOSThread()
	return cmd.Run()
}

// watchedWriter restarts a timer after each write, and records the write's error. The timer is stopped during the
// write, so that a slow destination doesn't count as a stall.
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

// ReadFrom implements io.ReaderFrom, to empty the helper's pipe with a single read.
func (w *watchedWriter) ReadFrom(pipe io.Reader) (int64, error) {
	// Hide the methods that would bypass the buffer.
	return io.CopyBuffer(struct{ io.Writer }{w}, struct{ io.Reader }{pipe}, make([]byte, pipeSize))
}

// Run implements `berth-helper layer`. It writes the layer to standard output, and the Report to standard error.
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

	_, _ = unix.FcntlInt(os.Stdout.Fd(), unix.F_SETPIPE_SZ, pipeSize) // a smaller pipe is only slower
	output := bufio.NewWriterSize(os.Stdout, bufferSize)
	w := newWalker(request, output)

	// Look for packages in the data directory. They're only a hint, so skip this step on any error.
	if data, err := openTree(request.Data); err == nil {
		if err := changeRoot(data); err == nil {
			w.report.Packages = findPackages()
		}
	}

	if err := changeRoot(upper); err != nil {
		return err
	}

	writeErr := w.writeLayer()
	flushErr := output.Flush()
	if err := errors.Join(writeErr, flushErr); err != nil {
		w.report.Error = fmt.Sprintf("%.300s", err)
	}
	return json.NewEncoder(os.Stderr).Encode(w.report)
}

func limitMemory() error {
	err := unix.Setrlimit(unix.RLIMIT_DATA, &unix.Rlimit{Cur: maxMemory, Max: maxMemory})
	return os.NewSyscallError("set memory limit", err)
}

// openTree returns a file descriptor for a private mount of dir. ".." never leads out of such a mount. With chroot
// alone it could, for example from a subdirectory that overlayfs has just moved to its work directory.
func openTree(dir string) (fd int, err error) {
	fd, err = unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.AT_SYMLINK_NOFOLLOW)
	if err != nil {
		return 0, fmt.Errorf("mount %s: %w", dir, err)
	}
	return fd, nil
}

// changeRoot makes a mount from openTree this process's root and working directory.
func changeRoot(tree int) error {
	if err := unix.Fchdir(tree); err != nil {
		return fmt.Errorf("enter container filesystem: %w", err)
	}
	return os.NewSyscallError("chroot", unix.Chroot("."))
}
