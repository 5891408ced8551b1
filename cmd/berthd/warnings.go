package main

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"berth/agent/doctor"
	"berth/daemon"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
)

// hostWarnings returns the current problems with the host and the configuration.
func (p *components) hostWarnings() []model.StatusWarning {
	warnings := slices.Concat(
		daemon.NewWarnings("certificate", model.SeverityError, p.certificates.warnings(time.Now())...),
		daemon.NewWarnings("config_refused", model.SeverityError, p.live.reloadWarning()),
		daemon.NewWarnings("restart_needed", model.SeverityWarning, p.live.restartWarning()))
	for _, check := range p.hostChecks {
		warnings = append(warnings, check.warnings(time.Now())...)
	}
	return warnings
}

// checkSubnets warns if another network overlaps the subnet used for containers or for multi-node jobs.
func (p *components) checkSubnets() []model.StatusWarning {
	return slices.Concat(
		daemon.NewWarnings("subnet", model.SeverityWarning, p.network.SubnetProblem()),
		daemon.NewWarnings("gang_subnet", model.SeverityInfo, p.network.GangSubnetProblem()))
}

// hostCheck periodically checks the host in the background, so that status requests never wait for a subprocess or a
// disk.
type hostCheck struct {
	run          func(context.Context) []model.StatusWarning
	delay        time.Duration // before the first run
	interval     time.Duration // between runs
	latest       atomic.Pointer[[]model.StatusWarning]
	runningSince atomic.Pointer[time.Time] // nil between runs
}

// maxCheckTime is how long a check can run before it counts as stuck. It exceeds the timeouts of all the programs that
// the checks run.
const maxCheckTime = 3 * time.Minute

// newHostChecks returns two background checks, which together run the checks of "berth admin doctor": the cheap ones
// every few seconds, and the expensive ones every minute.
func (p *components) newHostChecks() []*hostCheck {
	c := p.config
	host := doctor.ThisHost().WithCachedSync()
	if clockOffset() != 0 {
		// A test has shifted berthd's clock, so check that clock instead of the host's.
		host.Clock = func() (doctor.Clock, error) { return readClock(), nil }
	}

	options := doctor.Options{
		DataDir:  c.DataDir,
		Socket:   c.Socket,
		Bridge:   c.Network.Bridge,
		Programs: runtime.ProgramDir(),
		Guard:    doctor.AskGuard(c.RunDir),
	}

	cheap := &hostCheck{
		interval: 5 * time.Second,
		run: func(ctx context.Context) []model.StatusWarning {
			return slices.Concat(
				doctor.Warnings(ctx, host, options, doctor.Cheap),
				p.daemon.CheckSnapshotLocation(),
				p.checkSubnets())
		},
	}

	// The expensive checks run other programs. The delay avoids that load during startup, while berthd is reattaching
	// to running containers and replaying its Raft log.
	expensive := &hostCheck{
		delay:    10 * time.Second,
		interval: time.Minute,
		run: func(ctx context.Context) []model.StatusWarning {
			return doctor.Warnings(ctx, host, options, doctor.Expensive)
		},
	}

	return []*hostCheck{cheap, expensive}
}

// runHostChecks runs the checks until ctx is done. It doesn't wait for them to finish, because a check may be stuck on
// an unresponsive disk.
func (p *components) runHostChecks(ctx context.Context) error {
	for _, check := range p.hostChecks {
		go check.repeat(ctx)
	}
	<-ctx.Done()
	return nil
}

// repeat runs the check after c.delay and then at every c.interval, until ctx is done.
func (c *hostCheck) repeat(ctx context.Context) {
	for wait := c.delay; ; wait = c.interval {
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}

		c.runningSince.Store(new(time.Now()))
		warnings := c.run(ctx)
		c.latest.Store(&warnings)
		c.runningSince.Store(nil)
	}
}

// warnings returns the result of the last completed run, plus a warning if the current run is stuck.
func (c *hostCheck) warnings(now time.Time) (warnings []model.StatusWarning) {
	if latest := c.latest.Load(); latest != nil {
		warnings = slices.Clone(*latest)
	}

	if since := c.runningSince.Load(); since != nil && now.Sub(*since) > maxCheckTime {
		warnings = append(warnings, model.StatusWarning{
			Severity: model.SeverityError,
			Code:     "checks_hang",
			Text: message.New("node checks have been stuck for %s", words.Duration(now.Sub(*since))).
				Advise("Check dmesg for an unresponsive disk or mount"),
		})
	}
	return warnings
}
