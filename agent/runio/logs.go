package runio

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"berth/internal/retry"
	"berth/model"
)

// Parameters for following a log.
const (
	PollInterval = 100 * time.Millisecond // between reads of the file
	drainTime    = 300 * time.Millisecond // the last lines may arrive after the exit of the process
)

// Logs writes the part of a run's output that spec selects to w. With spec.Follow, Logs continues until
// the container has ended.
func (s *Server) Logs(ctx context.Context, run string, spec model.LogSpec, w io.Writer) error {
	if s.isUnknownRun(run) {
		return model.Errorf(model.CodeNotFound, "no logs for this run on node %s", s.cfg.Node).
			Advise("Either it never ran there, or its logs expired or were deleted to free up space")
	}
	if spec.Follow {
		if err := s.cfg.Runs.WaitUntilSynced(ctx); err != nil {
			return err
		}
	}
	end, err := s.limits.open(run, logRequests)
	if err != nil {
		return err
	}
	defer end()
	log := &logReader{path: s.cfg.LogPath(run), out: lineWriter{w: w, showNumbers: spec.LineNumbers, showTimes: spec.Timestamps, since: spec.Since}}
	defer log.close()
	if err := log.copyTail(spec.Tail); err != nil {
		return s.logError(ctx, err)
	}
	if !spec.Follow {
		return nil
	}
	for quiet := time.Duration(0); ; {
		ended := s.cfg.Runs.HasEnded(run) // checked before the read, so that the read includes the last output
		n, err := log.copyNew()
		if err != nil || ctx.Err() != nil {
			return s.logError(ctx, errors.Join(err, ctx.Err()))
		}
		quiet += PollInterval
		if n > 0 || !ended {
			quiet = 0
		}
		if quiet > drainTime {
			return nil
		}
		retry.Sleep(ctx, PollInterval, nil)
	}
}

func (s *Server) logError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return model.Errorf(model.CodeInternal, "can't read the run's logs on node %s: %v", s.cfg.Node, err)
}

// isUnknownRun reports whether this host has neither the run nor its output.
func (s *Server) isUnknownRun(run string) bool {
	if s.cfg.Runs.IsManaged(run) {
		return false
	}
	for _, name := range []string{s.cfg.LogPath(run), s.cfg.LogPath(run) + rotatedSuffix} {
		if _, err := os.Stat(name); err == nil {
			return false
		}
	}
	return true
}
