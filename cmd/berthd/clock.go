package main

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"

	"berth/agent/doctor"
	"berth/api"
	"berth/cluster"
	"berth/cluster/trust"
	"berth/daemon/config"
	"berth/internal/message"
	"berth/internal/retry"
	"berth/model"
)

// A server's clock dates certificates, charges and deletions, so a server only runs while its clock is plausible. A worker
// measures everything on the boot clock. It keeps managing its runs, and only reports the problem.

const (
	clockInterval = 2 * time.Second
	// clockSyncWait is how long after a boot a server waits for NTP to correct a clock that looks restored.
	clockSyncWait = time.Minute
)

// waitForClock delays the start of a server until its clock is plausible or ctx ends.
func waitForClock(ctx context.Context, c config.Config, log *slog.Logger) error {
	if m, err := cluster.LoadJoinState(c.DataDir); err != nil || m.Role != trust.Server {
		return err
	}

	problem := func() message.Text { return readClock().Problem(c.DataDir, doctor.MaxClockLag) }
	if problem().Message != "" {
		return explainUntilSolved(ctx, c, log, problem)
	}

	for ctx.Err() == nil && boottime() < clockSyncWait && readClock().LooksRestored(c.DataDir, boottime()) {
		sdNotify(log, "STATUS=Waiting up to a minute for the clock to synchronize")
		retry.Sleep(ctx, clockInterval, nil)
	}
	return nil
}

// explainUntilSolved tells the log, systemd and local clients about a problem of the clock, until it's gone or ctx ends.
func explainUntilSolved(ctx context.Context, c config.Config, log *slog.Logger, problem func() message.Text) error {
	c.Metrics.Listen = ""
	l, err := listen(&c, log)
	if err != nil {
		return err
	}

	var tasks sync.WaitGroup
	defer tasks.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	server := &http.Server{
		ReadHeaderTimeout: clockInterval,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			api.WriteError(w, r, &model.Error{
				Code: model.CodeUnavailable,
				Text: problem().Prefix("berthd is waiting to start: "),
			})
		}),
	}
	defer func() { _ = server.Close() }() // berthd restarts or exits next

	for _, listener := range append(l.public, l.control) {
		tasks.Go(func() { _ = server.Serve(listener) }) // closes the listener
	}

	tasks.Go(func() { _ = runWatchdog(ctx, log, context.Context.Err) }) // never fails
	log.Error("waiting for the system clock to be set", "problem", problem().Message)
	for text := problem(); text.Message != "" && ctx.Err() == nil; text = problem() {
		// A unit that stays "activating" would time out, and would block the boot or installation that sets up NTP.
		sdNotify(log, systemd.SdNotifyReady+"\nSTATUS=Waiting: "+text.Message)
		retry.Sleep(ctx, clockInterval, nil)
	}

	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("the system clock was set: %w", cluster.ErrRestart) // the watchdog is on now, and could kill a slow start
}

// watchClock records the time while it's plausible. Otherwise it restarts a server, which then waits. That happens minutes
// before the cluster time would follow a jump of the clock.
func (p *components) watchClock(ctx context.Context) error {
	sdNotify(p.log, "STATUS=")
	for maxLag, wasWrong := doctor.MaxClockLag, false; ctx.Err() == nil; retry.Sleep(ctx, clockInterval, nil) {
		clock := readClock()
		problem := clock.Problem(p.config.DataDir, maxLag).Message
		isWrong := problem != ""
		switch {
		case !isWrong:
			_ = clock.Record(p.config.DataDir) // other checks report a failing disk
			maxLag = doctor.MaxClockGap        // from now on, a step back is somebody's correction
		case p.daemon.Server != nil:
			return fmt.Errorf("%s: %w", problem, cluster.ErrRestart)
		case !wasWrong:
			p.log.Error("this node may be unable to connect until its clock is set", "problem", problem)
		}

		if isWrong || wasWrong {
			sdNotify(p.log, "STATUS="+problem)
		}
		wasWrong = isWrong
	}
	return nil
}

// readClock returns wallClock with the kernel's opinion of it.
func readClock() doctor.Clock {
	clock, _ := doctor.ThisHost().Clock() // after an error, the clock counts as unsynchronized
	if offset := clockOffset(); offset != 0 {
		return doctor.Clock{Now: clock.Now.Add(offset)}
	}
	return clock
}

func wallClock() time.Time { return time.Now().Add(clockOffset()) }
