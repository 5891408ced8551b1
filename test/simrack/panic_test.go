package simrack

import (
	"slices"
	"strings"
	"testing"
	"time"

	"berth/state"
)

// A request that hits a bug is refused and leaves nothing behind. All servers go on, and start again.
func TestPanicRefusesRequest(t *testing.T) {
	bug := func(_ state.View, cmd state.Command) {
		if c, ok := cmd.(*state.CreateInstance); ok && c.Name == "poison" {
			panic("planted")
		}
	}
	Run(t, Config{Servers: 3, Bug: bug}, func(t *testing.T, r *Rack) {
		follower := Without(r.Hosts, r.Leader())[0]
		anna := follower.AddMember("anna")
		text, err := anna.TryBerth(t.Context(), "run", "-d", "poison", "--image", Image, "--", "train", "long")
		if err == nil || !strings.Contains(text, "internal error in berthd") {
			t.Fatalf("%v: %s", err, text)
		}
		follower.Await(`"rule_failed".*create_instance failed`, "status", "-o", "json")
		follower.Await(`create_instance.*rule_failed`, "admin", "audit", "-o", "json")

		r.Kill(r.Hosts...)
		for _, h := range r.Hosts {
			h.Start()
			time.Sleep(time.Second)
			r.config.Bug = nil // the other servers get a berthd without the bug
		}
		follower.AwaitVoters(3)
		submit(anna, "train", "--", "train", "long")
		anna.AwaitRunning("train", 1)
		for _, h := range r.Hosts {
			if text := h.Berth("ps", "-a", "-o", "json"); strings.Contains(text, "poison") {
				t.Errorf("%s has the refused job: %s", h.Name, text)
			}
		}
	})
}

// Bugs in the leader's own commands cost other runs neither their places, nor their leases, nor their warnings.
func TestPanicInCommandsOfLeader(t *testing.T) {
	bug := func(v state.View, cmd state.Command) {
		hasName := func(run, name string) bool { return v.Instance(v.Run(run).Instance).Name == name }
		switch c := cmd.(type) {
		case *state.PlaceRuns:
			if slices.ContainsFunc(c.Placements, func(p state.Placement) bool { return hasName(p.Run, "unplaced") }) {
				panic("planted")
			}
		case *state.RenewLeases:
			for _, r := range c.Runs {
				if hasName(r.Run, "unrenewed") {
					panic("planted")
				}
			}
		case *state.Tick:
			if c.Part <= 1 {
				panic("planted")
			}
		}
	}
	Run(t, Config{Servers: 1, Workers: 1, Bug: bug}, func(t *testing.T, r *Rack) {
		h := r.Hosts[0]
		cordon(h, r.Hosts[1])
		submit(h.User, "unplaced", "--", "train", "long")
		submit(h.User, "unrenewed", "--restart", "on-unreachable:30s", "--", "train", "long")
		submit(h.User, "gang", "--gang", "2", "--gpus", "0", "--restart", "on-unreachable:30s", "--max-duration", "2m", "--", "train", "long")
		h.AwaitRunning("gang-1", 1)
		time.Sleep(70 * time.Second)
		h.AwaitRunning("gang-1", 1)
		h.Await("run.ends_soon", "events", "--last", "0", "-o", "json")
	})
}
