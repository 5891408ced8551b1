package simrack

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/tier"
	"berth/test/support/traffic"
)

// writeLimit is the time within which a cluster with a majority acknowledges a write after a fault.
const writeLimit = 10 * time.Second

type fault struct {
	name        string
	stopsWrites bool
	inject      func()
}

// listFaults returns the faults of test/faults, except for those that need the kernel: a paused process and a full disk.
func listFaults(r *Rack, random *rand.Rand) []fault {
	some := func(n int, hosts []*Host) []*Host {
		random.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
		return hosts[:n]
	}
	someWorkers := func() []*Host { return some(max(1, len(r.Workers())/5), r.Workers()) }
	return []fault{
		{"kill a server", false, func() { r.Kill(some(1, r.Servers())...) }},
		{"kill the leader", false, func() { r.Kill(r.Leader()) }},
		{"switch the leader off", false, func() { r.PowerOff(r.Leader()) }},
		{"kill all servers", true, func() { r.Kill(r.Servers()...) }},
		{"kill workers", false, func() { r.Kill(someWorkers()...) }},
		{"cut a server off", false, func() { r.CutOff(some(1, r.Servers())...) }},
		{"cut the leader off", false, func() { r.CutOff(r.Leader()) }},
		{"cut workers off", false, func() { r.CutOff(someWorkers()...) }},
		{"drop what a server sends", false, func() { r.Drop(100, some(1, r.Servers()), r.Hosts) }},
		{"drop what the leader is sent", false, func() { r.Drop(100, r.Hosts, []*Host{r.Leader()}) }},
		{"cut two servers off from each other", false, func() { two := some(2, r.Servers()); r.Drop(100, two, two) }},
		{"lose 30% of all packets", true, func() { r.Drop(30, r.Hosts, r.Hosts) }},
	}
}

// injectFaults injects each fault once, in a random order, while work runs.
func injectFaults(t *testing.T, r *Rack, clients *traffic.Traffic, work func(context.Context)) {
	ctx, stop := context.WithCancel(t.Context())
	var working sync.WaitGroup
	working.Go(func() { work(ctx) })
	defer working.Wait()
	defer stop()
	random := rand.New(rand.NewPCG(r.Net.Seed, 0))
	faults := listFaults(r, random)
	for _, i := range random.Perm(len(faults)) {
		injectFault(t, r, clients, faults[i], time.Duration(500+random.IntN(2000))*time.Millisecond)
	}
}

// injectFault lets a fault last for at least a duration, and until it has had an effect.
func injectFault(t *testing.T, r *Rack, clients *traffic.Traffic, f fault, lasts time.Duration) {
	awaitWrite := func(since time.Time) {
		if _, err := clients.WaitWrite(); err != nil || time.Since(since) > writeLimit {
			t.Errorf("%s: the next write needs %s: %v", f.name, time.Since(since), err)
		}
	}
	began, lost := time.Now(), r.Net.Lost()
	t.Log(began.UTC().Format(time.StampMilli), f.name)
	if f.inject(); !f.stopsWrites {
		awaitWrite(began)
	}
	time.Sleep(lasts - time.Since(began))
	r.Within(time.Minute, func(context.Context) error {
		if r.Net.Lost() == lost && !slices.ContainsFunc(r.Hosts, func(h *Host) bool { return h.process == nil }) {
			return fmt.Errorf("invalid: %q has no effect", f.name)
		}
		return nil
	})
	r.Net.Heal()
	for _, h := range r.Hosts {
		h.Start()
	}
	r.Within(time.Minute, clients.ReadEverywhere)
	awaitWrite(time.Now())
}

func cordon(at *Host, hosts ...*Host) {
	for _, h := range hosts {
		at.Berth("admin", "node", "cordon", h.Name)
	}
}

// TestFaults checks that no acknowledged write is lost, that no limit is exceeded, that no GPU has two holders, and that
// writes work again soon.
func TestFaults(t *testing.T) {
	Run(t, Config{Servers: 3, Workers: 1}, func(t *testing.T, r *Rack) {
		cordon(r.Hosts[0], r.Servers()...) // runs compete for the two GPUs of the worker
		clients := traffic.New(t, r.Servers(), r.Net.Seed)
		injectFaults(t, r, clients, clients.Run)
		clients.Check()
		if n := len(r.Workers()[0].Containers.Started()); n < 3 {
			t.Errorf("invalid: only %d containers have started", n)
		}
	})
}

// TestFleet injects the faults into fifty hosts while notebooks run and jobs are submitted. No notebook may end, and each
// job must start once and succeed.
func TestFleet(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 3, Workers: 47}, func(t *testing.T, r *Rack) {
		first := r.Hosts[0]
		cordon(first, r.Servers()...)
		clients := traffic.New(t, r.Servers(), r.Net.Seed)
		var notebooks, jobs []string
		for i := range 15 {
			id, err := clients.CreateSleeper(fmt.Sprint("notebook-", i), model.KindInteractive, time.Hour)
			r.Must(err)
			first.AwaitRunning(id, 1)
			notebooks = append(notebooks, id)
		}
		injectFaults(t, r, clients, func(ctx context.Context) {
			for ; ctx.Err() == nil; time.Sleep(time.Second / 2) {
				id, err := clients.CreateSleeper(fmt.Sprint("job-", len(jobs)), model.KindJob, 3*time.Second)
				if err != nil {
					t.Error(err)
					return
				}
				jobs = append(jobs, id)
			}
		})
		for _, id := range jobs {
			first.Berth("wait", id)
		}
		for _, id := range notebooks {
			first.AwaitRunning(id, 1)
		}
		starts := 0
		for _, h := range r.Hosts {
			starts += len(h.Containers.Started())
		}
		if starts != len(jobs)+len(notebooks) {
			t.Errorf("%d containers have started for %d jobs and %d notebooks", starts, len(jobs), len(notebooks))
		}
	})
}
