package runio

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/runtime/logwriter"
)

// While following a log, the pause between reads grows from firstPause to PollInterval. It starts small so that a
// short job's output doesn't wait a whole interval.
const (
	PollInterval = 100 * time.Millisecond
	firstPause   = 4 * time.Millisecond
	// The pause grows by 1/pauseGrowthDivisor of the time spent following.
	pauseGrowthDivisor = 16
)

// Logs writes the part of a run's output that spec selects to w. If spec.Follow is set, it keeps going until the
// container has exited.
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

	log := &logReader{
		path: s.cfg.LogPath(run),
		out:  lineWriter{w: w, showNumbers: spec.LineNumbers, showTimes: spec.Timestamps, since: spec.Since},
	}
	defer log.close()

	if err := log.copyTail(spec.Tail); err != nil {
		return s.logError(ctx, err)
	}
	if !spec.Follow {
		return nil
	}
	return s.follow(ctx, run, log)
}

// follow copies new output until the log is complete. The last lines may arrive after the process has exited.
func (s *Server) follow(ctx context.Context, run string, log *logReader) error {
	backoffStart := time.Now() // pauses grow with the time since then
	lastActive := backoffStart // when the run was last seen running or producing output
	for {
		// Check the run's state before reading, so that the read is sure to include its last output.
		ended := s.cfg.Runs.HasEnded(run)
		complete := ended && !s.cfg.Runs.HasLogWriter(run) // the process that writes the log has exited too

		n, err := log.copyNew()
		if err != nil || ctx.Err() != nil {
			return s.logError(ctx, errors.Join(err, ctx.Err()))
		}

		if n > 0 || !ended {
			lastActive = time.Now()
		}

		// Stop once the run has ended and there's nothing new to read. If the log isn't complete yet, allow its writer
		// DrainTime to write more.
		caughtUp := ended && n <= 0
		if caughtUp && (complete || time.Since(lastActive) > logwriter.DrainTime) {
			return nil
		}

		// Once the run has ended, go back to short pauses, since the rest of the log is about to arrive.
		if ended {
			backoffStart = lastActive
		}
		if !complete {
			pause := firstPause + time.Since(backoffStart)/pauseGrowthDivisor
			retry.Sleep(ctx, min(pause, PollInterval), nil)
		}
	}
}

// logError converts an error from reading a log to an API error. If ctx is done, it returns ctx's error instead.
func (s *Server) logError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return model.Errorf(model.CodeInternal, "can't read the run's logs on node %s: %v", s.cfg.Node, err)
}

// isUnknownRun reports whether this node has neither the run nor its log.
func (s *Server) isUnknownRun(run string) bool {
	if s.cfg.Runs.IsManaged(run) {
		return false
	}
	for _, name := range []string{s.cfg.LogPath(run), s.cfg.LogPath(run) + logwriter.RotatedSuffix} {
		if _, err := os.Stat(name); err == nil {
			return false
		}
	}
	return true
}
