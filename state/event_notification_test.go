package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"berth/model"
	"berth/state/announce"
)

// showQueue shows the notifications that a target hasn't received.
func showQueue(v View, id string) (out string) {
	for q := range v.QueueOf(id) {
		out += fmt.Sprintf("%s %v %s: %s\n", q.Event.ID, q.Event.Notification.Kinds, q.Event.Notification.Title, q.Event.Notification.Text)
	}
	return out + fmt.Sprintf("%d queued\n", v.Target(id).Queued)
}

// unannounced has the event types that notify nobody, by object.
var unannounced = map[string]string{
	"cluster": "clock_reset recovered restored updated", "image": "named reinstated unnamed withdrawn", "price": "removed set", "registry": "removed set",
	"device":   "cleared forgotten moved released repair_canceled repair_started replaced",
	"instance": "created entered extended gone restored updated woken", "key": "created revoked rotated", "token": "created revoked", "user": "demoted reinstated removed",
	"kill_switch": "off on", // the ends of the runs are announced
	"member":      "added blocked changed unblocked", "project": "created deleted updated", "secret": "removed set",
	"node": "adopted drained draining fenced hardware_accepted identified reaped reaping removed role_ordered uncordoned undrained updated",
	"run": "assigned cost_refused pending program_error pulling renewed restarts_exhausted pressure_ended " +
		"priced restarted settled starting stopping",
	"template": "deleted installed kept updated", "volume": "move_failed moved move_started attached backup_failed created detached purge_waits purged purging retained",
	"workspace": "archived created deleted updated", "reservation": "ended",
}

func TestEachEventTypeIsAnnouncedOrNot(t *testing.T) {
	for kind := range readersOf {
		object, event, _ := strings.Cut(kind, ".")
		if announce.HasRule(kind) == slices.Contains(strings.Fields(unannounced[object]), event) {
			t.Errorf("decide whether events of type %s notify somebody: add the type either to rules in state/announce, or to unannounced", kind)
		}
	}
}

func TestArrayHasOneNotification(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready\nmember w0 mary\nnotify all by=mary")
	w.apply(&CreateInstance{ID: "sweep", Workspace: "w0", Name: "sweep", Kind: model.KindJob, Start: true, Spec: model.RunSpec{Image: "demo"},
		Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100}, JobArray: &model.ArraySpec{Indexes: "0-2"}}, Caller{Principal: "mary", Role: model.RoleMember})
	for i, run := range slices.Collect(w.store.View().PendingRuns()) {
		w.play(fmt.Sprintf("clock 1m\nplace %s@n1\nreport n1 run=%[1]s:running\nreport n1 run=%[1]s:%s", run.ID, []string{"failed", "succeeded", "succeeded"}[i]))
	}
	if got := showQueue(w.store.View(), "all"); !strings.Contains(got, "[failed ended] array sweep failed: ") || !strings.HasSuffix(got, "\n1 queued\n") {
		t.Error(got)
	}
}

func TestNearlyFullDiskIsAnnouncedOnce(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready\nnotify operator kind=disks")
	for _, problem := range []string{"full", "full", "still full", "", ""} {
		node := *w.store.View().Node("n1")
		node.Facts.DiskProblem, node.Stamp.BoottimeMS = problem, node.Stamp.BoottimeMS+1
		w.apply(&Report{model.Report{Node: "n1", Stamp: node.Stamp, Facts: &node.Facts}}, Caller{Principal: "n1", Role: model.RoleNode})
	}
	var got []string
	for q := range w.store.View().QueueOf("operator") {
		got = append(got, q.Event.Notification.Title)
	}
	expectEqual(t, "titles", strings.Join(got, "; "), "node host-n1 is low on disk space; node host-n1 is no longer low on disk space")
}

func TestFasterInterfaceIsAnnouncedOnce(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready\nnotify operator kind=nodes")
	fast := model.NetworkInterface{Name: "ib0", Address: "10.1.0.5", SpeedMbit: 100_000, MTU: 4092}
	for _, faster := range []model.NetworkInterface{{}, fast, fast, fast, {}} {
		node := *w.store.View().Node("n1")
		node.Facts.GangInterface = model.NetworkInterface{Name: "eth0", Address: "10.0.0.5", SpeedMbit: 1000, MTU: 1500}
		node.Facts.FasterInterface, node.Stamp.BoottimeMS = faster, node.Stamp.BoottimeMS+1
		w.apply(&Report{model.Report{Node: "n1", Stamp: node.Stamp, Facts: &node.Facts}}, Caller{Principal: "n1", Role: model.RoleNode})
	}
	var got []string
	for q := range w.store.View().QueueOf("operator") {
		got = append(got, q.Event.Notification.Text)
	}
	expectEqual(t, "messages", strings.Join(got, "\n"), "gang traffic uses eth0 (10.0.0.5, 1 Gbit/s, MTU 1500), but ib0 (10.1.0.5, 100 Gbit/s, MTU 4092) is faster. "+
		`If the other nodes are also on that network, set gang_address = "10.1.0.5" under [network] in berthd.toml on host-n1 `+
		`and restart berthd. Details: berth admin node get host-n1`)
}

// wantTitles checks the notifications that the target "all" hasn't received.
func (w arrayWorld) wantTitles(want ...string) {
	w.t.Helper()
	var got []string
	for q := range w.store.View().QueueOf("all") {
		got = append(got, q.Event.Notification.Title)
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("want %q, got:\n%s", want, showQueue(w.store.View(), "all"))
	}
}

// A budget that halts a sweep causes one warning and one notice of the wait, however many runs the budget hits.
func TestBudgetOfWorkspaceIsAnnouncedOnceForManyRuns(t *testing.T) {
	const warning, wait = "array s is running out of budget", "your runs are waiting for budget"
	w := newArrayWorld(t, "\nprice gpu:A100=3.60\nupdate w0 daily=50\nnotify all kind=budget by=ann", "array=0-3")
	w.start(0, 0)
	w.start(1, 1)
	w.want("update w0 daily=5")
	w.want("renew n1 t=900 <1>:20m", "run.ends_soon")
	w.want("renew n1 t=3000 <0>:55m", "run.ends_soon")
	w.wantTitles(warning)
	w.want("place <2>@n1/GPU-2", "run.waiting")
	w.want("place <3>@n1/GPU-2", "run.waiting")
	w.want("create other kind=job gpus=1 run=o1 by=ann")
	w.want("place o1@n1/GPU-2")
	w.wantTitles(warning, wait)
	w.play("clock 7h\ncreate later kind=job gpus=1 run=o2 by=ann\nplace o2@n1/GPU-2")
	w.wantTitles(warning, wait, wait)
}

func TestOwnStopOfArrayIsNotAnnounced(t *testing.T) {
	w := newArrayWorld(t, "\nnotify all by=ann", "array=0-3")
	w.want("stop s by=ann", "array.ended")
	w.want("start s by=ann")
	w.wantTitles()
	w.want("stop s", "array.ended")
	w.wantTitles("array s was canceled")
}

func TestRunsInTheWayAreAnnounced(t *testing.T) {
	w := newArrayWorld(t, "\nnotify all kind=in-the-way by=ann", "array=0-3")
	w.start(0, 0)
	w.start(1, 1)
	w.want("create nb gpus=1 run=nb1 on=n1/GPU-2 by=ann")
	blockers := []string{"nb1", w.store.View().Instance("s_0").Run, w.store.View().Instance("s_1").Run}
	wait := func(id string) {
		w.apply(&CreateInstance{ID: id, Run: id + "1", Workspace: "w0", Name: id, Kind: model.KindJob, Start: true, Spec: model.RunSpec{Image: "demo"},
			Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100}}, Caller{Principal: "bob", Role: model.RoleMember})
		for range 2 {
			w.apply(&PlaceRuns{Placements: []Placement{{Run: id + "1", Suggestion: Suggestion{Kind: SuggestWait, Reason: "waiting_for_cpu", Blockers: blockers}}}},
				Caller{Role: model.RoleSystem})
		}
	}
	wait("first")
	w.wantTitles("instance nb is blocking a queued run")
	wait("second")
	w.wantTitles("instance nb is blocking a queued run")
}

func TestUnfinishedWorkIsAnnouncedOnce(t *testing.T) {
	for script, want := range map[string]int{
		"stop s": 1, "stop PART": 1, "delete s": 1, "kill-switch w0 on": 1, "restart PART run=x by=ann\nstop s": 1,
		"stop s by=ann": 0, "stop PART by=ann": 0, "delete s by=ann": 0, "restart PART run=x": 0,
		"restart PART run=x\nstop s by=ann": 0, "stop s by=ann\ndelete s": 0,
	} {
		for part, options := range map[string]string{"s": "", "s_0": "array=0"} {
			w := newArrayWorld(t, "\nnotify all kind=failed by=ann", options)
			run := w.store.View().Instance(part).Run
			w.play(fmt.Sprintf("place %s@n1/GPU-0\nreport n1 run=%[1]s:running\n%s\nreport n1 run=%[1]s:stopped\ndelete s by=ann",
				run, strings.ReplaceAll(script, "PART", part)))
			if w.store.View().Target("all").Queued != want {
				t.Errorf("%q for %s: want %d, got %s", script, part, want, showQueue(w.store.View(), "all"))
			}
		}
	}
}

func TestMembersAreToldOfWorkspaceReservation(t *testing.T) {
	w := newArrayWorld(t, "\nworkspace w1 name=other\nmember w1 eve\nnotify all by=ann\nnotify member by=eve", "")
	w.want("CreateReservation ID=v1 Name=course Workspace=w1 GPUCount=1 Seconds=3600", "reservation.created")
	w.wantTitles()
	if got := showQueue(w.store.View(), "member"); !strings.Contains(got, "reservation course was created") {
		t.Error(got)
	}
}
