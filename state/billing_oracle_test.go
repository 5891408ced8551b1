package state

import (
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/state/billing"
)

// biller computes independently what every run costs. biller knows only what an observer sees:
// the times of the log entries, the lifetimes that nodes report, and the granted time that the
// state returns. biller follows docs/internals/rules/billing.md and shares no arithmetic with package
// billing: numbers of any size, and the calendar of package time.
type biller struct {
	bills map[string]*bill
	order []*bill
	// The limits in force, from the accepted commands:
	cluster     bool              // the cluster has a daily budget
	budgets     map[string]bool   // by workspace: has a daily budget, of its own or for each user
	generations map[string]uint64 // by workspace: generation of the spending limit, 0 without a limit
	latest      map[string]uint64 // by workspace: the highest generation so far
	prices      map[string]int64  // by node (empty: all nodes), a blank, and the resource
}

// bill is the account of one run.
type bill struct {
	run, workspace, user string
	rate                 int64     // micro-USD an hour
	lived, granted       int64     // ms, without the broken time
	broken               int64     // ms in which a GPU was broken
	born                 time.Time // of lifetime 0, as of the last grant
	extended             int64     // ms up to which a hard lease extends past the grant
	brokenDay            string
	parts                []part
	hard, over           bool
	unpaid               int64
}

// part of a lifetime belongs to a day and a generation.
type part struct {
	day        string
	generation uint64
	from, to   int64
}

// owed is the sum of one line of a bill.
type owed struct{ amount, ms int64 }

func newBiller() *biller {
	return &biller{bills: map[string]*bill{}, budgets: map[string]bool{}, generations: map[string]uint64{}, latest: map[string]uint64{},
		prices: map[string]int64{}}
}

// cost returns ⌊rate × ms / 3 600 000⌋ in micro-USD.
func (x *bill) cost(lived int64) int64 {
	all := new(big.Int).Mul(big.NewInt(x.rate), big.NewInt(lived))
	return all.Div(all, big.NewInt(3_600_000)).Int64()
}

// paid returns the charged lifetime: as far as time was granted.
func (x *bill) paid() int64 { return min(x.lived, x.granted) }

// isUnderBudget reports whether a budget limits a run. No budget limits a free run.
func (b *biller) isUnderBudget(x *bill) bool {
	return x.rate > 0 && (b.cluster || b.budgets[x.workspace] || b.generations[x.workspace] > 0)
}

// open begins the bill of a run that a log entry has placed.
func (b *biller) open(run, ws, user string, rate int64) *bill {
	x := &bill{run: run, workspace: ws, user: user, rate: rate}
	b.bills[run] = x
	b.order = append(b.order, x)
	return x
}

// grant grants a run time, by a log entry at some time when the run has some lifetime. Parts
// are cut at midnight, and never go back to an earlier day.
func (b *biller) grant(x *bill, to, lived int64, at time.Time) {
	born := at.Truncate(time.Millisecond).Add(-time.Duration(lived) * time.Millisecond)
	day := x.brokenDay
	if n := len(x.parts); n > 0 {
		day = max(day, x.parts[n-1].day)
	}
	if day != "" {
		latest, err := time.Parse(time.DateOnly, day)
		if err != nil {
			panic(err)
		}
		if begins := born.Add(time.Duration(x.granted) * time.Millisecond); begins.Before(latest) {
			born = born.Add(latest.Sub(begins))
		}
	}
	for x.granted < to {
		x.born = born
		begins := born.Add(time.Duration(x.granted) * time.Millisecond)
		y, m, d := begins.Date()
		midnight := time.Date(y, m, d+1, 0, 0, 0, 0, time.UTC)
		end := min(to, x.granted+midnight.Sub(begins).Milliseconds())
		x.parts = append(x.parts, part{day: begins.Format(time.DateOnly), generation: b.generations[x.workspace], from: x.granted, to: end})
		x.granted = end
	}
}

// breakdown notes the broken time of a run until now. Time that was granted for an earlier day isn't
// granted any more: the run uses the time today.
func (b *biller) breakdown(x *bill, broken int64, at time.Time) {
	if broken <= x.broken {
		return
	}
	x.broken = broken
	x.brokenDay = max(x.brokenDay, at.Truncate(time.Millisecond).Add(-time.Millisecond).Format(time.DateOnly))
	for _, p := range x.parts {
		if p.to > x.paid() && p.day < x.brokenDay {
			x.takeBack(x.paid())
			return
		}
	}
}

// observe takes what a log entry tells about an active run: the lifetime, the broken time, and the granted
// time.
func (b *biller) observe(x *bill, lived, broken, granted int64, hard bool, at time.Time) {
	now := max(lived, x.paid())
	b.grantOverrun(x, now, granted, at)
	x.lived = max(x.lived, lived)
	b.breakdown(x, broken, at)
	if x.extended > 0 {
		x.takeBack(granted)
	}
	b.grant(x, granted, now, at)
	x.hard = hard
}

// grantOverrun grants the time by which a run has outlived its grant, on the days that follow the
// grant. Under a budget, that's at most the time that the state has granted.
func (b *biller) grantOverrun(x *bill, lived, granted int64, at time.Time) {
	if b.isUnderBudget(x) {
		lived = min(lived, granted)
	}
	if x.hard {
		lived = min(lived, x.extended)
	}
	b.grant(x, lived, max(x.paid(), at.Sub(x.born).Milliseconds()), at)
}

// takeBack cuts the granted time back to a lifetime.
func (x *bill) takeBack(to int64) {
	for ; x.granted > to; x.parts = x.parts[:len(x.parts)-1] {
		last := &x.parts[len(x.parts)-1]
		if x.granted = max(to, last.from); last.from < to {
			last.to = to
			return
		}
	}
}

// ended closes a bill. A lost run pays only for the lifetime that its node has reported.
func (b *biller) ended(x *bill, lived, broken, charged int64, lost bool, at time.Time) {
	x.broken = max(x.broken, broken)
	switch {
	case lost:
		x.lived = x.paid()
	default:
		b.grantOverrun(x, lived, charged, at)
		x.unpaid = max(0, lived-x.granted)
		x.lived = max(x.lived, lived)
	}
	x.over = true
}

// spendingLimit sets or removes the spending limit of a workspace. A limit where none was
// begins a generation.
func (b *biller) spendingLimit(ws string, on bool) {
	switch {
	case !on:
		b.generations[ws] = 0
	case b.generations[ws] == 0:
		b.latest[ws]++
		b.generations[ws] = b.latest[ws]
	}
}

// rate returns the price of an hour: GPUs by their share, cores and memory.
func (b *biller) rate(node, gpuType string, gpus int, milli, cpuMilli, memoryMiB int64) int64 {
	return int64(gpus)*(b.price(node, gpuType)*milli/1000) + b.price(node, "cpu")*cpuMilli/1000 + b.price(node, "memory")*memoryMiB/1024
}

func (b *biller) price(node, what string) int64 {
	for _, where := range []string{node, ""} {
		words := strings.Split(what, "-")
		for n := len(words); n >= 0; n-- {
			name := strings.Join(words[:n], "-")
			if n == 0 {
				name = "*"
			}
			if p, ok := b.prices[where+" "+name]; ok && (n > 0 || what != "cpu" && what != "memory") {
				return p
			}
		}
	}
	return 0
}

// rows returns the ledger: the cost of each run by day and generation.
func (b *biller) rows() map[string]owed {
	all := map[string]owed{}
	for _, x := range b.order {
		for _, p := range x.parts {
			if to := min(p.to, x.paid()); to > p.from {
				k := fmt.Sprint(x.run, " ", p.day, " ", p.generation)
				all[k] = owed{all[k].amount + x.cost(to) - x.cost(p.from), all[k].ms + to - p.from}
			}
		}
	}
	return all
}

type money struct{ spent, reserved int64 }

// sums returns the money by day for the cluster, the workspaces and their users, and over all
// days for the workspaces and the generations in force.
func (b *biller) sums() map[string]money {
	all := map[string]money{}
	add := func(spent, reserved int64, names ...string) {
		for _, name := range names {
			all[name] = money{all[name].spent + spent, all[name].reserved + reserved}
		}
	}
	for _, x := range b.order {
		for _, p := range x.parts {
			names := []string{"c " + p.day, "w " + x.workspace + " " + p.day, "u " + x.workspace + "/" + x.user + " " + p.day, "all " + x.workspace}
			if p.generation > 0 && p.generation == b.latest[x.workspace] {
				names = append(names, "generation "+x.workspace)
			}
			to := max(p.from, min(p.to, x.paid()))
			add(x.cost(to)-x.cost(p.from), 0, names...)
			if !x.over {
				add(0, x.cost(p.to)-x.cost(to), names...)
			}
		}
	}
	return all
}

// compare requires that the state has the same amounts, to the micro-USD.
func (b *biller) compare(t *testing.T, v View) {
	t.Helper()
	rows, got := b.rows(), map[string]owed{}
	for e := range v.Costs(v.At()).Ledger("", 0, 0) {
		got[fmt.Sprint(e.Run, " ", e.Day, " ", e.Generation)] = owed{e.Amount, e.MS}
	}
	compareMaps(t, "the row of run, day and generation", rows, got)
	perRun, cost := map[string]owed{}, map[string]owed{}
	broken, free := map[string]int64{}, map[string]int64{}
	for _, x := range b.order {
		perRun[x.run] = owed{x.cost(x.paid()), x.unpaid}
		r := v.WithMeter(v.Run(x.run), time.Time{})
		if m := v.Meter(x.run); m != nil {
			r.Cost = m.Cost // without the time since the latest charge
		}
		cost[x.run] = owed{r.Cost, r.UnpaidMS}
		broken[x.run], free[x.run] = x.broken, r.Unused.BrokenMS
	}
	compareMaps(t, "cost and unpaid time of run", perRun, cost)
	compareMaps(t, "free time of run", broken, free)
	sums, books := b.sums(), map[string]money{}
	for s := range billing.Totals.Scan(v.txn, "id") {
		name := map[billing.Level]string{billing.ClusterLevel: "c ", billing.WorkspaceLevel: "w " + s.Workspace + " ",
			billing.UserLevel: "u " + s.Workspace + "/" + s.User + " "}[s.Level]
		books[name+s.Day.String()] = money{s.Spent, s.Reserved}
	}
	for a := range billing.Accounts.Scan(v.txn, "id") {
		books["all "+a.Workspace] = money{a.Spent, a.Reserved}
		books["generation "+a.Workspace] = money{a.GenerationSpent, a.GenerationReserved}
	}
	compareMaps(t, "spent and reserved of", sums, books)
	if t.Failed() {
		t.FailNow()
	}
}

// compareMaps reports the first five differences. A missing value equals zero.
func compareMaps[T comparable](t *testing.T, what string, want, got map[string]T) {
	t.Helper()
	all := maps.Clone(got)
	maps.Copy(all, want)
	differ := 0
	for _, k := range slices.Sorted(maps.Keys(all)) {
		if want[k] == got[k] {
			continue
		}
		if differ++; differ <= 5 {
			t.Errorf("biller: %s %s: owed is %+v, the state has %+v", what, k, want[k], got[k])
		}
	}
}
