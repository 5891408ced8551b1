package workload

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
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
	for size, isValid := range map[int]bool{model.MinGangSize - 1: false, model.MinGangSize: true, model.MaxGangSize: true, model.MaxGangSize + 1: false} {
		s, c := &submitFlags{}, &cobra.Command{}
		s.addJobFlags(c)
		if err := errors.Join(c.Flags().Set("members", fmt.Sprint(size)), s.mergeMembers(c)); (err == nil) != isValid {
			t.Errorf("%d members: %v", size, err)
		}
	}
}

// TestHasJobEnded checks that berth run --rm deletes no job that still works.
func TestHasJobEnded(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(map[string]string{"status": r.URL.Path[strings.LastIndex(r.URL.Path, "/")+1:]})
	}))
	defer server.Close()
	cl, err := client.New(client.Options{Addr: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	for status, want := range map[string]bool{"PENDING": false, "RUNNING": false, "STOPPED": true, "FAILED": true} {
		if hasJobEnded(t.Context(), cl, status) != want {
			t.Errorf("%s: want %v", status, want)
		}
	}
}

func TestDetachedRun(t *testing.T) {
	for _, c := range []struct {
		flags   runFlags
		isValid bool
	}{
		{runFlags{detach: true}, true},
		{runFlags{remove: true}, true},
		{runFlags{detach: true, remove: true}, false},
		{runFlags{detach: true, terminal: execFlags{sendStdin: true}}, false},
		{runFlags{terminal: execFlags{allocateTTY: true}}, false}, // there is no terminal
	} {
		if err := c.flags.checkArguments(&cli.App{}, []string{"image"}); (err == nil) != c.isValid {
			t.Errorf("%+v: %v", c.flags, err)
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
	for flags, want := range map[string]string{"": "none", "gpu-share=25%": "1", "gpu-share=25% gpus=2": "2"} {
		r, got := requestOf(t, flags).Resources, "none"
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
