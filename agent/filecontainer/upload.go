package filecontainer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"berth/agent/containerspec"
	"berth/model"
	"berth/model/process"
	"berth/runtime"
)

// signalExitCode is added to a signal's number to form the exit code of a process killed by that signal.
const signalExitCode = 128

// Unpack extracts an archive of uploaded files into the data directory of the run that a describes, which is about to
// start. The archive is untrusted, so it's extracted in a temporary container. The caller must have locked the disk.
//
// It returns runtime.ErrTooLarge if the files don't fit on the disk, and runtime.ErrInvalid if retrying won't help.
// If CloseAll interrupts it, Unpack returns the error that was passed to CloseAll.
func (s *Server) Unpack(
	ctx context.Context, a *model.Assignment, image string, disk *containerspec.Resources, archive io.Reader,
) error {
	id := idPrefix + a.Run + "-upload"
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)

	// Register the call, so that CloseAll can interrupt it and RemoveLeftovers leaves its container alone.
	s.mu.Lock()
	s.unpacking[id] = end
	s.mu.Unlock()

	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.unpacking, id)
	}()

	// An earlier attempt may have left a container behind.
	if err := s.deleteContainer(ctx, id); err != nil {
		return err
	}

	// The temporary container has the run's image and resource limits, but not its GPUs or secrets. Its main process
	// just sleeps.
	unpacker := *a
	unpacker.Run = id
	unpacker.Devices = nil
	unpacker.Secrets = nil
	unpacker.Gang = nil
	unpacker.Spec = model.RunSpec{
		ImageDigest: a.Spec.ImageDigest,
		VolumePath:  a.Spec.DataDir(),
		Entrypoint:  []string{runtime.HelperPath, "pause"},
	}

	spec := containerspec.New(s.cfg.ClusterID(), image, "", &unpacker, disk)
	err := s.runUnpacker(ctx, spec, unpacker.Spec.VolumePath, archive)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}

	// Delete the container even if ctx has been canceled.
	cleanupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
	defer cancel()
	return errors.Join(err, s.deleteContainer(cleanupCtx, id))
}

// runUnpacker starts a container, and runs berth-helper in it to extract the archive into dir.
func (s *Server) runUnpacker(ctx context.Context, spec runtime.Spec, dir string, archive io.Reader) error {
	if _, err := s.cfg.Runtime.Create(ctx, spec); err != nil {
		return err
	}
	if _, err := s.cfg.Runtime.Start(ctx, spec.ID); err != nil {
		return err
	}

	var stderr strings.Builder
	untar := process.ExecSpec{Command: []string{runtime.HelperPath, "tar-in", dir}}
	code, err := s.cfg.Runtime.Exec(ctx, spec.ID, untar, process.ExecStreams{Stdin: archive, Stderr: &stderr})
	switch {
	case err != nil:
		return err
	case code == 0:
		return nil
	case code > signalExitCode: // for example, the container was killed from outside
		return fmt.Errorf("berth-helper was killed by signal %d", code-signalExitCode)
	case code == process.HelperExitNoSpace:
		return fmt.Errorf("%.500s: %w", stderr.String(), runtime.ErrTooLarge)
	}
	return fmt.Errorf("%w: %.500s", runtime.ErrInvalid, strings.TrimSpace(stderr.String()))
}
