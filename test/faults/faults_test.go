package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/hosts"
)

// fault is a kind of failure. inject starts the failure and returns a function that is called
// later and reports whether the failure had an effect.
type fault struct {
	name   string
	whole  bool // without a majority, so writes wait until the fault ends
	inject func(*faultTest) (seen func() bool, err error)
}

func always() bool { return true }

var faults = []fault{
	{"kill -9 a server", false, func(tr *faultTest) (func() bool, error) { return tr.kill(tr.anyServer()) }},
	{"kill -9 the leader", false, func(tr *faultTest) (func() bool, error) { return tr.kill(tr.leader()) }},
	{"kill -9 all servers", true, func(tr *faultTest) (func() bool, error) { return tr.kill(tr.servers()...) }},
	{"kill -9 the worker", false, func(tr *faultTest) (func() bool, error) { return tr.kill(tr.worker) }},
	{"pause a server", false, func(tr *faultTest) (func() bool, error) { return tr.pause(tr.anyServer()) }},
	{"pause the leader", false, func(tr *faultTest) (func() bool, error) { return tr.pause(tr.leader()) }},
	{"cut a server off", false, func(tr *faultTest) (func() bool, error) {
		return tr.fail(hosts.Between([]*hosts.Host{tr.anyServer()}, tr.rack.Hosts))
	}},
	{"cut the leader off", false, func(tr *faultTest) (func() bool, error) {
		return tr.fail(hosts.Between([]*hosts.Host{tr.leader()}, tr.rack.Hosts))
	}},
	{"cut the worker off", false, func(tr *faultTest) (func() bool, error) {
		return tr.fail(hosts.Between([]*hosts.Host{tr.worker}, tr.rack.Hosts))
	}},
	{"drop what a server sends", false, func(tr *faultTest) (func() bool, error) {
		return tr.fail(oneWay(hosts.Between([]*hosts.Host{tr.anyServer()}, tr.rack.Hosts), 0))
	}},
	{"drop what the leader is sent", false, func(tr *faultTest) (func() bool, error) {
		return tr.fail(oneWay(hosts.Between([]*hosts.Host{tr.leader()}, tr.rack.Hosts), 1))
	}},
	{"cut two servers off from each other", false, func(tr *faultTest) (func() bool, error) {
		two := tr.servers()
		tr.random.Shuffle(len(two), func(i, j int) { two[i], two[j] = two[j], two[i] })
		return tr.fail(hosts.Between(two[:1], two[1:2]))
	}},
	{"lose 30% of all packets", true, func(tr *faultTest) (func() bool, error) {
		all := hosts.Between(tr.rack.Hosts, tr.rack.Hosts)
		for i := range all {
			all[i].Percent = 30
		}
		return tr.fail(all)
	}},
	{"fill a server's disk", false, func(tr *faultTest) (func() bool, error) {
		h := tr.anyServer()
		return h.IsDiskFull, h.FillDisk()
	}},
}

// oneWay picks one direction of each pair from hosts.Between.
func oneWay(both []hosts.Drop, which int) []hosts.Drop {
	var some []hosts.Drop
	for i := which; i < len(both); i += 2 {
		some = append(some, both[i])
	}
	return some
}

func (tr *faultTest) servers() []*hosts.Host { return slices.Clone(tr.rack.Hosts[:servers]) }
func (tr *faultTest) anyServer() *hosts.Host { return tr.rack.Hosts[tr.random.IntN(servers)] }

// leader returns the leader that any server reports, or any server if there is no leader.
func (tr *faultTest) leader() *hosts.Host {
	other := tr.anyServer()
	for _, h := range tr.servers() {
		ctx, cancel := context.WithTimeout(tr.Context(), attempt)
		all, err := h.Client().Servers(ctx)
		cancel()
		if i := slices.IndexFunc(all, func(s model.Server) bool { return s.Leader }); err == nil && i >= 0 {
			return tr.rack.Hosts[slices.IndexFunc(tr.rack.Hosts, func(h *hosts.Host) bool { return h.Name == all[i].Name })]
		}
	}
	return other
}

func (tr *faultTest) kill(some ...*hosts.Host) (func() bool, error) {
	tr.cut = true
	for _, h := range some {
		h.Kill()
	}
	return always, nil
}

func (tr *faultTest) pause(h *hosts.Host) (func() bool, error) {
	h.Pause()
	return h.IsPaused, nil
}

func (tr *faultTest) fail(drops []hosts.Drop) (func() bool, error) {
	return func() bool {
		n, err := tr.rack.DroppedPackets(tr.Context())
		return err == nil && n > 0
	}, tr.rack.DropPackets(tr.Context(), drops...)
}

// end undoes all faults. berthd must still run, unless the test killed it.
func (tr *faultTest) end() error {
	errs := []error{tr.rack.HealNetwork(tr.Context())}
	for _, h := range tr.rack.Hosts {
		h.Resume()
		if !h.IsRunning() && !tr.cut {
			errs = append(errs, fmt.Errorf("berthd on %s has ended by itself", h.Name))
		}
		errs = append(errs, h.FreeDisk(), h.Start())
	}
	tr.cut = false
	return errors.Join(errs...)
}

// recoveryTimes counts the faults and how long the cluster needed after each.
type recoveryTimes struct {
	planned, seen int
	unseen        []string
	times         map[string][]time.Duration // until the next write, by kind of fault
}

// Duration of a fault.
const (
	shortest = 500 * time.Millisecond
	longest  = 2500 * time.Millisecond
)

// injectMany injects faults one after the other, each kind about equally often.
func (tr *faultTest) injectMany(n int) *recoveryTimes {
	o := &recoveryTimes{times: map[string][]time.Duration{}}
	var order []int
	for o.planned < n && !tr.Failed() {
		if len(order) == 0 {
			order = tr.random.Perm(len(faults))
		}
		f := faults[order[0]]
		if order = order[1:]; !strings.Contains(f.name, *only) {
			continue
		}
		o.planned++
		if err := tr.inject(&f, shortest+time.Duration(tr.random.Int64N(int64(longest-shortest))), o); err != nil {
			tr.Errorf("fault %d, %s: %v", o.planned, f.name, err)
		}
	}
	return o
}

func (tr *faultTest) inject(f *fault, lasts time.Duration, o *recoveryTimes) error {
	began := time.Now()
	seen, err := f.inject(tr)
	if err != nil {
		return err
	}
	if !f.whole {
		took, err := tr.traffic.WaitWrite()
		if err != nil {
			return err
		}
		o.times[f.name] = append(o.times[f.name], took)
	}
	time.Sleep(time.Until(began.Add(lasts)))
	if seen() {
		o.seen++
	} else {
		o.unseen = append(o.unseen, f.name)
	}
	if err := tr.end(); err != nil {
		return err
	}
	if err := tr.waitCluster(); err != nil {
		return err
	}
	took, err := tr.traffic.WaitWrite()
	if err != nil {
		return err
	}
	if f.whole {
		o.times[f.name] = append(o.times[f.name], took)
	}
	return hosts.Eventually(tr.Context(), tr.traffic.ReadEverywhere)
}

// waitCluster waits until all servers run.
func (tr *faultTest) waitCluster() error {
	for _, h := range tr.servers() {
		err := hosts.Eventually(tr.Context(), func(ctx context.Context) error {
			_, err := h.Client().Version(ctx)
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", h.Name, err)
		}
	}
	return nil
}

// report logs the result, and fails the test if too few faults had an effect.
func (o *recoveryTimes) report(t *testing.T) {
	var all []time.Duration
	for _, name := range slices.Sorted(maps.Keys(o.times)) {
		t.Logf("next write after %-40s %s", name+":", summary(o.times[name]))
		all = append(all, o.times[name]...)
	}
	t.Logf("next write after any fault: %s (goal: p99 up to 3s)", summary(all))
	t.Logf("%d of %d faults had an effect; without: %s", o.seen, o.planned, strings.Join(o.unseen, ", "))
	if o.seen*100 < o.planned*80 {
		t.Errorf("invalid: only %d of %d faults had an effect", o.seen, o.planned)
	}
}

func summary(all []time.Duration) string {
	if len(all) == 0 {
		return "never"
	}
	all = slices.Sorted(slices.Values(all))
	at := func(percent int) time.Duration { return all[(len(all)*percent+99)/100-1].Round(time.Millisecond) }
	return fmt.Sprintf("p50 %s, p99 %s, max %s", at(50), at(99), at(100))
}
