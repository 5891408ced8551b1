package scheduler_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/scheduler"
	"berth/scheduler/queue"
	"berth/state"
	"berth/test/support/tier"
)

const oneDay = 24 * time.Hour

// team is a scene with one node, in which people submit jobs themselves.
type team struct{ *scene }

// newTeam returns a team whose people a cluster admin has added to the workspace "lab".
func newTeam(t *testing.T, gpus int, people ...string) team {
	s := team{newScene(t)}
	s.node("n1", gpus)
	s.addWorkspace("lab", people...)
	return s
}

func (s team) addWorkspace(name string, people ...string) {
	s.workspace(name, 1000)
	for _, person := range people {
		s.admin(&state.SetMember{Workspace: name, User: person, Role: model.RoleAdmin, New: true})
	}
}

// enqueue creates the jobs PERSON-1, PERSON-2 and so on, and doesn't run the scheduler. who is WORKSPACE/PERSON.
func (s team) enqueue(who string, count int, c *state.CreateInstance) {
	s.t.Helper()
	workspace, person, _ := strings.Cut(who, "/")
	for i := 1; count > 0; i++ {
		if name := fmt.Sprintf("%s-%d", person, i); s.ids[name] == "" {
			number := fmt.Sprintf("%06d", len(s.ids))
			c.ID, c.Run, c.Workspace, c.Name = "i"+number, "r"+number, workspace, name
			s.ids[name] = c.ID
			s.must(model.RoleMember, person, c)
			count--
		}
	}
}

// finish lets time pass, and ends a job whose GPUs were broken for a part of this time.
func (s team) finish(name string, lived, broken time.Duration) {
	s.t.Helper()
	s.now = s.now.Add(lived)
	r := s.runOf(name)
	s.report(r.Node, model.Report{Runs: []model.RunReport{{Run: r.ID, Epoch: r.Epoch, Phase: model.PhaseSucceeded, Reason: "exited",
		LivedMS: lived.Milliseconds(), Unused: model.UnusedTime{BrokenMS: broken.Milliseconds()}}}})
	s.end(r, model.PhaseSucceeded) // releases the GPUs
}

// work starts and ends a job of a user. broken is the part of the lifetime with a broken GPU.
func (s team) work(who string, gpus int, lived, broken time.Duration) {
	s.t.Helper()
	s.enqueue(who, 1, job(gpus))
	s.settle()
	s.finish(s.View().Instance(fmt.Sprintf("i%06d", len(s.ids)-1)).Name, lived, broken)
}

// wantOrder checks the users of the first runs in the queue, and that the report agrees with the queue.
func (s team) wantOrder(want string) {
	s.t.Helper()
	view := s.View()
	sorted := queue.Sort(view, queue.Whole(view).Eligible(view, view.At(), nil))
	var users []string
	for _, r := range sorted {
		users = append(users, r.User)
	}
	if got := strings.Join(users, " "); !strings.HasPrefix(got+" ", want+" ") {
		s.t.Errorf("the queue is %.200q, and should begin with %q", got, want)
	}
	for _, row := range s.fairShare().Items {
		position := 1 + slices.IndexFunc(sorted, func(r *model.Run) bool {
			return state.PersonOf(view, r.User) == row.User && r.Workspace == row.Workspace
		})
		if row.Position != position {
			s.t.Errorf("%s has position %d in the report, and %d in the queue", row.User, row.Position, position)
		}
	}
}

func (s team) fairShare() *model.FairShare {
	return queue.Report(s.View(), s.now, func(string) bool { return true })
}

func (s team) rowOf(user string) model.FairShareUser {
	s.t.Helper()
	rows := s.fairShare().Items
	i := slices.IndexFunc(rows, func(r model.FairShareUser) bool { return r.User == user })
	if i < 0 {
		s.t.Fatalf("%s is missing in %+v", user, rows)
	}
	return rows[i]
}

func (s team) wantRecent(user string, want time.Duration) {
	s.t.Helper()
	if got := time.Duration(s.rowOf(user).RecentGPUMS) * time.Millisecond; got.Round(time.Second) != want {
		s.t.Errorf("%s has a recent GPU time of %s, want %s", user, got, want)
	}
}

func TestSweepOf200AndSingleJobOfColleague(t *testing.T) {
	s := newTeam(t, 8, "anna", "ben")
	s.enqueue("lab/anna", 200, job(1))
	s.settle()
	s.enqueue("lab/ben", 1, job(1))
	s.settle()
	if got := s.fairShare().Summary; got != "Next up: ben's ben-1 (lowest score)." {
		t.Errorf("the report says %q", got)
	}
	s.finish("anna-1", time.Minute, 0)
	if ben, anna := s.runOf("ben-1"), s.runOf("anna-9"); ben.Phase != model.PhaseRunning || anna.Phase != model.PhasePending {
		t.Errorf("after the first end, ben's job is %s and the next job of the sweep is %s", ben.Phase, anna.Phase)
	}
}

func TestPeopleWithoutUseAlternate(t *testing.T) {
	s := newTeam(t, 8, "anna", "ben", "cleo")
	s.enqueue("lab/anna", 12, job(1))
	s.enqueue("lab/ben", 3, job(1))
	s.enqueue("lab/cleo", 2, job(2))
	s.wantOrder("anna ben cleo anna ben anna ben cleo anna")
	if anna, ben := s.rowOf("anna").Why, s.rowOf("ben").Why; anna != "same score, older run" || ben != "same score, newer run" {
		t.Errorf("the reasons are %q and %q", anna, ben)
	}
}

// No GPU has a price here.
func TestGPUTimeCountsHalfAfterSevenDays(t *testing.T) {
	s := newTeam(t, 8, "anna", "ben")
	s.now = s.now.Add(23 * time.Hour) // the job ends at noon
	s.work("lab/anna", 8, time.Hour, 0)
	s.wantRecent("anna", 8*time.Hour)
	s.now = s.now.Add(7 * oneDay)
	s.wantRecent("anna", 4*time.Hour)
	s.work("lab/ben", 5, time.Hour, 0)
	s.enqueue("lab/ben", 1, job(1))
	s.enqueue("lab/anna", 1, job(1))
	s.wantOrder("anna ben")
	s.now = s.now.Add(49 * oneDay)
	if s.rowOf("anna").RecentGPUMS == 0 {
		t.Error("GPU time is forgotten after 56 days")
	}
	s.now = s.now.Add(oneDay)
	s.wantRecent("anna", 0)
}

func TestTimeOfActiveRunsCountsBeforeItIsCharged(t *testing.T) {
	s := newTeam(t, 2, "anna", "ben")
	s.enqueue("lab/anna", 1, job(1))
	s.settle()
	s.now = s.now.Add(5 * time.Minute)
	s.enqueue("lab/ben", 1, job(1))
	s.settle()
	s.enqueue("lab/anna", 1, job(1))
	s.enqueue("lab/ben", 1, job(1))
	s.wantOrder("ben anna")
	s.must(model.RoleSystem, "system", &state.RenewLeases{Node: "n1", Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 300_000},
		Runs: []model.RunLifetime{{Run: s.runOf("anna-1").ID, LivedMS: 240_000}}})
	s.wantRecent("anna", 5*time.Minute) // the charged time doesn't count twice
}

func TestBrokenGPUDoesNotCount(t *testing.T) {
	s := newTeam(t, 2, "anna", "ben")
	s.now = s.now.Add(13 * time.Hour)
	s.work("lab/anna", 1, 3*time.Hour, 2*time.Hour)
	s.wantRecent("anna", time.Hour)
	s.enqueue("lab/ben", 1, job(2))
	s.settle()
	s.node("n1", 1) // the driver has lost a GPU of the run
	s.now = s.now.Add(time.Hour)
	if row := s.rowOf("ben"); row.ScoreMS != 0 {
		t.Errorf("a run on a lost GPU counts: %+v", row)
	}
}

// A newcomer has the first turns, but never all GPUs, however much a colleague has used.
func TestNewcomerCannotFloodTheQueue(t *testing.T) {
	tier.Invariant(t)
	s := newTeam(t, 8, "anna", "nina")
	s.work("lab/anna", 8, 14*oneDay, 0)
	s.enqueue("lab/nina", 50, job(1))
	s.enqueue("lab/anna", 1, job(1))
	s.wantOrder(strings.Repeat("nina ", 7) + "anna nina")
}

func TestPriorityIsAboveFairShare(t *testing.T) {
	s := newTeam(t, 8, "anna", "ben")
	s.work("lab/anna", 8, oneDay, 0)
	low := job(1)
	low.Priority = -1
	s.enqueue("lab/ben", 1, low)
	s.enqueue("lab/anna", 2, job(1))
	s.wantOrder("anna anna ben")
	if why := s.rowOf("ben").Why; why != "lower priority" {
		t.Errorf("the reason is %q", why)
	}
}

func TestPartsOfGPUsCountAsParts(t *testing.T) {
	s := newTeam(t, 8, "anna", "ben", "cleo")
	half, slice := job(1), job(1)
	half.Resources.GPUFraction, slice.Resources.GPUType = 500, "mig-3g.40gb"
	s.enqueue("lab/anna", 2, job(1))
	s.enqueue("lab/ben", 3, half)
	s.enqueue("lab/cleo", 4, slice)
	s.wantOrder("anna ben cleo cleo ben cleo anna ben cleo")
}

func TestGPUTimeOfSliceCountsAsPart(t *testing.T) {
	s := newTeam(t, 0, "anna")
	s.report("n1", model.Report{Devices: &gpu.Inventory{Source: "simulated", Devices: []gpu.Info{
		{UUID: "GPU-0", Type: "H100", Model: "H100", Unusable: "MIG is enabled"},
		{UUID: "MIG-0", Type: "H100-MIG-1G.10GB", Model: "H100 MIG 1g.10gb", Parent: "GPU-0", Profile: "1g.10gb"},
	}}})
	s.now = s.now.Add(13 * time.Hour)
	slice := job(1)
	slice.Resources.GPUType = "mig"
	s.enqueue("lab/anna", 1, slice)
	s.settle()
	if held := s.rowOf("anna").HeldGPUMilli; held != 143 {
		t.Errorf("the slice counts as %d thousandths of a GPU", held)
	}
	s.finish("anna-1", 7*time.Hour, 0)
	s.wantRecent("anna", time.Hour)
}

func TestRunsWithoutGPUsAlternate(t *testing.T) {
	s := newTeam(t, 0, "anna", "ben")
	s.enqueue("lab/anna", 3, job(0))
	s.enqueue("lab/ben", 2, job(0))
	s.wantOrder("anna ben anna ben anna")
}

func TestCoresCountIfTheyAreTheLargerPart(t *testing.T) {
	s := newTeam(t, 8, "anna")
	wide := job(1)
	wide.Resources.CPUMilli = 32_000 // half of the node
	s.enqueue("lab/anna", 1, wide)
	s.settle()
	if row := s.rowOf("anna"); row.HeldGPUMilli != 1000 || row.CountsAsMilli != 4000 || row.ScoreMS != 4*240*time.Hour.Milliseconds() {
		t.Errorf("the row is %+v", row)
	}
}

func TestAllRanksOfGangCount(t *testing.T) {
	s := newTeam(t, 8, "anna", "ben")
	c := job(1)
	c.ID, c.Workspace, c.Name, c.Ranks = "g", "lab", "gang", []string{"a0", "a1", "a2"}
	s.must(model.RoleMember, "anna", c)
	s.enqueue("lab/anna", 1, job(1))
	s.enqueue("lab/ben", 4, job(1))
	s.wantOrder("anna anna anna ben ben ben anna ben")
}

// A run counts for the user who has started it, as in the ledger. A restart keeps this user, and waits for a turn.
func TestRestartWaitsForTurnOfStarter(t *testing.T) {
	s := newTeam(t, 1, "anna", "ben", "cleo")
	stopped := job(1)
	stopped.Start, stopped.RestartPolicy.Mode = false, model.RestartAlways
	s.enqueue("lab/ben", 1, stopped)
	s.must(model.RoleMember, "anna", &state.StartInstance{ID: s.ids["ben-1"], Run: "first"})
	s.settle()
	s.finish("ben-1", time.Hour, 0)
	s.now = s.now.Add(time.Minute)
	s.enqueue("lab/ben", 1, job(1))
	s.wantOrder("ben anna")
}

func TestSecondWorkspaceGivesNoExtraTurns(t *testing.T) {
	tier.Invariant(t)
	s := newTeam(t, 8, "anna", "ben")
	s.addWorkspace("other", "anna")
	s.work("lab/anna", 1, time.Hour, 0)
	s.enqueue("other/anna", 3, job(1))
	s.enqueue("lab/anna", 3, job(1))
	s.enqueue("lab/ben", 3, job(1))
	s.wantOrder("ben anna ben anna ben anna")
}

func TestWorkspaceOfOneBesideLargeWorkspace(t *testing.T) {
	s := newTeam(t, 8, "anna", "ben", "cleo")
	s.addWorkspace("solo", "sam")
	for _, who := range []string{"solo/sam", "lab/anna", "lab/ben", "lab/cleo"} {
		s.enqueue(who, 2, job(1))
	}
	s.wantOrder("sam anna ben cleo sam anna ben cleo")
}

func TestInventedMembersShareTheirTurns(t *testing.T) {
	tier.Invariant(t)
	s := newTeam(t, 8, "ben")
	s.addWorkspace("other", "eve")
	for _, name := range []string{"x", "y", "z"} {
		s.admin(&state.CreateKey{ID: name, Kind: model.KeyUser, User: name, Hash: "h"})
		s.must(model.RoleMember, "eve", &state.SetMember{Workspace: "other", User: name, Role: model.RoleMember, New: true})
	}
	s.work("other/x", 1, time.Hour, 0)
	s.enqueue("other/y", 2, job(1))
	s.enqueue("other/z", 2, job(1))
	s.enqueue("lab/ben", 4, job(1))
	s.wantOrder("ben y ben z ben y ben z")
	if why := s.rowOf("y").Why; why != "higher group score" {
		t.Errorf("the reason is %q", why)
	}
	s.admin(&state.SetMember{Workspace: "other", User: "z", Role: model.RoleMember}) // confirms z
	s.admin(&state.SetMember{Workspace: "other", User: "y", Role: model.RoleMember})
	s.wantOrder("y z ben y z ben")
}

func TestOwnWorkspacesCountForTheirCreator(t *testing.T) {
	tier.Invariant(t)
	s := newTeam(t, 8, "ben", "eve")
	s.admin(&state.UpdateCluster{Creation: new(model.CreationByAnyone)})
	for _, name := range []string{"x", "y"} {
		s.must(model.RoleMember, "eve", &state.CreateWorkspace{ID: name, Slug: name})
		s.admin(&state.CreateKey{ID: name, Kind: model.KeyUser, User: name, Hash: "h"})
		s.must(model.RoleMember, "eve", &state.SetMember{Workspace: name, User: name, Role: model.RoleMember, New: true})
	}
	s.work("x/x", 1, time.Hour, 0)
	s.enqueue("lab/eve", 1, job(1))
	s.enqueue("y/y", 1, job(1))
	s.enqueue("x/x", 1, job(1))
	s.enqueue("lab/ben", 3, job(1))
	s.wantOrder("ben eve ben y ben x")
}

func (s team) addServiceKey(id string, role model.Role, by string) {
	s.must(role, by, &state.CreateKey{ID: id, Kind: model.KeyWorkspace, Workspace: "lab", Service: true, Hash: "h"})
}

func TestServiceKeysCountForTheirCreator(t *testing.T) {
	tier.Invariant(t)
	for _, worker := range []string{"eve", "key-old"} {
		s := newTeam(t, 8, "ben", "eve")
		for _, id := range []string{"old", "a", "b"} {
			s.addServiceKey(id, model.RoleMember, "eve")
		}
		s.addServiceKey("ci", model.RoleClusterAdmin, "eve")
		s.work("lab/ben", 1, time.Hour, 0)
		s.work("lab/"+worker, 1, 2*time.Hour, 0)
		s.must(model.RoleMember, "eve", &state.RevokeKey{ID: "old"})
		for _, user := range []string{"key-a", "key-b", "eve", "ben", "ben", "ben", "key-ci"} {
			s.enqueue("lab/"+user, 1, job(1))
		}
		s.wantOrder("key-ci ben key-a ben key-b ben eve")
	}
}

func TestServiceKeysShareOneOverdueRun(t *testing.T) {
	s := newTeam(t, 2, "ben", "eve")
	s.enqueue("lab/ben", 1, job(2))
	s.settle()
	s.addServiceKey("a", model.RoleMember, "eve")
	s.addServiceKey("b", model.RoleMember, "eve")
	users := []string{"key-a", "eve", "key-b"}
	for _, user := range users {
		s.enqueue("lab/"+user, 1, job(2))
	}
	s.settle()
	s.now = s.now.Add(model.OverdueAfter)
	s.admin(&state.UpdateWorkspace{ID: "lab"}) // the scheduler takes its time from the state
	s.settle()
	if overdue := slices.DeleteFunc(users, func(user string) bool { return s.runOf(user + "-1").OverdueSince.IsZero() }); len(overdue) != 1 {
		t.Errorf("%v have overdue runs", overdue)
	}
}

// A friend adds eve to his workspace. Her use in either workspace counts in the other.
func TestNewMembershipGivesNoFreshScore(t *testing.T) {
	tier.Invariant(t)
	for used, next := range map[string]string{"lab": "other", "other": "lab"} {
		s := newTeam(t, 8, "ben", "eve")
		s.addWorkspace("other", "fred")
		s.must(model.RoleMember, "fred", &state.SetMember{Workspace: "other", User: "eve", Role: model.RoleMember, New: true})
		s.work("lab/ben", 1, time.Hour, 0)
		s.work(used+"/eve", 1, 2*time.Hour, 0)
		s.enqueue(next+"/eve", 2, job(1))
		s.enqueue("lab/ben", 2, job(1))
		s.wantOrder("ben eve ben eve")
	}
}

func TestDryRunHasTheTurnOfItsUser(t *testing.T) {
	s := newTeam(t, 2, "anna", "ben")
	s.enqueue("lab/anna", 5, job(1))
	for user, fits := range map[string]bool{"anna": false, "ben": true} {
		request := scheduler.Request{Run: "new", Workspace: "lab", User: user, Resources: resourcesWithGPUs(1)}
		if d := s.loop.Planner.DryRun(s.View(), request, 1)[0]; fits != (d.Node != "") {
			t.Errorf("the dry run of %s: %+v", user, d)
		}
	}
}

// BenchmarkSort sorts 100 000 runs of 15 people, each with GPU time on each day of three years.
func BenchmarkSort(b *testing.B) {
	s := team{&scene{replica: newReplica(b, 15), ids: map[string]string{}, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}}
	s.clock, s.loop = func() time.Time { return s.now }, newLoop(s.replica)
	s.addWorkspace("lab")
	var runs []*model.Run
	for i := range 15 {
		person := fmt.Sprint("p", i)
		s.admin(&state.SetMember{Workspace: "lab", User: person, Role: model.RoleMember, New: true})
		s.enqueue("lab/"+person, 1, job(1))
		for range 100_000 / 15 {
			runs = append(runs, s.runOf(person+"-1"))
		}
	}
	s.settle()
	start := s.now
	for i := range 15 {
		s.now = start
		s.finish(fmt.Sprintf("p%d-1", i), 3*365*oneDay, 0)
	}
	for b.Loop() {
		queue.Sort(s.View(), slices.Clone(runs))
	}
}
