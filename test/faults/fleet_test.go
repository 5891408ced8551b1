package faults

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/api/client"
	"berth/model"
	"berth/test/support/hosts"
	"berth/test/support/ociarchive"
	"berth/test/support/traffic"
)

// The defaults make TestFleet small. "make torture AREA=fleet" runs fifty hosts for an hour.
var (
	fleetHosts    = flag.Int("hosts", servers+2, "the number of hosts in TestFleet")
	fleetDuration = flag.Duration("duration", 15*time.Second, "how long TestFleet injects faults")
	fleetLogs     = flag.String("logs", "", "a folder in which TestFleet saves the log of each node")
)

const (
	submitInterval = 2 * time.Second
	// maxFleetFault is the duration of the longest fault, in which nodes become unreachable.
	maxFleetFault = 45 * time.Second
	// minFleetFaults is large enough that two faults without an effect leave a short test valid.
	minFleetFaults = 10
)

// fleetFaults are the faults of TestFaults, and faults of many hosts.
var fleetFaults = append(slices.Clone(faults), []fault{
	{"kill -9 the worker's containerd", false, func(tr *faultTest) (func() bool, error) {
		wasRunning := tr.worker.KillContainerd()
		return func() bool { return wasRunning }, nil
	}},
	{"kill -9 a fifth of the workers", false, func(tr *faultTest) (func() bool, error) { return tr.kill(tr.someWorkers()...) }},
	{"cut a fifth of the workers off", false, func(tr *faultTest) (func() bool, error) {
		return tr.fail(hosts.Between(tr.someWorkers(), tr.servers()))
	}},
}...)

// someWorkers returns a fifth of the workers, and at least one worker.
func (tr *faultTest) someWorkers() []*hosts.Host {
	workers := slices.Clone(tr.rack.Hosts[servers:])
	tr.random.Shuffle(len(workers), func(i, j int) { workers[i], workers[j] = workers[j], workers[i] })
	return workers[:max(1, len(workers)/5)]
}

// TestFleet injects faults into a cluster with many hosts, each with a real berthd and containerd, while notebooks run
// and jobs are submitted. No notebook may end, each job must succeed in its first run, and the export must have each
// event. The test logs the memory and the processor time of the daemons.
func TestFleet(t *testing.T) {
	tr := newHosts(t, servers, *fleetHosts)
	tr.chooseSeed()
	t.Cleanup(tr.saveLogs)
	began := time.Now()
	tr.formFleet()
	t.Logf("%d hosts have joined in %s", *fleetHosts, time.Since(began).Round(time.Second))
	notebooks := tr.startNotebooks()

	var jobs []string
	var usage fleetUsage
	var background sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	background.Go(func() { jobs = tr.submitJobs(ctx) })
	background.Go(func() { usage.measure(ctx, tr.rack) })
	suffered := tr.injectFor(*fleetDuration)
	stop()
	background.Wait()
	suffered.report(t)
	usage.report(t)

	runs := tr.awaitJobs(jobs)
	for name, run := range notebooks {
		if now, host, err := tr.rack.RunOf(t.Context(), name); err != nil || now.ID != run || now.Phase != model.PhaseRunning || len(host.Containers()[run]) == 0 {
			tr.Errorf("run %s of %s has ended: %+v, %v", run, name, now, err)
		}
	}
	tr.checkLoggedEvents(runs)
}

// formFleet forms the cluster, and imports an image on one worker. The other workers copy the image.
func (tr *faultTest) formFleet() {
	tr.must(nil, tr.rack.FormCluster(tr.Context(), servers))
	for _, h := range tr.rack.Hosts[servers:] {
		tr.awaitReady(h)
	}
	first := tr.rack.Hosts[0]
	tr.traffic = traffic.New(tr, tr.servers(), *seed)
	var image bytes.Buffer
	tr.must(nil, ociarchive.Write(&image, ociarchive.Options{}))
	tr.must(first.Client().ImportImage(tr.Context(), &image, client.ImportOptions{Node: tr.rack.Hosts[servers].Name}, nil))
	tr.must(first.Berth(tr.Context(), "image", "pull", "demo:latest"))
}

// startNotebooks starts an interactive instance for each third host, and returns the runs by the instances' ids.
func (tr *faultTest) startNotebooks() map[string]string {
	runs := map[string]string{}
	for i := range len(tr.rack.Hosts) / 3 {
		id, err := tr.traffic.CreateSleeper(fmt.Sprint("notebook-", i), model.KindInteractive, 24*time.Hour)
		tr.must(nil, err)
		tr.must(nil, hosts.Eventually(tr.Context(), func(ctx context.Context) error {
			run, _, err := tr.rack.RunOf(ctx, id)
			if err != nil {
				return err
			}
			if runs[id] = run.ID; run.Phase != model.PhaseRunning {
				return fmt.Errorf("notebook %d is %s: %s", i, run.Phase, run.Message)
			}
			return nil
		}))
	}
	return runs
}

// submitJobs submits jobs until ctx ends, and returns the ids of the acknowledged jobs. The jobs use about half of the GPUs.
func (tr *faultTest) submitJobs(ctx context.Context) (jobs []string) {
	random := rand.New(rand.NewPCG(*seed, 1))
	longest := 2 * submitInterval * time.Duration(len(tr.rack.Hosts)-servers)
	for tick := time.Tick(submitInterval); ctx.Err() == nil; <-tick {
		id, err := tr.traffic.CreateSleeper(fmt.Sprint("job-", len(jobs)), model.KindJob, time.Duration(random.Int64N(int64(longest))))
		if err != nil {
			tr.Errorf("%v", err)
			break
		}
		jobs = append(jobs, id)
	}
	return jobs
}

// injectFor injects one fault after the other. Each fault lasts for a random time, and a pause of the same length follows.
func (tr *faultTest) injectFor(d time.Duration) *recoveryTimes {
	o := &recoveryTimes{times: map[string][]time.Duration{}}
	var order []int
	for end := time.Now().Add(d); (time.Now().Before(end) || o.planned < minFleetFaults) && !tr.Failed(); order = order[1:] {
		if len(order) == 0 {
			order = tr.random.Perm(len(fleetFaults))
		}
		f, lasts := &fleetFaults[order[0]], shortest+time.Duration(tr.random.Int64N(int64(min(maxFleetFault, d/10))))
		if !strings.Contains(f.name, *only) {
			continue
		}
		tr.worker = tr.someWorkers()[0]
		o.planned++
		tr.Logf("%s fault %d for %s: %s", time.Now().UTC().Format(time.TimeOnly), o.planned, lasts.Round(time.Second), f.name)
		if err := tr.inject(f, lasts, o); err != nil {
			tr.Errorf("fault %d, %s: %v", o.planned, f.name, err)
		}
		time.Sleep(lasts)
	}
	return o
}

// awaitJobs waits until each job has ended, checks that each job has succeeded, and returns the runs that have ended.
// Runs that their node has refused before the start are repeated and don't count.
func (tr *faultTest) awaitJobs(jobs []string) (ended []model.Run) {
	latest := map[string]model.Run{}
	tr.must(nil, hosts.Eventually(tr.Context(), func(ctx context.Context) error {
		ended = nil
		for run, err := range client.All(ctx, tr.rack.Hosts[0].Client().Runs, client.ListOptions{Workspace: "default", Limit: 500, Consistency: "consistent"}) {
			switch {
			case err != nil:
				return err
			case run.Phase.IsTerminal():
				ended = append(ended, run)
			case run.Kind == model.KindJob:
				time.Sleep(time.Second) // the list is long
				return fmt.Errorf("run %s is %s: %s", run.ID, run.Phase, run.Message)
			}
			if run.Attempt > latest[run.Instance].Attempt {
				latest[run.Instance] = run
			}
		}
		return nil
	}))
	ends := map[string]int{}
	for _, run := range ended {
		ends[string(run.Phase)+" ("+run.Reason+")"]++
		if run.Phase != model.PhaseSucceeded && (run.Phase == model.PhaseLost || !run.Times.Running.IsZero()) {
			tr.Errorf("run %s is %s (%s): %s", run.ID, run.Phase, run.Reason, run.Message)
		}
	}
	for _, job := range jobs {
		if run := latest[job]; run.Phase != model.PhaseSucceeded {
			tr.Errorf("job %s: its latest run %q is %q (%s): %s", job, run.ID, run.Phase, run.Reason, run.Message)
		}
	}
	tr.Logf("%d jobs; their runs: %v", len(jobs), ends)
	return ended
}

func (tr *faultTest) saveLogs() {
	if *fleetLogs == "" {
		return
	}
	for _, h := range tr.rack.Hosts {
		if err := os.WriteFile(filepath.Join(*fleetLogs, h.Name+".log"), []byte(h.Log()), 0o600); err != nil {
			tr.Error(err)
		}
	}
}

// fleetUsage is what the daemons of a fleet have used, by their role at the time: leader, follower or worker.
type fleetUsage struct {
	roles map[string]*roleUsage
	terms uint64 // the latest Raft term
}

type roleUsage struct {
	cpu, elapsed time.Duration // summed over the hosts
	maxMemoryMiB int
}

// measure samples all daemons every two seconds until ctx ends.
func (f *fleetUsage) measure(ctx context.Context, rack *hosts.Rack) {
	f.roles = map[string]*roleUsage{"leader": {}, "follower": {}, "worker": {}}
	before, at := map[*hosts.Host]hosts.Usage{}, time.Now()
	for tick := time.Tick(2 * time.Second); ctx.Err() == nil; <-tick {
		leader, elapsed := f.findLeader(ctx, rack), time.Since(at)
		at = at.Add(elapsed)
		for i, h := range rack.Hosts {
			role, now := f.roles["worker"], h.Usage()
			if h == leader {
				role = f.roles["leader"]
			} else if i < servers {
				role = f.roles["follower"]
			}
			if now.PID != 0 && now.PID == before[h].PID {
				role.cpu, role.elapsed = role.cpu+now.CPU-before[h].CPU, role.elapsed+elapsed
			}
			role.maxMemoryMiB, before[h] = max(role.maxMemoryMiB, now.MemoryMiB), now
		}
	}
}

// findLeader returns the leader of the latest term, by its own answer; nil: no server leads.
func (f *fleetUsage) findLeader(ctx context.Context, rack *hosts.Rack) (leader *hosts.Host) {
	for _, h := range rack.Hosts[:servers] {
		ctx, cancel := context.WithTimeout(ctx, attempt/2)
		all, _ := h.Client().Servers(ctx) // empty if the server is down or cut off
		cancel()
		for _, s := range all {
			if s.Leader && s.Name == h.Name && s.Term >= f.terms {
				leader, f.terms = h, s.Term
			}
		}
	}
	return leader
}

func (f *fleetUsage) report(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(f.roles)) {
		r := f.roles[name]
		t.Logf("%-8s at most %d MiB; %.0f s of processor time in %.0f s, %.1f %% of a core", name, r.maxMemoryMiB, r.cpu.Seconds(),
			r.elapsed.Seconds(), 100*r.cpu.Seconds()/r.elapsed.Seconds())
	}
	t.Logf("the latest Raft term is %d", f.terms)
}

// loggedEvent matches an event's log line, and captures its ID, type and object.
var loggedEvent = regexp.MustCompile(`msg=event component=events id=(\S+) type=(\S+) .*?\bobject=(\S+)`)

// checkLoggedEvents checks that no server has logged an event twice, in spite of its restarts. A killed server may miss
// events, so the missing ends of runs are only counted.
func (tr *faultTest) checkLoggedEvents(ended []model.Run) {
	type event struct{ kind, object string }

	for _, h := range tr.servers() {
		ids := map[string]bool{}
		logged := map[event]bool{}
		for _, match := range loggedEvent.FindAllStringSubmatch(h.Log(), -1) {
			id := match[1]
			if ids[id] {
				tr.Errorf("%s logged event %s twice", h.Name, id)
			}
			ids[id] = true
			logged[event{kind: match[2], object: match[3]}] = true
		}

		ends := 0
		for _, run := range ended {
			if logged[event{kind: "run." + string(run.Phase), object: run.ID}] {
				ends++
			}
		}

		tr.Logf("%s logged %d events, including the ends of %d of %d runs", h.Name, len(ids), ends, len(ended))
		if ends == 0 {
			tr.Errorf("%s didn't log the end of any run", h.Name)
		}
	}
}
