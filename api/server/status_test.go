package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/api"
	"berth/api/access"
	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
	"berth/test/support/tier"
)

// fleet is a cluster whose nodes and leader give the answers that a test has set. The maps are by node name.
type fleet struct {
	testCluster
	rig      *rig
	warnings map[string][]model.StatusWarning
	isSilent map[string]bool
	servers  []model.Server
}

// newFleet adds the nodes gpu-01, gpu-02 and so on to a rig. The first two are servers, like host1.
func newFleet(t *testing.T, nodes int) *fleet {
	r := newRig(t)
	f := &fleet{testCluster: testCluster{r.Cluster}, rig: r, warnings: map[string][]model.StatusWarning{}, isSilent: map[string]bool{}}
	r.now = func() time.Time { return r.At }
	r.api = newAPI(t, r.Cluster, func(c *api.Config) { c.Cluster, c.Now = f, r.now })
	facts := r.View().Node(nodeID).Facts
	facts.GPUSource = "nvml"
	r.Report(model.Report{Facts: &facts})
	r.As(model.RoleClusterAdmin, admin, &state.UpdateCluster{IsKeySaved: new(true)})
	for i := 1; i <= nodes; i++ {
		name, role := fmt.Sprintf("gpu-%02d", i), model.NodeWorker
		if i <= 2 {
			role = model.NodeServer
		}
		r.As(model.RoleClusterAdmin, admin, &state.CreateToken{ID: name, Role: role, Hash: name})
		r.As(model.RoleSystem, "leader", &state.AdmitNode{Token: name, Secret: name, Node: name, Name: name, Role: role, Key: name, Address: name + ":7181"})
		f.report(name, model.Report{Facts: &model.NodeFacts{Name: name, BootID: "boot"}, Ready: &model.Readiness{Ready: true}})
		if r.View().Node(name).HasWaitingHardware() {
			decode[model.Node](t, r.request("POST", "nodes/"+name+"/accept", "{}"), 200)
		}
	}
	return f
}

func (f *fleet) report(node string, r model.Report) {
	r.Node, r.Stamp = node, model.BootTimestamp{BootID: "boot", BoottimeMS: int64(f.Store.Index)}
	f.Store.MustPropose(f.T, &state.Report{Report: r}, statetest.Node(node), f.At)
}

func (f *fleet) Status() api.ClusterStatus {
	return api.ClusterStatus{Leader: f.Leader, LeaderProblem: "start berthd on gpu-01 and gpu-02"}
}

func (f *fleet) Servers(context.Context) ([]model.Server, error) { return f.servers, nil }

func (f *fleet) Node(id string) (model.NodeService, error) {
	name := f.View().Node(id).Name
	if f.isSilent[name] {
		return nil, model.Errorf(model.CodeUnavailable, "not connected")
	}
	return warningAgent{warnings: f.warnings[name]}, nil
}

type warningAgent struct {
	model.NodeService
	warnings []model.StatusWarning
}

func (a warningAgent) Warnings(context.Context) ([]model.StatusWarning, error) {
	return a.warnings, nil
}

// want compares severity, code and number of nodes of all warnings, and returns the warnings.
func (f *fleet) want(lines ...string) []model.StatusWarning {
	f.T.Helper()
	warnings := decode[model.Overview](f.T, f.rig.request("GET", "status", ""), 200).Warnings
	var got []string
	for _, w := range warnings {
		got = append(got, fmt.Sprint(w.Severity, " ", w.Code, " ", len(w.Nodes)))
	}
	if diff := cmp.Diff(lines, got); diff != "" {
		f.T.Fatalf("%s\n%+v", diff, warnings)
	}
	return warnings
}

func TestStatusOfFiftyHosts(t *testing.T) {
	f := newFleet(t, 49)
	f.want()
	for n := range f.View().Nodes() {
		f.warnings[n.Name] = []model.StatusWarning{
			{Severity: model.SeverityWarning, Code: model.WarningNodeCheck, Reason: "clock", Text: message.New("not synchronised")},
			{Severity: model.SeverityWarning, Code: "reports_fail", Text: message.New("reports fail")},
		}
	}
	f.warnings["gpu-40"] = append(f.warnings["gpu-40"],
		model.StatusWarning{Severity: model.SeverityError, Code: model.WarningNodeCheck, Reason: "guard", Text: message.New("no guard")})
	for i := 10; i < 22; i++ {
		f.As(model.RoleSystem, "leader", &state.SetReachable{Node: fmt.Sprint("gpu-", i)})
	}
	got := f.want("error node_unreachable 12", "error node_check 1", "warning node_check 38", "warning reports_fail 38")
	const start = "12 nodes (gpu-10, gpu-11, gpu-12, gpu-13, gpu-14, gpu-15, gpu-16, " +
		"gpu-17 and 4 more; see berth status --all), e.g. node gpu-10 is unreachable"
	if !strings.HasPrefix(got[0].Message, start) || got[1].Message != "node gpu-40: no guard" {
		t.Errorf("%+v", got)
	}
	if all := decode[model.Overview](t, f.rig.request("GET", "status?all=true", ""), 200).Warnings; len(all) != 12+1+38+38 {
		t.Errorf("%d warnings with all=true", len(all))
	}
	member := decode[model.Overview](t, f.rig.requestAs(access.Principal{User: "eve", Role: model.RoleMember}, "GET", "status", ""), 200)
	if len(member.Warnings) != 1 {
		t.Errorf("a member sees the checks of hosts: %+v", member.Warnings)
	}

	// Without a leader, the nodes still answer, and the failing reports and the silent servers get no lines.
	f.Leader, f.isSilent["gpu-01"], f.isSilent["gpu-02"], f.isSilent["gpu-03"] = "", true, true, true
	for i := 10; i < 22; i++ {
		f.isSilent[fmt.Sprint("gpu-", i)] = true
	}
	f.want("error no_leader 0", "error node_unreachable 12", "error node_check 1", "warning node_silent 1", "warning node_check 35")
}

// A worker can neither flood the status, nor hide the warnings of other nodes, nor forge a line.
func TestStatusWithHostileWorker(t *testing.T) {
	f := newFleet(t, 3)
	f.warnings["gpu-01"] = []model.StatusWarning{{Severity: model.SeverityWarning, Code: "reports_fail", Text: message.New("reports fail")}}
	f.warnings["gpu-03"] = append([]model.StatusWarning{{Severity: model.SeverityError, Code: "no_leader"}},
		slices.Repeat([]model.StatusWarning{{Severity: "fatal", Code: "a b", Text: message.Plain(strings.Repeat("x\nERROR: ", 9999))}}, 999)...)
	got := f.want(append([]string{"error no_leader 1", "warning reports_fail 1"}, slices.Repeat([]string{"warning other 1"}, 31)...)...)
	if m := got[2].Message; !strings.HasPrefix(m, "node gpu-03: ") || strings.Contains(m, "\n") || len(m) > model.MaxReportText+20 {
		t.Errorf("message %q", m)
	}
}

func TestStatusOfServers(t *testing.T) {
	f := newFleet(t, 2)
	f.servers = []model.Server{{Node: nodeID, Voter: true, Healthy: true},
		{Node: "gpu-01", Voter: true, Healthy: true, MissingEntries: 5000}, {Node: "gpu-02", Voter: true, Healthy: true, ClockOffsetMS: -3000}}
	f.want("warning server_behind 1", "warning server_clock 1")
	f.warnings["gpu-01"] = []model.StatusWarning{{Severity: model.SeverityError, Code: "server_without_leader"}}
	f.want("error server_without_leader 1", "warning server_clock 1")
	f.warnings["gpu-01"] = nil
	f.servers[1].MissingEntries, f.servers[2].Healthy, f.servers[2].Message, f.isSilent["gpu-02"] = 3, false, "it hasn't answered for 9s", true
	f.servers[2].IsSilent = true
	f.want("error no_spare_voter 0", "error server_silent 1")
	f.As(model.RoleSystem, "leader", &state.SetReachable{Node: "gpu-02"})
	f.want("error no_spare_voter 0", "error node_unreachable 1")
}

func TestStatusOfSnapshots(t *testing.T) {
	unsafe := []model.StatusWarning{{Severity: model.SeverityWarning, Code: model.WarningSnapshotsUnsafe}}
	off := []model.StatusWarning{{Severity: model.SeverityInfo, Code: model.WarningSnapshotsOff}}
	single := newFleet(t, 0)
	single.warnings["host1"] = unsafe
	single.want("warning snapshots_unsafe 1")
	f := newFleet(t, 3)
	f.warnings["host1"], f.warnings["gpu-01"], f.warnings["gpu-03"] = unsafe, off, off
	f.want() // gpu-02 has a safe place, and gpu-03 is a worker
	f.warnings["gpu-02"] = off
	f.want("info snapshots_unsafe 0")
	f.warnings["host1"] = off
	f.want("warning snapshots_off 0")
	f.isSilent["gpu-01"], f.isSilent["gpu-02"] = true, true
	f.want("warning node_silent 1", "warning node_silent 1")
}

// startJob places a run without a GPU on host1, and reports phases of the run with a reason.
func (f *fleet) startJob(reason string, storageMiB int64, phases ...model.Phase) (run string) {
	run = fmt.Sprint("run-", f.Store.Index)
	f.Store.MustPropose(f.T, &state.CreateInstance{ID: "i" + run,
		Workspace: f.View().DefaultWorkspace().ID, Name: run, Kind: model.KindInteractive, Start: true, Run: run,
		Resources: model.Resources{CPUMilli: 100, MemoryMiB: 64, StorageMiB: storageMiB},
		Spec:      model.RunSpec{Image: "i", VolumePath: "/home"}}, statetest.Admin(admin), f.At)
	if len(phases) > 0 {
		f.Place(run)
	}
	for _, phase := range phases {
		f.SetPhase(run, phase, reason)
	}
	return run
}

func TestStatusOfFailingStarts(t *testing.T) {
	f := newFleet(t, 0)
	f.startJob("start_failed", 64, model.PhaseFailed)
	f.startJob("start_failed", 64, model.PhaseFailed)
	f.want() // two wrong commands
	run := f.startJob("network_failed", 64, model.PhasePulling)
	if w := f.want("error starts_fail 1")[0]; !strings.Contains(w.Message, "host1 (network_failed)") || !strings.Contains(w.Message, "said the node") {
		t.Error(w.Message)
	}
	f.SetPhase(run, model.PhaseFailed, "network_failed")
	f.want("error starts_fail 1")
	f.startJob("running", 64, model.PhaseStarting, model.PhaseRunning)
	f.want() // the host works again
	f.startJob("start_failed", 64, model.PhaseFailed)
	f.want("warning starts_fail 1")
	f.At = f.At.Add(31 * time.Minute)
	f.want()
}

func TestStatusOfRunsAndStorage(t *testing.T) {
	f := newFleet(t, 0)
	held := f.rig.instance("gpu").Run
	f.Place(held)
	f.SetPhase(held, model.PhaseFailed, "exited")
	f.startJob("", 64)
	f.want()
	f.At = f.At.Add(61 * time.Minute)
	f.want("warning device_releasing 1", "info runs_pending_long 0")
	free := f.View().DescribeNode(f.View().Node(nodeID)).Free.StorageMiB
	f.startJob("running", free-64, model.PhaseStarting)
	f.want("warning storage_assigned 1", "warning device_releasing 1", "info runs_pending_long 0")
}

func TestStatusOfServices(t *testing.T) {
	f := newFleet(t, 0)
	body := `{"name":"chat","template":{"name":"demo"},"serve":8000}`
	run := decode[model.Instance](t, f.rig.request("POST", "instances", body), 201).Run
	f.Place(run)
	f.want()

	f.SetPhase(run, model.PhaseFailed, "exited")
	warning := f.want("warning service_down 0")[0]
	if want := "service " + admin + "/chat is off after a failure (exited)"; warning.Cause != want {
		t.Errorf("the warning is %q, want %q", warning.Cause, want)
	}

	decode[model.Instance](t, f.rig.request("POST", "instances/chat/stop", ""), 200)
	f.want()
}

func TestStatusOfReports(t *testing.T) {
	f := newFleet(t, 0)
	run := f.startJob("running", 64, model.PhaseStarting, model.PhaseRunning)
	volume := f.View().Run(run).Volume
	f.Report(model.Report{Volumes: []model.VolumeReport{{ID: volume, OnDisk: true}}})
	f.Report(model.Report{Volumes: []model.VolumeReport{{ID: volume, Deleted: true}}, Orphans: &[]model.Orphan{{Container: "c", Reason: "unknown"}},
		Health: []model.DeviceHealth{{Device: gpuUUID, Health: gpu.Healthy, Notices: []gpu.Notice{{Reason: gpu.ReasonTooHot, Text: message.New("hot")}}}}})
	f.want("error volumes_lost 1", "warning quarantined_containers 1", "warning device_notice 1")
	f.Report(model.Report{Ready: &model.Readiness{Reason: "gpu_unavailable", Text: message.New("hangs")}, Orphans: &[]model.Orphan{},
		Health: []model.DeviceHealth{{Device: gpuUUID, Health: gpu.Unhealthy, Reason: "xid_79", Text: message.New("gone")}}})
	f.warnings["host1"] = []model.StatusWarning{{Severity: model.SeverityWarning, Code: "driver_silent"}}
	f.want("error node_not_ready 1", "error device_unusable 1", "error volumes_lost 1")
}

func TestStatusOfBudgets(t *testing.T) {
	f := newFleet(t, 0)
	workspace := f.View().DefaultWorkspace().ID
	f.As(model.RoleClusterAdmin, admin, &state.SetPrice{Resource: "cpu", Amount: 36_000_000})
	f.As(model.RoleClusterAdmin, admin, &state.SetPrice{Resource: "gpu", GPUType: "A100", Amount: 1})
	f.As(model.RoleClusterAdmin, admin, &state.UpdateWorkspace{ID: workspace, Limits: model.LimitChanges{DailyBudget: model.Some(int64(100_000))}}) // for 100 s
	run := f.startJob("running", 64, model.PhaseStarting, model.PhaseRunning)
	f.As(model.RoleSystem, "leader", &state.RenewLeases{Node: nodeID,
		Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1000}, Runs: []model.RunLifetime{{Run: run, LivedMS: 1000}}})
	f.want("warning budget_nearly_used 0")
	f.At = f.At.Add(80 * time.Second)
	f.want("warning lease_overdue 0", "warning budget_nearly_used 0")
	f.rig.lives(run, model.PhaseFailed, 200_000)
	for i := range 31 {
		if a := f.rig.request("POST", "instances", fmt.Sprintf(`{"name":"n%d","template":{"name":"demo"}}`, i)); a.Status < 400 {
			t.Fatalf("a start without money: %s", a.Body)
		}
	}
	f.As(model.RoleClusterAdmin, admin, &state.UpdateCluster{KillSwitch: new(true)})
	f.want("warning kill_switch 0", "warning time_unpaid 0", "warning budget_nearly_used 0", "info starts_denied 0")
}

// The page offers the command of a warning to admins, so a compromised worker must not choose it.
func TestNodeSuggestsOnlyCommandsAboutItself(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	r.Agent = &testAgent{}
	for command, want := range map[string]int{
		"berth admin device repair host1/0 --reboot":      4,
		"berth admin device clear " + gpuUUID:             4,
		"berth admin node check host1":                    4,
		"berth admin device repair host2/0 --reboot":      0,
		"berth admin device clear GPU-other":              0,
		"berth admin node check host1 --addr http://evil": 0,
		"berth member add evil --role admin":              0,
	} {
		text := message.New("broken").Advise("`%s`", command)
		facts := r.View().Node(nodeID).Facts
		facts.DNSProblem = text
		r.Report(model.Report{Facts: &facts, Ready: &model.Readiness{Reason: "broken", Text: text}, Health: []model.DeviceHealth{{
			Device: gpuUUID, Health: gpu.Unhealthy, Reason: "xid_79", Text: text, Notices: []gpu.Notice{{Reason: "slow", Text: text}}}}})
		warnings := decode[model.Overview](t, r.request("GET", "status", ""), 200).Warnings
		byIndex := strings.Replace(command, gpuUUID, "host1/0", 1) // warnings about GPUs name them by node and index
		if got := slices.DeleteFunc(warnings, func(w model.StatusWarning) bool { return w.Command != command && w.Command != byIndex }); len(got) != want {
			t.Errorf("%d warnings offer %q, want %d", len(got), command, want)
		}
	}
}

func TestStatus(t *testing.T) {
	r := newRig(t)
	r.Agent, r.now = &testAgent{}, func() time.Time { return r.At }
	inst := r.instance("one")
	waiting := r.instance("two")
	r.instance("three")
	r.Place(inst.Run)
	r.Report(model.Report{Health: []model.DeviceHealth{{Device: gpuUUID, Health: gpu.Unhealthy, Reason: "xid_79", Text: message.New("fell off the bus")}}})
	s := decode[model.Overview](t, r.request("GET", "status", ""), 200)
	since := r.View().Device(gpuUUID).FaultySince.Format("2006-01-02 15:04 UTC")
	want := model.Overview{
		Cluster: s.Cluster, User: "root", Server: nodeID, Version: "1.2.3", Leader: nodeID, Term: 3, Index: r.Store.Index,
		Nodes: model.NodeCounts{Total: 1, Ready: 1}, Devices: map[string]int{"held": 1, "unhealthy": 1},
		Runs: map[string]int{"pending": 2, "assigned": 1}, Instances: map[string]int{"PENDING": 3}, Workspaces: 1,
		Warnings: []model.StatusWarning{
			{Severity: model.SeverityError, Code: "device_unusable", Reason: "xid_79", Nodes: []string{"host1"},
				Kind: "device", ID: gpuUUID, Name: "GPU 0 on host1 (A100-SXM4-80GB)", More: "berth admin device get host1/0",
				Text: message.Plain("GPU 0 on host1 (A100-SXM4-80GB) unusable since " + since + " (xid 79): fell off the bus")},
			{Severity: model.SeverityInfo, Code: "gpus_simulated", Nodes: []string{"host1"}, Kind: "node", ID: nodeID, Name: "host1", More: "berth admin node get host1",
				Text: message.New("node host1 has SIMULATED GPUs, not real hardware")},
		},
		LongestWaiting: &model.WaitingRun{Run: waiting.Run, Instance: waiting.ID, Name: "two", Workspace: waiting.Workspace, User: admin,
			Since: waiting.CreatedAt, Reason: waiting.Reason, Message: waiting.Message},
	}
	if diff := cmp.Diff(want, s); diff != "" {
		t.Error(diff)
	}
	if s := decode[model.Overview](t, r.requestAs(access.Principal{User: "eve", Role: model.RoleMember}, "GET", "status", ""), 200); s.LongestWaiting != nil {
		t.Errorf("a stranger sees the waiting run %+v", s.LongestWaiting)
	}
	facts := r.View().Node(nodeID).Facts
	facts.GPUMessage, facts.DNSProblem = "[gpu] exclude names GPU-x", message.New("no DNS server")
	r.Report(model.Report{Facts: &facts})
	s = decode[model.Overview](t, r.request("GET", "status", ""), 200)
	for i, want := range []string{": no DNS server", ": [gpu] exclude names GPU-x", " has SIMULATED GPUs, not real hardware"} {
		if got := s.Warnings[i+1].Message; got != "node host1"+want {
			t.Errorf("warning %q, want %q", got, want)
		}
	}
	r.Report(model.Report{Ready: &model.Readiness{Reason: "runtime_unavailable", Text: message.New("containerd is gone")}})
	s = decode[model.Overview](t, r.request("GET", "status", ""), 200)
	if s.Nodes.Ready != 0 || !strings.Contains(fmt.Sprint(s.Warnings), "host1 isn't ready (runtime unavailable): containerd is gone") {
		t.Errorf("status %+v", s)
	}
}

func TestStatusWarnsAboutLateBackups(t *testing.T) {
	r := newBackupRig(t)
	r.stoppedNotebook("eve")
	isWarned := func(user string) bool {
		s := decode[model.Overview](t, r.requestAs(as(user), "GET", "status", ""), 200)
		return slices.ContainsFunc(s.Warnings, func(w model.StatusWarning) bool { return w.Code == "backup_late" })
	}
	c := decode[model.Backup](t, r.request("POST", "volumes/nb/backups", ""), 201)
	r.As(model.RoleSystem, "leader", &state.EndBackup{ID: c.ID, Error: "the disk is full"})
	if !isWarned("eve") || !isWarned("adam") || isWarned("bob") || isWarned("vera") {
		t.Error("the warning isn't exactly for the owner and the admin")
	}
	if r.completeBackup("nb"); isWarned("eve") {
		t.Error("the warning stays after a backup")
	}
}
