package scheduler_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state"
)

// calendarCommand runs a line of a transcript about reservations:
//
//	reserve NAME for=WORKSPACE gpus=2 in=4h length=2h node=n1 user=anna
//	rebook NAME with the same arguments, except node, changes a reservation
//	unreserve NAME
//	member USER of=WORKSPACE
//	keep NAME removes the lifetime of an instance
//	tick      does what is due, as the leader does
//	use NAME mib=100 reports the GPU memory of a run
//	break GPU
//	drain GPU length=2h
//	devices   shows who holds and who has reserved each GPU
func (s *scene) calendarCommand(words []string, args map[string]string) string {
	span := func(key, otherwise string) time.Duration {
		d, err := time.ParseDuration(cmp.Or(args[key], otherwise))
		if err != nil {
			s.t.Fatal(err)
		}
		return d
	}
	after := fmt.Sprintf("%d.9999", s.View().Index())
	switch words[0] {
	case "reserve":
		gpus, _ := strconv.Atoi(args["gpus"])
		c := &state.CreateReservation{ID: "id-" + words[1], Name: words[1], Workspace: args["for"], GPUCount: gpus, Node: args["node"], User: args["user"],
			From: s.now.Add(span("in", "0s")), Seconds: int64(span("length", "2h").Seconds())}
		if res := s.apply(model.RoleClusterAdmin, "root", c); res.Err != nil {
			return res.Err.Error()
		}
	case "rebook":
		c := &state.UpdateReservation{ID: "id-" + words[1], Workspace: args["for"], Seconds: int64(span("length", "0s").Seconds())}
		if gpus, err := strconv.Atoi(args["gpus"]); err == nil {
			c.GPUCount = &gpus
		}
		if user, isSet := args["user"]; isSet {
			c.User = &user
		}
		if args["in"] != "" {
			c.From = s.now.Add(span("in", ""))
		}
		if res := s.apply(model.RoleClusterAdmin, "root", c); res.Err != nil {
			return res.Err.Error()
		}
	case "member":
		s.admin(&state.SetMember{Workspace: args["of"], User: words[1], Role: model.RoleMember, New: true})
	case "unreserve":
		s.admin(&state.DeleteReservation{ID: "id-" + words[1]})
	case "keep":
		s.admin(&state.UpdateInstance{ID: s.ids[words[1]], ToBeDeletedAt: model.Optional[time.Time]{Set: true}})
	case "drain":
		s.admin(&state.DrainDevice{UUID: words[1], Reason: "fan", DurationSeconds: int64(span("length", "0s").Seconds())})
	case "break":
		node, _, _ := strings.Cut(words[1], "-")
		s.report(node, model.Report{Health: []model.DeviceHealth{{Device: words[1], Health: gpu.Unhealthy, Reason: "xid_48", Severity: gpu.Broken}}})
	case "use":
		run := s.runOf(words[1])
		mib, _ := strconv.ParseInt(args["mib"], 10, 64)
		s.report(run.Node, model.Report{GPUMemory: &[]model.RunGPUMemory{{Run: run.ID, Epoch: run.Epoch, UsedMiB: mib}}})
	case "devices":
		return s.describeDevices()
	}
	if due := s.View().NextTickAt(); !due.IsZero() && !due.After(s.now) {
		s.must(model.RoleSystem, "system", &state.Tick{})
	}
	s.settle()
	return cmp.Or(s.describeCalendarEvents(after)+s.describeChanges(), "nothing new")
}

func (s *scene) describeCalendarEvents(after string) string {
	events, err := s.View().Events(after)
	if err != nil {
		s.t.Fatal(err)
	}
	var out strings.Builder
	for e := range events {
		switch {
		case strings.HasPrefix(e.Type, "reservation."):
			fmt.Fprintln(&out, e.Message)
		case e.Type == "run.renewed" || e.Type == "run.ends_soon" && e.Reason == model.ReasonReserved:
			fmt.Fprintf(&out, "%s is told: %s\n", s.nameOf(s.View().Run(e.Run)), e.Message)
		}
	}
	return out.String()
}

func (s *scene) describeDevices() string {
	var out strings.Builder
	for d := range s.View().Devices() {
		out.WriteString(d.UUID)
		for r := range state.Reservations(s.View()) {
			if slices.ContainsFunc(r.Nodes, func(n model.ReservedHost) bool { return slices.Contains(n.GPUs, d.UUID) }) {
				fmt.Fprintf(&out, " [%s]", r.Name)
			}
		}
		for _, n := range d.Holders {
			out.WriteString(" " + s.nameOf(s.View().Run(n.Run)))
		}
		out.WriteString("\n")
	}
	return out.String()
}

// The suggested max duration gets shorter without any change of the state, and the run starts when the reservation is
// deleted.
func TestLoopFollowsReservations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplica(t, 1)
		r.clock = time.Now
		r.apply(model.RoleClusterAdmin, "root", &state.CreateWorkspace{ID: "course", Slug: "course"})
		r.apply(model.RoleClusterAdmin, "root",
			&state.CreateReservation{ID: "class", Workspace: "course", GPUCount: 1, From: time.Now().Add(4 * time.Hour), Seconds: 60})
		waits := job(1)
		waits.ID, waits.Run, waits.Name, waits.Workspace, waits.Spec.MaxDuration = "i-waits", "waits", "waits", "ws", 8*3600
		r.apply(model.RoleClusterAdmin, "root", waits)
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			if err := newLoop(r).Run(ctx); err != nil {
				t.Error(err)
			}
		}()
		for _, advice := range []string{"3h", "2h", "90m"} {
			synctest.Wait()
			if run := r.View().Run("waits"); !strings.HasSuffix(run.Message, "--max-duration "+advice) {
				t.Errorf("want the advice %s: %s", advice, run.Message)
			}
			time.Sleep(time.Hour)
		}
		synctest.Wait()
		r.apply(model.RoleClusterAdmin, "root", &state.DeleteReservation{ID: "class"})
		synctest.Wait()
		if run := r.View().Run("waits"); run.Phase != model.PhaseAssigned {
			t.Errorf("without the reservation, the run is %s: %s", run.Phase, run.Message)
		}
		cancel()
		synctest.Wait()
	})
}
