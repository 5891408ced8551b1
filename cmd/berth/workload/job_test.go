package workload

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"berth/cmd/berth/cli"
	"berth/model"
)

func TestJobExitError(t *testing.T) {
	started := time.Unix(1, 0)
	for _, c := range []struct {
		run  *model.RunSummary
		want string // code of the error, or exit code of the process
	}{
		{nil, string(model.CodeConflict)},
		{&model.RunSummary{Phase: model.PhaseSucceeded}, ""},
		{&model.RunSummary{Phase: model.PhaseFailed, ExitCode: new(7)}, "7"},
		{&model.RunSummary{Phase: model.PhaseStopped, ExitCode: new(0), StartedAt: started}, string(model.CodeConflict)},
		{&model.RunSummary{Phase: model.PhaseLost}, string(model.CodeUnavailable)},
		{&model.RunSummary{Phase: model.PhaseFailed, StartedAt: started}, string(model.CodeInternal)},
		{&model.RunSummary{Phase: model.PhaseFailed}, string(model.CodeConflict)},
	} {
		err := jobExitError(&model.Instance{LatestRun: c.run})
		got := string(model.CodeOf(err))
		if exit, ok := errors.AsType[*cli.ProcessExitError](err); ok {
			got = fmt.Sprint(exit.Code)
		}
		if got != c.want {
			t.Errorf("%+v: %q, want %q", c.run, got, c.want)
		}
	}
}

func TestGangSizes(t *testing.T) {
	for size, valid := range map[int]bool{model.MinGangSize - 1: false, model.MinGangSize: true, model.MaxGangSize: true, model.MaxGangSize + 1: false} {
		if err := taskLevel.flags(&requestFlags{}).Set("gang", fmt.Sprint(size)); (err == nil) != valid {
			t.Errorf("%d members: %v", size, err)
		}
	}
}

func TestShellQuote(t *testing.T) {
	for text, want := range map[string]string{
		"azAZ09-_./:=,+@%": "azAZ09-_./:=,+@%", "": "''", "$x": "'$x'", "a b": "'a b'", "a\n": "'a\n'", "it's": `'it'\''s'`, "{": "'{'",
	} {
		if got := cli.ShellQuote(text); got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func TestIsShellOnly(t *testing.T) {
	for command, want := range map[string]bool{"sh -c ${command}": true, "sh -x ${command}": false, "sh -c x": false, "sh -c ${command} x": false} {
		if isShellOnly(strings.Fields(command)) != want {
			t.Errorf("%s: want %v", command, want)
		}
	}
}

func TestImplyOneGPU(t *testing.T) {
	for flags, want := range map[string]string{"": "none", "gpu-fraction=25%": "1", "gpu-fraction=25% gpus=2": "2"} {
		r, got := flagsOf(t, flags).request.Resources, "none"
		if implyOneGPU(&r); r.GPUCount != nil {
			got = fmt.Sprint(*r.GPUCount)
		}
		if got != want {
			t.Errorf("%q: %s GPUs, want %s", flags, got, want)
		}
	}
}

func TestActiveOrFailed(t *testing.T) {
	for _, kind := range []model.RunKind{model.KindJob, model.KindInteractive} {
		for status, want := range map[string]bool{"PENDING": true, "RUNNING": true, "STOPPED": false, "FAILED": kind != model.KindJob} {
			i := &model.Instance{Kind: kind}
			if err := json.Unmarshal([]byte(`{"status":"`+status+`"}`), i); err != nil || i.IsCurrent() != want {
				t.Errorf("%s %s: want %v, %v", kind, status, want, err)
			}
		}
	}
}
