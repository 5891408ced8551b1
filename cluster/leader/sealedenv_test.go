package leader

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/internal/keyset/keysettest"
	"berth/model"
	modelprocess "berth/model/process"
	"berth/model/sealedenv"
	"berth/state"
	"berth/state/statetest"
)

// newStateWithPlaintext returns a cluster of version 1 with a credential in an instance, a run and a template.
func newStateWithPlaintext(t *testing.T) *testState {
	env := []modelprocess.EnvVar{{Name: "HF_TOKEN", Value: "canary"}, {Name: "LR", Value: "0.1"}}
	l := &testState{t: t, store: statetest.New(), clock: time.Now}
	l.apply(model.RoleSystem, "", &state.InitCluster{ID: "c", Name: "test", Workspace: "ws", Version: 1})
	l.apply(model.RoleClusterAdmin, "root", &state.PutTemplate{
		Template: model.Template{Name: "lab", Kind: model.KindJob, Spec: model.Spec{Image: "demo", Env: env}},
	})
	l.apply(model.RoleClusterAdmin, "root", &state.CreateInstance{
		ID: "i", Workspace: "ws", Name: "i", Kind: model.KindInteractive, Start: true, Run: "r",
		Spec:      model.RunSpec{Image: "demo", Env: env},
		Overrides: &model.Overrides{Spec: model.Spec{Env: env}},
		Resources: model.Resources{CPUMilli: 1000, MemoryMiB: 1000},
	})
	return l
}

func TestOldVariablesAreSealedAfterTheUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newStateWithPlaintext(t)
		keys := keysettest.New("k1")
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- sealOldVariables(ctx, l, keys) }()

		time.Sleep(time.Hour)
		l.apply(model.RoleSystem, "", &state.RaiseVersion{To: state.SealedVariablesVersion})
		time.Sleep(time.Hour)
		cancel()
		if err := <-done; err != nil || l.proposals.Load() != 1 {
			t.Errorf("%d proposals: %v", l.proposals.Load(), err)
		}

		v := l.View()
		inst := v.Instance("i")
		for _, env := range [][]modelprocess.EnvVar{inst.Spec.Env, inst.Overrides.Spec.Env, v.Run("r").Spec.Env, v.Template("lab").Env} {
			opened, err := sealedenv.Open(keys, env)
			if err != nil || strings.Contains(fmt.Sprint(env), "canary") || opened[0].Value != "canary" || env[1].Value != "0.1" {
				t.Errorf("%v opens as %v: %v", env, opened, err)
			}
		}
		if !slices.Equal(inst.Spec.Env, v.Run("r").Spec.Env) {
			t.Error("the run's variables differ from its instance's")
		}
		if ids := v.SealingKeys(); !slices.Equal(ids, []string{"k1"}) {
			t.Errorf("a snapshot would name the keys %q", ids)
		}
	})
}

func TestSealingKeepsANewerValue(t *testing.T) {
	l := newStateWithPlaintext(t)
	l.apply(model.RoleSystem, "", &state.RaiseVersion{To: state.SealedVariablesVersion})
	commands := sealCommands(l.View(), keysettest.New("k1"))

	change := model.Spec{Env: []modelprocess.EnvVar{{Name: "LR", Value: "0.2"}}}
	l.apply(model.RoleClusterAdmin, "root", &state.UpdateInstance{ID: "i", Spec: change})
	l.apply(model.RoleSystem, "", commands[0])

	v := l.View()
	if v.Instance("i").Spec.Env[1].Value != "0.2" || v.Run("r").Spec.Env[1].Value != "0.2" {
		t.Errorf("the instance has %v, and its run %v", v.Instance("i").Spec.Env, v.Run("r").Spec.Env)
	}
}
