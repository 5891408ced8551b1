package runio

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"

	"berth/model"
	"berth/model/listing"
	"berth/model/process"
	"berth/runtime"
	"berth/runtime/archive"
	"berth/runtime/outputs"
)

// maxHelperError is how many bytes of error output are kept from berth-helper, the program that berth provides inside
// each container for tasks such as copying files.
const maxHelperError = 4 << 10

// Exec runs a command in a run's container until it exits or ctx is done, and returns its exit code.
func (s *Server) Exec(
	ctx context.Context, run string, spec process.ExecSpec, streams process.ExecStreams,
) (int, error) {
	return s.exec(ctx, run, run, spec, streams)
}

// exec is like Exec, but counts the command's limits and traffic under limitKey, which is usually the run's ID.
func (s *Server) exec(
	ctx context.Context, run, limitKey string, spec process.ExecSpec, streams process.ExecStreams,
) (int, error) {
	// An SSH session is an ordinary command that runs berth-helper's SSH server.
	if spec.SSH {
		if len(spec.Command) > 0 || spec.Terminal {
			return 0, model.InvalidField("ssh",
				"can't be combined with a command or terminal (the SSH client requests those)")
		}
		spec.Command = []string{runtime.HelperPath, "ssh"}
		spec.SSH = false
	}

	if len(spec.Command) == 0 {
		return 0, model.InvalidField("command", "is required")
	}
	if err := s.cfg.Runs.CheckRunning(ctx, run); err != nil {
		return 0, err
	}

	// A kept terminal is a web UI terminal that outlives its connection. These have a separate limit.
	kind := execRequests
	if spec.IsKeptTerminal() && streams.Stdin != nil {
		kind = keptTerminals
	}

	end, err := s.limits.open(limitKey, kind)
	if err != nil {
		return 0, err
	}
	defer end()

	streams = countTraffic(s.limits.trafficOf(limitKey), &spec, streams)
	if err := s.limits.waitForStart(ctx, limitKey); err != nil {
		return 0, err
	}

	code, err := s.cfg.Runtime.Exec(ctx, run, spec, streams)
	if err == nil {
		return code, nil
	}

	redacted := s.cfg.Runs.Redact(run, err)
	switch {
	case ctx.Err() != nil:
		return 0, context.Cause(ctx)
	case errors.Is(err, runtime.ErrNotFound), errors.Is(err, runtime.ErrNotRunning):
		return 0, model.Errorf(model.CodeConflict, "container is no longer running").Advise("Start the instance again")
	case errors.Is(err, runtime.ErrFrozen):
		return 0, model.Errorf(model.CodeUnavailable, "container is frozen").
			Advise("Check whether node %s is out of disk space", s.cfg.Node)
	case errors.Is(err, runtime.ErrInvalid):
		return 0, model.Errorf(model.CodeInvalid, "can't start the command in the container: %v", redacted)
	case runtime.IsUnavailable(err):
		return 0, s.cfg.Unavailable(redacted)
	}
	return 0, model.Errorf(model.CodeInternal, "command failed: %v", redacted)
}

// countTraffic wraps streams so that they count toward a run's traffic, which keeps the run from being considered
// idle. Starting a command also counts as using the run. Opening a kept terminal doesn't, because a forgotten browser
// window reconnects to it over and over.
func countTraffic(t *traffic, spec *process.ExecSpec, streams process.ExecStreams) process.ExecStreams {
	if !spec.IsKeptTerminal() {
		t.noteUse()
	}

	if streams.Stdin != nil {
		terminal := spec.Terminal || spec.IsKeptTerminal()
		streams.Stdin = countedInput{Reader: streams.Stdin, traffic: t, terminal: terminal}
	}
	if streams.Stdout != nil {
		streams.Stdout = countedOutput{Writer: streams.Stdout, traffic: t}
	}
	return streams
}

// CopyFrom writes a file or directory in a run's container to w, as a tar archive.
func (s *Server) CopyFrom(ctx context.Context, run, path string, w io.Writer) error {
	return s.runHelper(ctx, run, run, []string{"tar-out", path}, process.ExecStreams{Stdout: w})
}

// CopyResults writes $BERTH_RESULTS in a run's container to w, as a tar archive. If running isn't nil, it lists files
// elsewhere that will become results when the job ends, and the archive includes those too.
//
// Other workspace members can read results too, so these copies have separate limits and don't keep an idle run alive.
func (s *Server) CopyResults(ctx context.Context, run string, running *outputs.Preview, w io.Writer) error {
	args := []string{"tar-out", runtime.ResultsPath}
	streams := process.ExecStreams{Stdout: w}
	if running != nil {
		args = []string{"tar-results", running.Dir}
		streams.Stdin = archive.ListOutputs(running.Files)
	}
	return s.runHelper(ctx, run, "results of "+run, args, streams)
}

// CopyPartOfResults is like CopyResults for a finished job, but only writes the given files and directories.
func (s *Server) CopyPartOfResults(ctx context.Context, run string, names []string, w io.Writer) error {
	streams := process.ExecStreams{Stdin: archive.ListOutputs(names), Stdout: w}
	return s.runHelper(ctx, run, "results of "+run, []string{"tar-part", runtime.ResultsPath}, streams)
}

// CopyTo unpacks a tar archive into a directory in a run's container. notice is berth-helper's message about the
// backups that it has made, if any.
func (s *Server) CopyTo(ctx context.Context, run, dir string, r io.Reader) (notice string, err error) {
	out := &limitedBuffer{limit: maxHelperError}
	err = s.runHelper(ctx, run, run, []string{"tar-in", dir}, process.ExecStreams{Stdin: r, Stdout: out})
	return out.String(), err
}

// maxListing is how many bytes of berth-helper's output ListFiles accepts.
const maxListing = 4 << 20

// ListFiles describes a file or directory in a run's container. It validates berth-helper's output, because the
// container's processes could tamper with it.
func (s *Server) ListFiles(ctx context.Context, run, path string) (*listing.Listing, error) {
	out := &limitedBuffer{limit: maxListing}
	if err := s.runHelper(ctx, run, run, []string{"list", path}, process.ExecStreams{Stdout: out}); err != nil {
		return nil, err
	}

	var files listing.Listing
	err := json.Unmarshal([]byte(out.String()), &files)
	if err != nil || len(files.Entries) > listing.MaxEntries {
		return nil, model.Errorf(model.CodeInternal, "berth-helper returned an invalid file list")
	}
	return &files, nil
}

// runHelper runs berth-helper in a run's container. args are its subcommand and path, and limitKey is the same as in
// exec. If the helper fails, the error includes what it wrote to stderr.
func (s *Server) runHelper(
	ctx context.Context, run, limitKey string, args []string, streams process.ExecStreams,
) error {
	stderr := &limitedBuffer{limit: maxHelperError}
	streams.Stderr = stderr
	spec := process.ExecSpec{Command: slices.Concat([]string{runtime.HelperPath}, args)}
	code, err := s.exec(ctx, run, limitKey, spec, streams)
	if err != nil {
		return err
	}
	if code == 0 {
		return nil
	}

	text := stderr.String()
	if text == "" {
		return model.Errorf(model.CodeInternal, "berth-helper %s %s exited with code %d and no error message",
			args[0], args[1], code)
	}
	return model.Errorf(model.CodeInvalid, "in the container: %v", s.cfg.Runs.Redact(run, errors.New(text)))
}

// limitedBuffer keeps the first limit bytes written to it, and discards the rest. It's safe for concurrent use.
type limitedBuffer struct {
	limit int
	mu    sync.Mutex
	text  []byte
}

func (s *limitedBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	keep := min(len(p), s.limit-len(s.text))
	s.text = append(s.text, p[:keep]...)
	return len(p), nil
}

func (s *limitedBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.TrimSpace(strings.ToValidUTF8(string(s.text), "�"))
}
