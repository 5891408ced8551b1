package simrack

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"berth/runtime"
	"berth/runtime/crilog"
	"berth/test/support/tier"
)

func TestLogsOfWholeArray(t *testing.T) {
	tier.Gate(t)
	programs := map[string]Program{"crash": func(_ context.Context, spec runtime.Spec) int {
		if os.WriteFile(spec.LogPath, crilog.Append(nil, time.Now(), crilog.Stdout, []byte("epoch 1\n")), 0o600) == nil {
			time.Sleep(2 * time.Second)
		}
		return 1
	}}
	for flags, c := range map[string]struct {
		tasks, attempts int
		ranks           []string
	}{
		"--array 0-69": {70, 1, []string{""}}, // more than the CLI reads at a time
		"--array 0-2%1 --gang 2 --restart on-failure:1": {3, 2, []string{"-0", "-1"}},
	} {
		t.Run(flags, func(t *testing.T) {
			Run(t, Config{Servers: 1, Programs: programs}, func(t *testing.T, r *Rack) {
				anna, bob := r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob")
				wantEachPart := func(times int, out string) {
					t.Helper()
					for task := range c.tasks {
						for _, rank := range c.ranks {
							if line := fmt.Sprintf("[%d%s] epoch 1", task, rank); strings.Count(out, line) != times || strings.Contains(out, "warning") {
								t.Fatalf("want %q %d times, got:\n%s", line, times, out)
							}
						}
					}
				}
				submit(anna, "train", strings.Fields(flags+" -- crash")...)
				wantRefusal(t, bob, "anna", "logs", "-f", "anna/train")
				wantEachPart(c.attempts, anna.Berth("logs", "-f", "train"))
				wantEachPart(1, anna.Berth("logs", "train"))
				wantRefusal(t, bob, "anna", "logs", "anna/train")
				out, _ := anna.TryBerth(t.Context(), "logs", "train", "--previous")
				wantEachPart(c.attempts-1, out)
				out, _ = anna.TryBerth(t.Context(), "wait", "train", "--logs")
				wantEachPart(c.attempts, out)
			})
		})
	}
}
