package scheduler_test

import (
	"cmp"
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"berth/model"
	"berth/state"
)

// volumeCommand runs a line of a transcript about volumes:
//
//	moved INSTANCE error=TEXT   ends the transfer of the volume
//	backup INSTANCE restore        makes a backup, and lets the instance go on from it
//	resize INSTANCE              to 2 GPUs
//	move INSTANCE
//	restart INSTANCE
//	expect INSTANCE              shows the expected start
//	empty NODE                   drains the node
//	ready NODE no
//	trust                        lets servers take the disks of workers
func (s *scene) volumeCommand(words []string, args map[string]string) string {
	name := append(words, "")[1]
	inst := s.View().Instance(s.ids[name])
	switch words[0] {
	case "moved":
		move := cmp.Or(s.View().Volume(inst.Volume).Incoming, &model.Move{})
		s.must(model.RoleSystem, "system", &state.EndMove{Volume: inst.Volume, File: move.File, Error: args["error"]})
		if run := s.View().Run(inst.Run); run.Phase.IsTerminal() {
			s.end(run, run.Phase) // releases the GPUs
		}
	case "backup":
		id := s.apply(model.RoleClusterAdmin, "root", &state.BackUpVolume{ID: inst.Volume}).Object
		s.must(model.RoleSystem, "system", &state.EndBackup{ID: id, Head: "sum", DataMiB: 10, StoredMiB: 10})
		if len(words) > 2 {
			s.admin(&state.RestoreVolume{Instance: inst.ID, Backup: id})
		}
	case "move":
		s.admin(&state.MoveVolume{ID: inst.Volume})
	case "resize":
		s.admin(&state.UpdateInstance{ID: inst.ID, Resources: model.ResourceRequest{GPUCount: new(2)}})
	case "restart":
		s.admin(&state.RestartInstance{ID: inst.ID, Run: fmt.Sprint("s", s.View().Index())})
	case "expect":
		e := s.loop.Planner.QueueEntry(s.View(), s.now, s.runOf(name), func(r *model.Run) (string, string) { return s.nameOf(r), r.User })
		return fmt.Sprintf("%s on %s: %s", e.StartsAt.Format(time.TimeOnly), e.NodeName, e.Why)
	case "empty":
		s.admin(&state.DrainNode{Node: name})
	case "ready":
		s.report(name, model.Report{Ready: &model.Readiness{Ready: len(words) == 2}})
	case "trust":
		s.admin(&state.UpdateCluster{TrustsWorkerDisks: new(true)})
	}
	s.settle()
	return cmp.Or(s.describeChanges(), "nothing new")
}

func (s *scene) awaitsVolume(r *model.Run) bool {
	v := s.View().AssignedVolume(r)
	return v != nil && v.IsIncoming
}

func (s *scene) commands(lines ...string) {
	for _, line := range lines {
		s.command(line)
	}
}

func TestGangOutlastsLongMove(t *testing.T) {
	s := newScene(t)
	s.commands("node a gpus=1", "node b gpus=1", "gang ws/g gpus=1 disk=500", "end ws/g-0", "end ws/g-1", "empty a", "node c gpus=1")
	s.admin(&state.StartInstance{ID: s.ids["ws/g-0"], Run: "again"})
	runOnce(t, s.loop, s.replica)
	report := func(name, reason string) {
		r := s.runOf(name)
		s.report(r.Node, model.Report{Runs: []model.RunReport{{Run: r.ID, Epoch: r.Epoch, Phase: model.PhasePulling, Reason: reason}}})
	}
	report("ws/g-0", model.ReasonVolumeIncoming)
	report("ws/g-1", model.ReasonWaitingForGang)
	s.commands("pass 90m tick", "moved ws/g-0")
	report("ws/g-0", "pulling")
	if r := s.runOf("ws/g-0"); r.ID != "again" || !r.Phase.IsActive() || !r.GangDeadline.Equal(s.now.Add(model.GangStartTimeout)) {
		t.Errorf("run %s is %s with the deadline %s: %s", r.ID, r.Phase, r.GangDeadline, r.Message)
	}
}

// No log entry marks the end of the pause after a failed move.
func TestLoopRetriesMove(t *testing.T) {
	for _, obstacle := range []string{"submit ws/other gpus=1 on=a", "empty a", "reserve class for=course gpus=1 node=a"} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t)
			s.commands("workspace course", "node a gpus=1", "submit ws/nb notebook gpus=1", "node b gpus=1", "end ws/nb",
				obstacle, "start ws/nb", "moved ws/nb error=full")
			time.Sleep(time.Until(s.now))
			s.clock = time.Now
			ctx, cancel := context.WithTimeout(t.Context(), 11*time.Minute)
			defer cancel()
			if err := newLoop(s.replica).Run(ctx); err != nil || s.runOf("ws/nb").Node != "b" {
				t.Errorf("%s: error %v; %s", obstacle, err, s.runOf("ws/nb").Message)
			}
		})
	}
}
