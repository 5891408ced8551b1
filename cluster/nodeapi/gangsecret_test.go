package nodeapi

import (
	"encoding/json"
	"strings"
	"testing"

	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// assignGang places a gang of two with a probe on testNode, and returns the assignments of its ranks.
func (c *fakeCluster) assignGang(t *testing.T, name string, hasLauncher bool) []model.Assignment {
	t.Helper()
	job := createInstance(name, nil)
	job.Ranks, job.HasLauncher = []string{name + "-run0", name + "-run1"}, hasLauncher
	job.ID, job.Kind, job.Resources.GPUCount = name+"0", model.KindJob, 0
	job.Spec.Probe = &model.Probe{Port: "80"}
	c.propose(job, admin)
	return c.placeGang(t, name+"0")
}

// placeGang places the pending runs of a gang on testNode, and returns their assignments.
func (c *fakeCluster) placeGang(t *testing.T, group string) (ranks []model.Assignment) {
	t.Helper()
	place := &state.PlaceRuns{}
	for _, run := range c.View().Gang(group) {
		place.Placements = append(place.Placements, state.Placement{Run: run.ID, Suggestion: state.Suggestion{Node: testNode}})
	}
	c.propose(place, system)
	all := assignments(t, c.server(testNode), gpu.Epoch{}).Upsert
	for _, p := range place.Placements {
		for _, a := range all {
			if a.Run == p.Run {
				ranks = append(ranks, a)
			}
		}
	}
	if len(ranks) != 2 {
		t.Fatalf("the node has the assignments %+v", all)
	}
	return ranks
}

// Only the ranks of one attempt of one gang share a secret.
func TestGangSecret(t *testing.T) {
	tier.Invariant(t)
	c := newCluster(t, 0)
	first, other := c.assignGang(t, "a", false), c.assignGang(t, "b", false)
	for _, a := range first {
		c.send(model.Report{Runs: []model.RunReport{{Run: a.Run, Epoch: a.Epoch, Phase: model.PhaseSucceeded}}})
	}
	c.propose(&state.StartInstance{ID: "a0", Run: "a-again"}, admin)
	secrets := map[string]bool{}
	for _, ranks := range [][]model.Assignment{first, other, c.placeGang(t, "a0")} {
		secret := ranks[0].Secrets[model.GangSecretKey].Reveal()
		if secret == "" || secrets[secret] || secret != ranks[1].Secrets[model.GangSecretKey].Reveal() {
			t.Errorf("run %s has the secret %q; earlier runs have %v", ranks[0].Run, secret, secrets)
		}
		secrets[secret] = true
		if text, err := json.Marshal(ranks); err != nil || strings.Contains(string(text), secret) {
			t.Errorf("the assignments as JSON: %s, %v", text, err)
		}
	}
}

func TestGangSecretSurvivesNewKey(t *testing.T) {
	c := newCluster(t, 0)
	want := c.assignGang(t, "a", false)[0].Secrets[model.GangSecretKey].Reveal()
	c.addedKeys = []string{"k2"}
	if got := assignments(t, c.server(testNode), gpu.Epoch{}).Upsert[0].Secrets[model.GangSecretKey].Reveal(); got != want {
		t.Error("a rank that starts after a new key gets another secret")
	}
}

func TestAssignmentsWithLauncher(t *testing.T) {
	for rank, a := range newCluster(t, 0).assignGang(t, "a", true) {
		if hasProbe := a.Spec.Probe != nil; !a.Gang.HasLauncher || hasProbe != (rank == 0) {
			t.Errorf("member %d has the gang %+v and the probe %+v", rank, a.Gang, a.Spec.Probe)
		}
	}
}
