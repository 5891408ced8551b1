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

// Certificates, billing and timed deletions all depend on a server's wall clock, so a server only runs while that clock
// is plausible: either it's synchronized, or it's not too far from the last good time that berthd recorded on disk.
// A worker measures time since boot instead, so it keeps managing its containers and just reports the problem.

const (
	// clockInterval is how often the clock is checked.
	clockInterval = 2 * time.Second

	// clockSyncWait is how long after boot a server waits for NTP if its clock seems to have resumed from the time
	// of the last shutdown, as it does on a board without a battery.
	clockSyncWait = time.Minute
)

// waitForClock blocks a starting server until its clock is plausible or ctx is done. If the clock was wrong and has
// been fixed, it returns an error that wraps cluster.ErrRestart. On a worker, it returns immediately.
func waitForClock(ctx context.Context, c config.Config, log *slog.Logger) error {
	joinState, err := cluster.LoadJoinState(c.DataDir)
	if err != nil {
		return err
	}
	if joinState.Role != trust.Server {
		return nil
	}

	problem := func() message.Text { return readClock().Problem(c.DataDir, doctor.MaxClockLag) }
	if problem().Message != "" {
		return waitForClockFix(ctx, c, log, problem)
	}

	// The clock is plausible, but may have resumed from the time of the last shutdown. Give NTP a chance to correct it.
	for ctx.Err() == nil && boottime() < clockSyncWait && readClock().LooksRestored(c.DataDir, boottime()) {
		sdNotify(log, "STATUS=Waiting up to a minute for the clock to synchronize")
		retry.Sleep(ctx, clockInterval, nil)
	}
	return nil
}

// waitForClockFix reports a clock problem to the log, systemd and local clients until it goes away or ctx is done.
// Once the problem is gone, it returns an error that wraps cluster.ErrRestart.
func waitForClockFix(ctx context.Context, c config.Config, log *slog.Logger, problem func() message.Text) error {
	c.Metrics.Listen = "" // only open the API's listeners
	listeners, err := listen(&c, log)
	if err != nil {
		return err
	}

	var tasks sync.WaitGroup
	defer tasks.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// Answer every API request with the problem.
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

	for _, listener := range append(listeners.public, listeners.control) {
		tasks.Go(func() { _ = server.Serve(listener) }) // closes the listener when it returns
	}

	// Keep systemd's watchdog from killing berthd while it waits. The only health check is that ctx isn't done.
	tasks.Go(func() { _ = runWatchdog(ctx, log, context.Context.Err) }) // never fails

	log.Error("waiting for the system clock to be set", "problem", problem().Message)
	for {
		text := problem()
		if ctx.Err() != nil {
			return nil
		}
		if text.Message == "" {
			// Restart instead of continuing, because the watchdog is armed now and could kill a slow startup.
			return fmt.Errorf("the system clock was set: %w", cluster.ErrRestart)
		}

		// Report ready. A unit that stays "activating" would time out, and would block the boot or installation that
		// sets up NTP.
		sdNotify(log, systemd.SdNotifyReady+"\nSTATUS=Waiting: "+text.Message)
		retry.Sleep(ctx, clockInterval, nil)
	}
}

// watchClock checks the clock until ctx is done, and records the time on disk while the clock is plausible. If the
// clock goes wrong on a worker, it only reports the problem. On a server, it returns cluster.ErrRestart, and the
// restarted berthd waits in waitForClock. The restart comes minutes before the cluster would adopt the wrong time.
func (p *components) watchClock(ctx context.Context) error {
	sdNotify(p.log, "STATUS=") // clear any status left by waitForClock

	maxLag := doctor.MaxClockLag // how far the clock may be behind the recorded time
	wasWrong := false
	for ctx.Err() == nil {
		clock := readClock()
		problem := clock.Problem(p.config.DataDir, maxLag).Message
		wrong := problem != ""
		if wrong {
			isServer := p.daemon.Server != nil
			if isServer {
				return fmt.Errorf("%s: %w", problem, cluster.ErrRestart)
			}
			if !wasWrong {
				p.log.Error("this node may be unable to connect until its clock is set", "problem", problem)
			}
		} else {
			_ = clock.Record(p.config.DataDir) // other checks report a failing disk

			// The clock has been right once, so assume from now on that a step back is a deliberate correction, and
			// allow a much larger one.
			maxLag = doctor.MaxClockGap
		}

		// Show the problem in "systemctl status", or clear it once it's gone.
		if wrong || wasWrong {
			sdNotify(p.log, "STATUS="+problem)
		}
		wasWrong = wrong

		retry.Sleep(ctx, clockInterval, nil)
	}
	return nil
}

// readClock returns the wall clock time and whether the kernel considers it synchronized.
func readClock() doctor.Clock {
	clock, _ := doctor.ThisHost().Clock() // after an error, the clock counts as unsynchronized
	if offset := clockOffset(); offset != 0 {
		return doctor.Clock{Now: clock.Now.Add(offset)} // a test has shifted the clock, so it isn't synchronized
	}
	return clock
}

// wallClock is time.Now, except that test builds can shift it.
func wallClock() time.Time { return time.Now().Add(clockOffset()) }
