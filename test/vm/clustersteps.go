package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"berth/model"
)

// clusterSteps lists the steps for a cluster in their order. From the upgrade on, clients
// write all the time.
var clusterSteps = []step[*cluster]{
	{"three hosts with the package of the latest release boot and see each other; each berthd answers", bootHosts},
	{"two hosts join the first with a token; all three vote", joinHosts},
	{"two notebooks run, each with a kernel", startNotebooks},
	{"under load, an upgrade of one host after the other keeps the notebooks, their kernels and all writes", upgradeHosts},
	{"the upgraded berthd stops and deletes the notebooks", deleteNotebooks},
	{"under load, a power cut of a follower loses no acknowledged write", cutFollower},
	{"under load, a power cut of the leader loses no acknowledged write", cutLeader},
	{"under load, a power cut of all three loses no acknowledged write", cutAll},
	{"writes continue with a delay of 50ms ± 10ms in each direction and 5% packet loss", disturbNetwork},
	{"a leader whose clock is 3 hours ahead transfers the leadership; the cluster's time stays correct", leaderClock},
	{"a follower whose clock is 3 hours behind is reported; the cluster's time stays correct", followerClock},
}

func bootHosts(ctx context.Context, c *cluster) error {
	if err := forEachHost(c.hosts, func(h *server) error {
		if err := h.boot(ctx); err != nil {
			return err
		}
		return h.eventually(ctx, recoveryTimeout, "ok", "curl -fsS 127.0.0.1:7180/livez && echo ok")
	}); err != nil {
		return err
	}
	// Until the hosts have finished booting, they're too busy to answer in time.
	return forEachHost(c.hosts, func(h *server) error {
		for _, other := range c.hosts {
			if err := h.eventually(ctx, minute, "there", "timeout 5 bash -c '</dev/tcp/%s/22' && echo there", other.address); err != nil {
				return err
			}
		}
		return nil
	})
}

func joinHosts(ctx context.Context, c *cluster) error {
	token, err := c.hosts[0].sh(ctx, "berth admin cluster token create --role server --uses 2")
	if err != nil {
		return err
	}
	for _, h := range c.hosts[1:] {
		if _, err := h.shWithInput(ctx, strings.NewReader(token), "berthd join %s:7181", c.hosts[0].address); err != nil {
			return err
		}
	}
	return c.waitForVoters(ctx)
}

func cutFollower(ctx context.Context, c *cluster) error {
	_, others, err := c.leader(ctx)
	if err != nil {
		return err
	}
	return c.cutPower(ctx, others[:1])
}

func cutLeader(ctx context.Context, c *cluster) error {
	leader, _, err := c.leader(ctx)
	if err != nil {
		return err
	}
	return c.cutPower(ctx, []*server{leader})
}

func cutAll(ctx context.Context, c *cluster) error { return c.cutPower(ctx, c.hosts) }

// cutPower cuts the power of some hosts during writes, boots the hosts again at once, and
// checks that all acknowledged writes are present.
func (c *cluster) cutPower(ctx context.Context, hosts []*server) error {
	time.Sleep(loadDuration)
	hosts[0].disk.waitForUnflushed()
	at := time.Now()
	for _, h := range hosts {
		_ = h.qemu.Process.Kill()
	}
	for _, h := range hosts {
		disk := h.disk
		h.powerOff()
		logf("%s lost its power, and %d of %d unflushed blocks", h.name, disk.lost, disk.lost+disk.kept)
	}
	if err := forEachHost(hosts, func(h *server) error { return h.boot(ctx) }); err != nil {
		return err
	}
	booted := time.Since(at)
	if err := c.waitForVoters(ctx); err != nil {
		return err
	}
	logf("booted after %.0f s, all three vote after %.0f s; the longest time without an acknowledged write was %.1f s",
		booted.Seconds(), time.Since(at).Seconds(), c.load.longestPause(at).Seconds())
	return c.load.checkServers(ctx)
}

// loadDuration is the length of a measurement, and the time that clients write before a
// disturbance.
const loadDuration = 10 * time.Second

func disturbNetwork(ctx context.Context, c *cluster) error {
	if err := c.measureLatency(ctx, "on a healthy network"); err != nil {
		return err
	}
	const device = "$(ip -br address show to %s | cut -d' ' -f1)"
	if err := forEachHost(c.hosts, func(h *server) error {
		_, err := h.sh(ctx, "tc qdisc add dev "+device+" root netem delay 50ms 10ms loss 5%%", h.address)
		return err
	}); err != nil {
		return err
	}
	if err := c.measureLatency(ctx, "with delay and loss"); err != nil {
		return err
	}
	if err := forEachHost(c.hosts, func(h *server) error {
		_, err := h.sh(ctx, "tc qdisc del dev "+device+" root", h.address)
		return err
	}); err != nil {
		return err
	}
	if err := c.waitForVoters(ctx); err != nil {
		return err
	}
	return c.load.checkServers(ctx)
}

// measureLatency prints the latency of writes.
func (c *cluster) measureLatency(ctx context.Context, when string) error {
	began := time.Now()
	select {
	case <-time.After(3 * loadDuration):
	case <-ctx.Done():
		return ctx.Err()
	}
	all, err := c.load.writesSince(began)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return fmt.Errorf("%s: no write was acknowledged within %s", when, 3*loadDuration)
	}
	middle, high, longest := latencies(all)
	logf("%s: %d writes in %s, half of them within %d ms, 95%% within %d ms, all within %d ms",
		when, len(all), 3*loadDuration, middle.Milliseconds(), high.Milliseconds(), longest.Milliseconds())
	return nil
}

func leaderClock(ctx context.Context, c *cluster) error {
	leader, _, err := c.leader(ctx)
	if err != nil {
		return err
	}
	return c.testClockShift(ctx, leader, 3*time.Hour, func() error {
		at := time.Now()
		if err := c.waitForServers(ctx, minute, func(all []model.Server) error {
			for _, s := range all {
				if s.Leader && s.Name != leader.name {
					logf("%s was the leader with the wrong clock; %s became the leader %.1f s later", leader.name, s.Name, time.Since(at).Seconds())
					return nil
				}
			}
			return errors.New("the server with the wrong clock is still the leader")
		}); err != nil {
			return err
		}
		return nil
	})
}

func followerClock(ctx context.Context, c *cluster) error {
	leader, others, err := c.leader(ctx)
	if err != nil {
		return err
	}
	return c.testClockShift(ctx, others[0], -3*time.Hour, func() error {
		now, _, err := c.leader(ctx)
		if err == nil && now != leader {
			logf("the leader changed from %s to %s", leader.name, now.name)
		}
		return err
	})
}

// testClockShift changes a host's clock, calls checkEffect, and then corrects the clock.
func (c *cluster) testClockShift(ctx context.Context, h *server, by time.Duration, checkEffect func() error) error {
	began := time.Now()
	if err := h.shiftClock(ctx, by); err != nil {
		return err
	}
	if err := checkEffect(); err != nil {
		return err
	}
	if err := c.waitForOffset(ctx, h, by); err != nil {
		return err
	}
	time.Sleep(loadDuration)
	if err := errors.Join(h.shiftClock(ctx, -by), c.waitForOffset(ctx, h, 0)); err != nil {
		return err
	}
	if err := c.checkTimestamps(began); err != nil {
		return err
	}
	return errors.Join(c.waitForVoters(ctx), c.load.checkServers(ctx))
}

func (h *server) shiftClock(ctx context.Context, by time.Duration) error {
	_, err := h.sh(ctx, "date -s '%+d seconds'", int(by.Seconds()))
	return err
}

// waitForOffset waits until the list of servers shows the given offset between a host's clock and
// the leader's clock.
func (c *cluster) waitForOffset(ctx context.Context, h *server, want time.Duration) error {
	return c.waitForServers(ctx, minute, func(all []model.Server) error {
		for _, s := range all {
			if off := time.Duration(s.ClockOffsetMS) * time.Millisecond; s.Name == h.name && (off-want).Abs() < 2*time.Second {
				logf("berth admin cluster status: %s %+d ms %s", s.Name, s.ClockOffsetMS, s.Message)
				return nil
			}
		}
		return fmt.Errorf("the clock offset of %s isn't shown as %s: %+v", h.name, want, all)
	})
}

// checkTimestamps checks that the cluster's timestamps of writes are correct to one minute.
func (c *cluster) checkTimestamps(from time.Time) error {
	all, err := c.load.writesSince(from)
	if err != nil {
		return err
	}
	var far time.Duration
	for _, w := range all {
		far = max(far, w.began.Sub(w.createdAt), w.createdAt.Sub(w.done))
	}
	logf("the timestamps of %d writes were wrong by at most %.1f s", len(all), far.Seconds())
	if len(all) == 0 || far > minute {
		return errors.New("the cluster's time jumped or stopped")
	}
	return nil
}
