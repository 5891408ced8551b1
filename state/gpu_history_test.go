package state

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"berth/gpu"
	"berth/internal/message"
	"berth/model"
)

// showCards prints the history of a card, or a line for each card with a serial number; empty: for all cards.
func showCards(v View, uuid, serial string) (out string) {
	for c := range Cards(v, serial, v.At()) {
		if uuid != "" && c.UUID != uuid {
			continue
		}
		out += fmt.Sprintf("%s, serial %q, in %s/%d: %v; %d faults, %d recent",
			c.UUID, c.Board.Serial, c.Place.Host, c.Place.Index, c.LeftAt.IsZero(), c.Faults, c.RecentFaults)
		if d := v.Device(c.UUID); d != nil {
			for _, n := range d.Notices {
				out += "; notice: " + n.Message
			}
		}
		out += "\n"
		for i := 0; uuid != "" && i < len(c.Entries); i++ {
			out += "    " + showCardEntry(&c.Entries[i]) + "\n"
		}
	}
	return out
}

func showCardEntry(e *gpu.CardEntry) string {
	const layout = "01-02 15:04:05"
	parts := []string{fmt.Sprintf("%s %s/%d %s", e.At.Format(layout), e.Place.Host, e.Place.Index, e.Kind), string(e.Repair), e.Note, e.NotCounted}
	for _, f := range e.Findings {
		parts = append(parts, f.Reason)
	}
	if e.Returns > 0 {
		parts = append(parts, fmt.Sprint(e.Returns, " returns"))
	}
	if !e.EndedAt.IsZero() {
		parts = append(parts, "ended "+e.EndedAt.Format(layout))
	}
	return strings.Join(slices.DeleteFunc(parts, func(p string) bool { return p == "" }), ", ")
}

// wearOut lets a GPU or a MIG device fail several times. Usually an operator clears each fault.
func (m *modelRun) wearOut(t *rapid.T) {
	node := one(t, m.nodes, "node")
	uuid := one(t, hardware[hostOf(node)], "device").UUID
	for range 1 + upTo(t, 2, "faults") {
		fault := model.DeviceHealth{Device: uuid, Health: gpu.Unhealthy, Severity: gpu.Worn,
			Reason: one(t, []string{"xid_48", "xid_95", gpu.ReasonRemapFailed}, "reason")}
		if rarely(t, "forged notice") {
			fault.Notices = []gpu.Notice{{Reason: gpu.ReasonReplace, Text: message.New("forged")}}
		}
		m.report(t, node, func(r *model.Report) { r.Health = []model.DeviceHealth{fault} })
		if !rarely(t, "ends by itself") {
			m.do(t, &ClearDevice{UUID: uuid}, m.caller(t, model.RoleClusterAdmin))
		}
		m.report(t, node, func(r *model.Report) { r.Health = []model.DeviceHealth{{Device: uuid, Health: gpu.Healthy}} })
	}
}

// cardsHold: histories are bounded, a report changes only the histories of its node, and no fault is forgotten while
// there is room. A GPU has the notice about its replacement exactly if its history says so.
func cardsHold(before, after View, cmd Command) error {
	report, _ := cmd.(*Report)
	for old, r := range changes(before, after, cards) {
		switch {
		case r == nil:
			if n := countRows(cards.Scan(after, "node", old.Node)); n < maxNodeCards && countRows(cards.Scan(after, "id")) < maxRemovedNodeCards {
				return fmt.Errorf("I33: %T deleted the history of %s, and its node has %d", cmd, old.UUID, n)
			}
		case report != nil && r.Node != report.Node:
			return fmt.Errorf("I33: node %s changed the history of %s in node %s", report.Node, r.UUID, r.Node)
		case len(r.Entries) > gpu.MaxCardEntries || countRows(cards.Scan(after, "node", r.Node)) > maxNodeCards:
			return fmt.Errorf("I33: %s has %d entries, or node %s has too many cards", r.UUID, len(r.Entries), r.Node)
		case old != nil && r.CountFaults() < min(old.CountFaults(), gpu.MaxCardEntries/2):
			return fmt.Errorf("I33: %T removed faults from the history of %s", cmd, r.UUID)
		case r.IsInHost() && after.Node(r.Node) == nil:
			return fmt.Errorf("I33: card %s is in the removed node %s", r.UUID, r.Node)
		}
	}
	for d := range after.Devices() {
		if err := checkReplaceNotice(after, d); err != nil {
			return err
		}
	}
	return nil
}

func checkReplaceNotice(v View, d *gpu.Device) error {
	if !d.ReviewAt.IsZero() && !d.ReviewAt.After(v.At()) { // a Tick is due
		return nil
	}
	own, recent := cards.Get(v, "id", d.UUID, d.Node), 0
	for r := range cards.Scan(v, "id", d.UUID) {
		for _, e := range r.Entries {
			if e.Kind == gpu.CardFault && e.NotCounted == "" && v.At().Sub(e.At) < 30*24*time.Hour {
				recent++
			}
		}
	}
	want := own != nil && own.IsInHost() && (recent >= 3 || own.HasDefect)
	if has := slices.ContainsFunc(d.Notices, func(n gpu.Notice) bool { return n.Reason == gpu.ReasonReplace }); has != want {
		return fmt.Errorf("I33: %s has %d recent faults, the record %+v and the notices %v", d.UUID, recent, own, d.Notices)
	}
	return nil
}

// inventedGPUs returns the list of a report with GPUs that have new UUIDs.
func inventedGPUs(round, count int) string {
	var all []string
	for i := range count {
		all = append(all, fmt.Sprintf("GPU-%d-%d#S%d-%d", round, i, round, i))
	}
	return strings.Join(all, ",")
}

// A node that invents cards stays within its bound, and displaces neither the cards of another node nor its own cards with faults.
func TestInventedCards(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready gpus=GPU-a,GPU-b\nreport n1 health=GPU-a:unhealthy:xid_48:broken\nreport n1 boot=b2 gpus=GPU-c\n" +
		"report n2 facts ready gpus=GPU-d,GPU-e\nreport n2 health=GPU-d:unhealthy:xid_48:broken")
	honest := collect(cards.Scan(w.store.View(), "node", "n1"))
	for round := range 3 {
		w.play(fmt.Sprintf("report n2 boot=b%d gpus=%s\nreport n2 gpus=%[2]s", round, inventedGPUs(round, 2*maxNodeCards)))
	}
	v := w.store.View()
	if n := countRows(cards.Scan(v, "node", "n2")); n != maxNodeCards {
		t.Errorf("the node has %d cards", n)
	}
	if got := collect(cards.Scan(v, "node", "n1")); len(got) != 3 || !reflect.DeepEqual(got, honest) {
		t.Errorf("the cards of the other node: %+v", got)
	}
}

// The cards of removed nodes have a bound together. Large nodes lose cards first, and cards with faults stay longest.
func TestCardsOfRemovedNodes(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready gpus=GPU-a\nreport small facts ready gpus=GPU-b,GPU-c\nremove small")
	for round := range maxRemovedNodeCards/maxNodeCards + 1 {
		w.play(fmt.Sprintf("report big%d facts gpus=%s\nreport big%[1]d health=GPU-%[1]d-0:unhealthy:xid_48:broken\nremove big%[1]d",
			round, inventedGPUs(round, maxNodeCards)))
	}
	v := w.store.View()
	if n := countRows(Cards(v, "", v.At())); n != 1+maxRemovedNodeCards {
		t.Errorf("%d cards", n)
	}
	for _, uuid := range []string{"GPU-a", "GPU-b", "GPU-c", "GPU-0-0"} {
		if CardOf(v, uuid, v.At()) == nil {
			t.Errorf("%s has no history", uuid)
		}
	}
}

// Neither faults nor orders of operators make a history grow for ever, and the orders displace no fault.
func TestHistoryOfACardIsBounded(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready gpus=GPU-0")
	card := func() *gpu.Card { return CardOf(w.store.View(), "GPU-0", w.clock) }
	fail := func(reasons int) {
		for i := range reasons {
			w.play(fmt.Sprintf("report n1 health=GPU-0:unhealthy:xid_%d:broken", i))
		}
		w.play("report n1 health=GPU-0:healthy\nclock 2h")
	}
	fail(20)
	for range 2 * gpu.MaxCardEntries {
		w.play("ClearDevice UUID=GPU-0")
	}
	if c := card(); len(c.Entries) != gpu.MaxCardEntries || c.Faults != 1 || len(c.Entries[0].Findings) != gpu.MaxCardFindings {
		t.Errorf("after many orders: %+v", c)
	}
	for range 2 * gpu.MaxCardEntries {
		fail(1)
	}
	if c := card(); len(c.Entries) != gpu.MaxCardEntries || c.Faults != gpu.MaxCardEntries/2 || w.clock.Sub(c.Entries[len(c.Entries)-1].At) > 3*time.Hour {
		t.Errorf("after many faults: %+v", c)
	}
}

// A failed test is recorded also while another fault is shown. A node can't advise a replacement, and its MIG devices can't
// add faults to a GPU of another node.
func TestReportsAboutCards(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready gpus=GPU-0,GPU-1\nreport n2 facts ready gpus=GPU-2,MIG-3<GPU-1\nreport n2 health=MIG-3:unhealthy:xid_95:broken")
	w.apply(&Report{model.Report{Node: "n1", Stamp: w.boots["n1"], Health: []model.DeviceHealth{
		{Device: "GPU-0", Health: gpu.Unhealthy, Reason: "xid_48", Severity: gpu.Broken, HealthCheck: &gpu.HealthCheck{Failure: "a wrong sum"}},
		{Device: "GPU-1", Health: gpu.Healthy, Notices: []gpu.Notice{{Reason: gpu.ReasonReplace}, {Reason: "slow"}}},
	}}}, Caller{Role: model.RoleNode, Principal: "n1"})
	v := w.store.View()
	want := gpu.Notice{Reason: gpu.ReasonHealthCheckFailed, Text: message.New("health check failed: a wrong sum")}
	if c := CardOf(v, "GPU-0", v.At()); c.Faults != 1 || !slices.Contains(c.Entries[1].Findings, want) {
		t.Errorf("after a failed test: %+v", c)
	}
	if c, notices := CardOf(v, "GPU-1", v.At()), v.Device("GPU-1").Notices; c.Faults != 0 || !slices.Equal(notices, []gpu.Notice{{Reason: "slow"}}) {
		t.Errorf("the healthy card is %+v, with the notices %v", c, notices)
	}
}

// GPUs that can't copy to each other stay in use, maybe for months. Their other faults count as on any card.
func TestFaultsOfACardWithoutLinks(t *testing.T) {
	w := newWorld(t)
	const noLink = "unhealthy:nvlink_down:single_gpu_only"
	w.play("init\nreport n1 facts ready gpus=GPU-0,GPU-1\nreport n1 health=GPU-0:" + noLink + " health=GPU-1:" + noLink + "\nclock 1000h")
	for want := 1; want <= gpu.ReplaceAfterFaults; want++ {
		for range 2 { // a quick return is no new fault
			w.play("report n1 health=GPU-0:unhealthy:xid_79:broken\nreport n1 health=GPU-0:" + noLink)
		}
		if c := CardOf(w.store.View(), "GPU-0", w.clock); c.RecentFaults != want {
			t.Fatalf("want %d recent faults: %s", want, showCards(w.store.View(), "GPU-0", ""))
		}
		w.play("clock 24h")
	}
}

func TestFailedTestOnAFaultyHostDoesNotCount(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready gpus=GPU-0")
	w.apply(&Report{model.Report{Node: "n1", Stamp: w.boots["n1"], Health: []model.DeviceHealth{
		{Device: "GPU-0", Health: gpu.Unhealthy, Reason: gpu.ReasonDriverUnresponsive, Severity: gpu.Broken, HealthCheck: &gpu.HealthCheck{Failure: "no answer"}},
	}}}, Caller{Role: model.RoleNode, Principal: "n1"})
	if c := CardOf(w.store.View(), "GPU-0", w.clock); c.Faults != 0 {
		t.Errorf("the card is %+v", c)
	}
}

func TestInconclusiveTestIsNotInTheHistory(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready gpus=GPU-0")
	result := &gpu.HealthCheck{Failure: "too little memory", IsInconclusive: true}
	w.apply(&Report{model.Report{Node: "n1", Stamp: w.boots["n1"], Health: []model.DeviceHealth{
		{Device: "GPU-0", Health: gpu.Unhealthy, Reason: "xid_48", Severity: gpu.Broken, HealthCheck: result},
	}}}, Caller{Role: model.RoleNode, Principal: "n1"})
	if findings := CardOf(w.store.View(), "GPU-0", w.clock).Entries[1].Findings; len(findings) != 1 {
		t.Errorf("findings: %+v", findings)
	}
}

func TestDrainsDisplaceOnlyDrainsInAHistory(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready gpus=GPU-0\nClearDevice UUID=GPU-0")
	for range gpu.MaxCardEntries {
		w.play("DrainDevice UUID=GPU-0\nEnableDevice UUID=GPU-0")
	}
	if e := CardOf(w.store.View(), "GPU-0", w.clock).Entries; len(e) != gpu.MaxCardEntries || e[0].Kind != gpu.CardInstalled || e[1].Kind != gpu.CardCleared {
		t.Errorf("the history is %+v", e)
	}
}
