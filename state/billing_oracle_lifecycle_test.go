package state

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/test/support/tier"
)

const (
	billedDays       = 30
	billedWorkspaces = 50
)

// TestBiller simulates 50 workspaces for 30 days, and compares the state with an independent
// biller at the end of each day.
func TestBiller(t *testing.T) {
	tier.Gate(t)
	l := newBillingSim(t, 20260101)
	day := 1
	for day <= billedDays {
		l.advanceTime()
		l.step()
		if l.at.YearDay() > day {
			day = l.at.YearDay()
			l.biller.compare(t, l.store.View())
		}
	}
	l.biller.compare(t, l.store.View())
	l.print()
}

// TestBillerCatches plants bugs that TestBiller must find: one bug, or all with
// BERTH_TORTURE=1.
func TestBillerCatches(t *testing.T) {
	tier.Full(t, "random")
	bugs := []string{"posting_day", "truncate", "charge_twice"}
	if os.Getenv("BERTH_TORTURE") == "" {
		bugs = bugs[:1]
	}
	binary := buildWithBugs(t)
	for _, bug := range bugs {
		run := exec.Command(binary, "-test.run=^TestBiller$") // #nosec G204 -- our own test
		run.Env = append(os.Environ(), "BERTH_BUG="+bug)
		out, err := run.CombinedOutput()
		if err == nil || !strings.Contains(string(out), "biller: ") {
			t.Errorf("TestBiller with %s gave %v, want that the biller complains:\n%s", bug, err, out)
		}
	}
}

// billingSim is a cluster with random events and three clocks: the true time, the leader's
// clock, which is corrected at times, and the time of the log entries, which never goes back.
type billingSim struct {
	*rand.Rand
	t      *testing.T
	store  *Store
	biller *biller
	index  uint64
	ids    int
	wall   time.Time
	skew   time.Duration // of the leader's clock
	at     time.Time
	hosts  []*host
	live   []*simRun
	idle   []*simRun // ended runs, whose instances can start again
	counts map[string]int
}

type host struct {
	id, gpuType string
	boot        int
	booted      time.Time
}

// simRun is an active run.
type simRun struct {
	*bill
	instance string
	gpus     int
	milli    int64
	cpu, mem int64
	host     *host
	started  time.Time
	// The repaired faults of the GPUs, and the beginning of the present fault; zero: none.
	broken      time.Duration
	brokenSince time.Time
}

func newBillingSim(t *testing.T, seed uint64) *billingSim {
	begin := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	l := &billingSim{Rand: rand.New(rand.NewPCG(seed, 1)), t: t, store: New(), biller: newBiller(), wall: begin, at: begin, counts: map[string]int{}}
	system := Caller{Role: model.RoleSystem}
	l.mustPropose(&InitCluster{ID: "c1", Name: "berth", Workspace: "w0",
		Templates: []model.Template{{Name: "shell", Spec: model.Spec{Image: "i"}, Kind: model.KindInteractive}}}, system)
	for n := range billedWorkspaces {
		l.mustPropose(&CreateWorkspace{ID: fmt.Sprintf("w%d", n+1), Slug: fmt.Sprintf("team-%d", n+1), Plan: model.PlanScale}, l.admin("root"))
	}
	for n, gpuType := range []string{"A100-SXM4-80GB", "A100-PCIE-40GB", "H100-SXM5-80GB", "L4"} {
		h := &host{id: fmt.Sprintf("n%d", n+1), gpuType: gpuType, booted: begin.Add(-time.Hour)}
		l.hosts = append(l.hosts, h)
		l.reportInventory(h)
	}
	for _, what := range []string{"cpu", "memory", "*", "A100"} {
		l.setPrice("", what)
	}
	return l
}

func (l *billingSim) admin(user string) Caller {
	return Caller{Principal: user, Role: model.RoleClusterAdmin}
}

func (l *billingSim) chance(percent int) bool { return l.IntN(100) < percent }

func (l *billingSim) id(kind string) string { l.ids++; return fmt.Sprintf("%s%06d", kind, l.ids) }

// advanceTime moves the true time by up to 90 minutes, mostly much less, and sometimes corrects
// the leader's clock.
func (l *billingSim) advanceTime() {
	steps := []time.Duration{50 * time.Millisecond, time.Minute, 6 * time.Minute}
	step := steps[l.IntN(3)]
	if l.chance(1) {
		step = 90 * time.Minute
	}
	l.wall = l.wall.Add(time.Duration(1 + l.Int64N(int64(step)))).Truncate(time.Microsecond)
	if l.IntN(300) == 0 {
		l.skew = time.Duration(l.Int64N(int64(20*time.Minute))) - 10*time.Minute
	}
}

func (l *billingSim) propose(cmd Command, by Caller) Result {
	l.t.Helper()
	l.index++
	now := l.wall.Add(l.skew)
	if now.After(l.at) {
		l.at = now
	}
	entry, err := Encode(cmd, by, now)
	if err != nil {
		l.t.Fatal(err)
	}
	res, err := l.store.ApplyInTerm(l.index, 1, entry)
	if err != nil {
		l.t.Fatal(err)
	}
	l.counts[strings.TrimPrefix(fmt.Sprintf("%T", cmd), "*state.")]++
	if res.Err != nil {
		l.counts["refused: "+string(res.Err.Code)]++
	}
	return res
}

func (l *billingSim) mustPropose(cmd Command, by Caller) {
	l.t.Helper()
	if res := l.propose(cmd, by); res.Err != nil {
		l.t.Fatalf("%T: %v", cmd, res.Err)
	}
}

func (l *billingSim) stamp(h *host) model.BootTimestamp {
	return model.BootTimestamp{BootID: fmt.Sprintf("%s-boot%d", h.id, h.boot), BoottimeMS: l.wall.Sub(h.booted).Milliseconds()}
}

// report sends a report of a node; fill adds the content.
func (l *billingSim) report(h *host, fill func(*model.Report)) {
	r := &Report{model.Report{Node: h.id, Stamp: l.stamp(h)}}
	fill(&r.Report)
	l.mustPropose(r, Caller{Role: model.RoleNode, Principal: h.id})
}

const gpusPerHost = 24

func (l *billingSim) reportInventory(h *host) {
	l.report(h, func(r *model.Report) {
		r.Facts = &model.NodeFacts{Name: h.id, BootID: r.Stamp.BootID, CPUMilli: 1e9, MemoryMiB: 1e9, StorageMiB: 1e9, Sharing: "timeslice"}
		r.Ready = &model.Readiness{Ready: true}
		r.Devices = &gpu.Inventory{}
		for n := range gpusPerHost {
			r.Devices.Devices = append(r.Devices.Devices, gpu.Info{UUID: fmt.Sprintf("%s-gpu%d", h.id, n), Type: h.gpuType, MemoryMiB: 40960})
		}
	})
}

// livedMS returns the lifetime of a run by the clock of the host.
func (l *billingSim) livedMS(x *simRun) int64 {
	if x.started.IsZero() {
		return 0
	}
	return l.wall.Sub(x.started).Milliseconds()
}

// brokenMS returns for how long a GPU of a run was broken. The rest of the lifetime never falls.
func (l *billingSim) brokenMS(x *simRun) int64 {
	if x.started.IsZero() {
		return 0
	}
	worked := l.wall.Sub(x.started) - x.broken
	if !x.brokenSince.IsZero() {
		worked = x.brokenSince.Sub(x.started) - x.broken
	}
	return l.livedMS(x) - worked.Milliseconds()
}

// breakOrRepair breaks or repairs a GPU of some runs of a host.
func (l *billingSim) breakOrRepair() {
	for _, x := range l.pickRuns(l.hosts[l.IntN(len(l.hosts))], true, 3) {
		if x.brokenSince.IsZero() {
			x.brokenSince = l.wall
		} else {
			x.broken, x.brokenSince = x.broken+l.wall.Sub(x.brokenSince), time.Time{}
		}
	}
}

// step causes one random event.
func (l *billingSim) step() {
	switch n := l.IntN(1000); {
	case n < 10:
		l.breakOrRepair()
	case n < 430:
		l.renewLeases()
	case n < 620:
		l.startRun()
	case n < 770:
		l.reportProgress()
	case n < 930:
		l.endRuns()
	case n < 945:
		l.tick()
	case n < 950:
		l.setPrice([]string{"", l.hosts[l.IntN(4)].id}[l.IntN(2)], []string{"cpu", "memory", "*", "A100", "A100-SXM4", "H100", "L4"}[l.IntN(7)])
	case n < 996:
		l.changeLimits()
	case n < 998:
		l.loseContact()
	default:
		l.reboot()
	}
}

func (l *billingSim) workspace() string { return fmt.Sprintf("w%d", 1+l.IntN(billedWorkspaces)) }

func (l *billingSim) setPrice(node, what string) {
	c := &SetPrice{Resource: what, Node: node, Amount: l.Int64N(9_000_000)}
	switch what {
	case "cpu", "memory":
		c.Amount /= 50
	default:
		c.Resource, c.GPUType = "gpu", what
	}
	l.mustPropose(c, l.admin("root"))
	l.biller.prices[node+" "+what] = c.Amount
}

// print logs the totals.
func (l *billingSim) print() {
	var spent, lived, unpaid int64
	rows := l.biller.rows()
	for _, x := range l.biller.order {
		spent, lived, unpaid = spent+x.cost(x.paid()), lived+x.paid(), unpaid+x.unpaid
	}
	lost := 0
	for r := range l.store.View().AllRuns() {
		if r.Phase == model.PhaseLost {
			lost++
		}
	}
	l.t.Logf("%d entries, %d runs (%d lost), %d ledger rows: %s for %s, and %s unpaid", l.index, len(l.biller.order), lost, len(rows),
		formatUSD(spent), ms(lived), ms(unpaid))
	l.t.Logf("%v", l.counts)
}
