package state

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"pgregory.net/rapid"

	"berth/model"
)

// gangs creates a gang, suggests devices for all or some ranks of a pending gang, or lets placed ranks get ready.
func (m *modelRun) gangs(t *rapid.T) {
	if placed := slices.DeleteFunc(collect(m.view().AllRuns()), func(r *model.Run) bool { return !awaitsGang(r) }); len(placed) > 0 && !rarely(t, "another gang") {
		for range within(t, 1, 6, "steps") {
			if run := m.view().Run(one(t, placed, "member").ID); awaitsGang(run) {
				m.readyRank(t, run)
			}
		}
		return
	}
	var waiting []*model.Run
	for r := range m.view().PendingRuns() {
		if r.Group != "" {
			waiting = append(waiting, r)
		}
	}
	if len(waiting) == 0 {
		m.makeGang(t)
		return
	}
	cmd, group := &PlaceRuns{}, one(t, waiting, "gang").Group
	for _, r := range waiting {
		if r.Group != group && !rarely(t, "another's") || rarely(t, "without it") {
			continue
		}
		if s := m.suggest(t, &r.Resources); s != nil {
			cmd.Placements = append(cmd.Placements, placement(m.view(), r.ID, *s))
		}
	}
	m.do(t, cmd, m.caller(t, model.RoleSystem))
	if all := m.view().Gang(group); len(all) > 0 && all[0].HasLauncher && all[0].Phase.IsActive() && rapid.Bool().Draw(t, "launcher succeeds") {
		m.report(t, all[0].Node, func(r *model.Report) {
			r.Runs = []model.RunReport{{Run: all[0].ID, Epoch: all[0].Epoch, Phase: model.PhaseSucceeded}}
		})
	}
}

func (m *modelRun) makeGang(t *rapid.T) {
	c := &CreateInstance{
		ID:        m.newID(t, "i", m.instanceIDs()),
		Workspace: oneOf(t, m.workspaceIDs()),
		Name:      fmt.Sprint(one(t, []string{"gang-", "gang-", "name-"}, "prefix"), upTo(t, 30, "name")),
		Kind:      model.KindJob, Start: true,
		Spec:      model.RunSpec{Image: "i", Stoppable: true},
		Resources: model.Resources{GPUCount: upTo(t, 1, "gpus"), CPUMilli: 1000, MemoryMiB: 1000, StorageMiB: 100, NodeSelector: drawSelector(t)},
		Policies: model.Policies{RestartPolicy: model.RestartPolicy{Mode: one(t,
			[]model.RestartMode{"", model.RestartAlways, model.RestartOnFailure}, "restart")}, Preemptible: rarely(t, "preemptible")},
	}
	if rapid.Bool().Draw(t, "volume") {
		c.Spec.VolumePath, c.Spec.Upload, c.FailoverAfter = "/home", sampleUpload, one(t, []int{0, model.GangFailoverAfter}, "failover")
	}
	c.Spec.MaxDuration = one(t, []int64{0, 0, 5400}, "max duration")
	c.JobArray = one(t, []*model.ArraySpec{nil, nil, nil, {Indexes: "0-2%2"}}, "array")
	c.Budget = one(t, []*int64{nil, nil, nil, new(int64(500_000))}, "budget")
	c.HasLauncher = rapid.Bool().Draw(t, "launcher")
	for range within(t, 1, 3, "members") {
		c.Ranks = append(c.Ranks, m.newID(t, "r", m.runIDs()))
	}
	m.do(t, c, m.caller(t, model.RoleClusterAdmin))
}

func (p paths) noteGang(old, r *model.Run) {
	if r.Group == "" {
		return
	}
	p.count(old == nil && r.Restarts > 0, "gang started again")
	if old != nil {
		p.count(old.Phase == model.PhasePending && r.Phase == model.PhaseAssigned, "gang placed")
		p.count(r.Phase == model.PhasePending && strings.Contains(r.Message, " ranks fit") && r.Message != old.Message, "gang kept whole")
		p.count(r.StopReason == model.ReasonGangRankEnded && old.StopReason == "", "gang stopped for a member")
		p.count(r.StopReason == model.ReasonLauncherEnded && old.StopReason == "", "gang stopped for its launcher")
	}
}

// gangsWhole: all ranks of a gang are pending, or all are placed. Ranks that have succeeded
// don't count, nor do gangs that are being stopped.
func gangsWhole(_, v View, _ Command) error {
	ranks := map[string][]*model.Run{}
	for r := range v.AllRuns() {
		if i := v.Instance(r.Instance); r.Group != "" && i != nil && i.Run == r.ID {
			ranks[r.Group] = append(ranks[r.Group], r)
		}
	}
	for group, all := range ranks {
		waits := func(r *model.Run) bool { return r.Phase == model.PhasePending }
		works := func(r *model.Run) bool { return r.Phase.IsActive() && !isStoppingOrUnsuccessful(r) }
		well := func(r *model.Run) bool { return works(r) || r.Phase == model.PhaseSucceeded }
		switch first := all[0]; {
		case slices.ContainsFunc(all, waits) && (len(all) != first.Size || !every(all, waits)):
			return fmt.Errorf("gang %s: some of its %d members wait, others don't: %v", group, first.Size, phasesOf(all))
		case slices.ContainsFunc(all, works) && !every(all, well):
			return fmt.Errorf("gang %s: some of its members work on, others have ended or are stopped: %v", group, phasesOf(all))
		}
	}
	return nil
}

// launchersEndGangs: no rank works on after its launcher has ended. Only the success of a launcher stops a rank
// with the reason launcher_ended, and such a rank succeeds.
func launchersEndGangs(_, v View, _ Command) error {
	for r := range v.AllRuns() {
		done := r.StopReason == model.ReasonLauncherEnded
		if done && (!r.ServesLauncher() || r.Phase.IsTerminal() && r.Phase != model.PhaseSucceeded) {
			return fmt.Errorf("run %s (%+v) was stopped for a launcher, and is %s", r.ID, r.Gang, r.Phase)
		}
		if r.ServesLauncher() && r.Phase == model.PhaseSucceeded && r.StopReason == "" && r.Reason != model.ReasonLauncherEnded {
			return fmt.Errorf("run %s serves a launcher, and has succeeded by itself", r.ID)
		}
		if !r.ServesLauncher() || !r.Phase.IsActive() {
			continue
		}
		ranks := v.Gang(r.Group)
		if len(ranks) == 0 || ranks[0].Rank != 0 { // the launcher is deleted
			continue
		}
		if l := ranks[0]; l.Phase.IsTerminal() && !isStoppingOrUnsuccessful(r) || done && l.Phase != model.PhaseSucceeded {
			return fmt.Errorf("run %s is %s, wanted %s (%s), and its launcher is %s", r.ID, r.Phase, r.Desired, r.StopReason, l.Phase)
		}
	}
	return nil
}

// gangsFollowRanks: a gang has all of its ranks, and each rank has its gang. The gang's status is up to date, and so are the
// ranks' settings.
func gangsFollowRanks(_, v View, _ Command) error {
	for i := range instances.Scan(v.txn, "id") {
		if i.Group != "" && v.Instance(i.Group) == nil {
			return fmt.Errorf("rank %s has no gang", i.ID)
		}
		if !i.IsGang() {
			continue
		}
		ranks, want := gangRanks(v, i), *i
		summarizeRanks(v, &want, ranks)
		if len(ranks) != i.Size || !reflect.DeepEqual(&want, i) {
			return fmt.Errorf("gang %s has %d ranks and is %+v, want %+v", i.ID, len(ranks), i, want)
		}
		for _, m := range ranks {
			if changed := m.ChangedFields(i.UpdatedPart(m)); len(changed) > 0 || m.Owner != i.Owner || m.DeletedAt.IsZero() != i.DeletedAt.IsZero() {
				return fmt.Errorf("rank %s differs from its gang: %v", m.ID, changed)
			}
		}
	}
	return nil
}

func every(runs []*model.Run, is func(*model.Run) bool) bool {
	return !slices.ContainsFunc(runs, func(r *model.Run) bool { return !is(r) })
}

func phasesOf(runs []*model.Run) (all []string) {
	for _, r := range runs {
		all = append(all, fmt.Sprintf("%s %s, wanted %s", r.ID, r.Phase, r.Desired))
	}
	return all
}
