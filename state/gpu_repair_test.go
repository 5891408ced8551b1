package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"berth/gpu"
	"berth/internal/message"
	"berth/model"
)

// repairResults are the results of steps that transcripts and TestModel report.
var repairResults = map[string]gpu.RepairResult{
	"ok":       {},
	"faulty":   {}, // with the health unhealthy
	"refused":  {Failure: "the driver has refused", MayNeedReboot: true},
	"services": {Failure: "a service is in the way", NeededServices: []string{"dcgm.service"}},
	"hostile":  {Failure: "a service is in the way", NeededServices: []string{"a;rm.service"}},
}

func repairReport(uuid string, epoch gpu.Epoch, step gpu.RepairStep, outcome string) model.DeviceHealth {
	result := repairResults[outcome]
	result.Epoch, result.Step = epoch, step
	if outcome == "faulty" {
		return model.DeviceHealth{Device: uuid, Health: gpu.Unhealthy, Reason: "lost", Text: message.New("it is lost").Advise("advice"), RepairResult: &result}
	}
	return model.DeviceHealth{Device: uuid, Health: gpu.Healthy, RepairResult: &result}
}

// repairReports parses repair=UUID:STEP:OUTCOME. With the flag stale, the results are for an earlier order.
func (w *world) repairReports(l *line) (list []model.DeviceHealth) {
	for _, v := range l.all("repair") {
		p := strings.Split(v, ":")
		epoch := w.store.View().Device(p[0]).RepairOrder.Epoch
		if l.has("stale") {
			epoch.Index--
		}
		list = append(list, repairReport(p[0], epoch, gpu.RepairStep(p[1]), p[2]))
	}
	return list
}

func showRepairs(v View) (out string) {
	for n := range v.Nodes() {
		if n.Draining {
			out += fmt.Sprintf("%s is drained (for a repair: %v)\n", n.ID, n.IsDrainedForRepair)
		}
		for d := range v.NodeDevices(n.ID) {
			if o := d.RepairOrder; o != nil {
				_, ordered := v.NodeInstructions(n.ID).RepairOrders[d.UUID]
				out += fmt.Sprintf("%s: %s in %s (sent: %v): %s\n", d.UUID, o.Step, o.BootID, ordered, o.Message)
			}
			if d.IsDrained() {
				out += fmt.Sprintf("%s is %s\n", d.UUID, d.DescribeDrains())
			}
		}
	}
	return out
}

// repairGPU orders a repair. Usually it lets an earlier repair go on or ends it, since runs need GPUs.
func (m *modelRun) repairGPU(t *rapid.T) {
	by := m.caller(t, model.RoleClusterAdmin)
	for d := range m.view().Devices() {
		switch o := d.RepairOrder; {
		case o.IsForNode() && slices.Contains(m.nodes, d.Node) && !rarely(t, "canceled"):
			health := repairReport(d.UUID, o.Epoch, o.Step, one(t, []string{"ok", "ok", "faulty", "refused", "services"}, "outcome"))
			m.report(t, d.Node, func(r *model.Report) { r.Health = []model.DeviceHealth{health} })
			return
		case (o.IsActive() || o.HasFailed()) && !rarely(t, "stays"):
			m.do(t, &CancelRepair{UUID: d.UUID}, by)
			return
		}
	}
	if coin.Draw(t, "repairs") {
		m.do(t, &RepairDevice{UUID: one(t, hardware[hostOf(one(t, m.nodes, "node"))], "device").UUID, Reboot: coin.Draw(t, "reboot"),
			StopServices:    one(t, [][]string{nil, nil, {"all"}, {"a b"}}, "services"),
			DeadlineSeconds: one(t, []*int64{nil, ptr[int64](0), ptr[int64](60)}, "deadline")}, by)
	}
}

// TestModelOfRepairs checks the invariants of TestModel with a third server: the two servers of TestModel are never rebooted.
func TestModelOfRepairs(t *testing.T) {
	gone, root := newPaths(), Caller{Role: model.RoleClusterAdmin, Principal: "root"}
	isDone := func() bool {
		return gone.n["repair: rebooting, then testing"] > 0
	}
	for round := 0; round < 20 && !isDone() && !t.Failed(); round++ {
		checkRound(t, round, func(rt *rapid.T) {
			m := newModel(rt)
			m.boots["n3"] = new(*m.boots["n1"])
			m.introduce(rt, "n3")
			order := func(t *rapid.T) {
				m.do(t, &RepairDevice{UUID: one(t, []string{"a", "p", "d"}, "GPU"), Reboot: true, DeadlineSeconds: one(t, []*int64{nil, ptr[int64](0)}, "deadline")}, root)
			}
			all := []func(*rapid.T){order, m.followRepair, m.followRepair, m.followRepair,
				m.repairGPU, m.host, m.create, m.place, m.runs, m.tick, m.changeReachability, m.operate}
			rt.Repeat(map[string]func(*rapid.T){"next": func(t *rapid.T) {
				m.pass(t)
				one(t, all, "action")(t)
			}})
			gone.merge(m.gone)
		})
	}
	if !isDone() && !t.Failed() {
		gone.log(t)
		t.Error("no repair has rebooted a host")
	}
}

// followRepair lets each reset and each test fail, and carries out each reboot.
func (m *modelRun) followRepair(t *rapid.T) {
	for d := range m.view().Devices() {
		switch o := d.RepairOrder; {
		case !o.IsForNode() || !slices.Contains(m.nodes, d.Node):
		case o.Step == gpu.RepairRebooting:
			*m.boots[d.Node] = boot{id: m.newID(t, "boot", nil), at: m.now}
			m.introduce(t, d.Node)
			return
		default:
			m.report(t, d.Node, func(r *model.Report) {
				r.Health = []model.DeviceHealth{repairReport(d.UUID, o.Epoch, o.Step, "refused")}
			})
		}
	}
}

// repairsHold checks that no run is in the way of a reset or a reboot, and that a repair reboots its host at most once,
// with permission, and not beside another server.
func repairsHold(before, after View, _ Command) error {
	rebootingServer := ""
	for d := range after.Devices() {
		o, n := d.RepairOrder, after.Node(d.Node)
		if (o.IsActive() || o.HasFailed()) && d.RepairDrain() == "" {
			return fmt.Errorf("%s has no drain at the step %s", d.UUID, o.Step)
		}
		if !o.IsActive() {
			continue
		}
		if o.Step == gpu.RepairResetting && len(runsOnGPU(after.txn, d)) > 0 {
			return fmt.Errorf("%s is reset under a run", d.UUID)
		}
		if o.Step != gpu.RepairRebooting {
			continue
		}
		if live, _ := countActiveAndReleasing(after.txn, n.ID); live > 0 || !n.Draining || !o.MayReboot || o.HasRebooted {
			return fmt.Errorf("%s is rebooted with %d runs (drained: %v) for %+v", n.ID, live, n.Draining, o)
		}
		if old := before.Device(d.UUID); old != nil && old.RepairOrder.IsActive() && old.RepairOrder.BootID != o.BootID {
			return fmt.Errorf("%s is rebooted again after a boot", n.ID)
		}
		if isServer(n) && rebootingServer != "" && rebootingServer != n.ID {
			return fmt.Errorf("the servers %s and %s reboot at once", rebootingServer, n.ID)
		} else if isServer(n) {
			rebootingServer = n.ID
		}
	}
	return nil
}

func TestRepairRefusesBadServiceNames(t *testing.T) {
	for name, want := range map[string]bool{"dcgm.service": false, "all": false, "dcgm": true, "-x.service": true, "a;b.service": true} {
		w := newWorld(t)
		w.play("init\nreport n1 facts ready gpus=GPU-0")
		out := w.propose(&RepairDevice{UUID: "GPU-0", StopServices: []string{name}}, Caller{Principal: "root", Role: model.RoleClusterAdmin})
		if refused := strings.Contains(out, "must be a service name"); refused != want {
			t.Errorf("%s: %s", name, out)
		}
	}
}

func TestAdviceGetsTheNameOfTheNode(t *testing.T) {
	w, advice := newWorld(t), message.New("lost").Advise("`berth admin device repair %s/0`", gpu.NodePlaceholder)
	w.play("init\nreport n1 facts ready gpus=GPU-0")
	health := model.DeviceHealth{Device: "GPU-0", Health: gpu.Unhealthy, Text: advice, Notices: []gpu.Notice{{Reason: "r", Text: advice}}}
	w.propose(&Report{model.Report{Node: "n1", Stamp: w.boots["n1"], Health: []model.DeviceHealth{health}}}, Caller{Principal: "n1", Role: model.RoleNode})
	if d := w.store.View().Device("GPU-0"); d.Message != "lost. berth admin device repair host-n1/0" || len(d.Notices) != 1 || d.Notices[0].Message != d.Message {
		t.Errorf("message %q, notices %v", d.Message, d.Notices)
	}
}
