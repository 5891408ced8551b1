package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/runtime/crilog"
	testdaemon "berth/test/support/daemon"
)

// readsNotice is a shell script that prints the container's notice file twice: after the
// warning, and after SIGTERM.
const readsNotice = `trap 'cat /run/berth/notice.json; exit' TERM
until grep -q ends_at /run/berth/notice.json; do sleep 0.1; done
cat /run/berth/notice.json
while :; do sleep 0.1; done`

// notice is the file in which a container reads when and why its run ends
// (docs/users/time-limits.md).
type notice struct {
	Warnings []model.Warning `json:"warnings"`
	Stopping *struct {
		Reason  string    `json:"reason"`
		Message string    `json:"message"`
		KillAt  time.Time `json:"kill_at"`
	} `json:"stopping"`
}

// notices returns the two notices that a run has printed.
func (d *daemon) notices(run string) (warned, stopping notice) {
	d.T.Helper()
	raw, err := crilog.ReadFile(filepath.Join(d.Data(), "logs", run+".log"))
	if err != nil {
		d.T.Fatal(err)
	}
	all := slices.DeleteFunc(strings.Split(string(raw), "\n"), func(line string) bool {
		return !strings.HasPrefix(line, "{") // the shell reports the end of its command
	})
	if len(all) != 2 {
		d.T.Fatalf("the run has read its notice %d times, not twice:\n%s", len(all), raw)
	}
	return parseURL(d.T, all[0]), parseURL(d.T, all[1])
}

func parseURL(t *testing.T, text string) (n notice) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &n); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return n
}

// warns checks that a notice has a reason and an end time, and doesn't say yet that the run is
// stopping.
func (n notice) warns(t *testing.T, reason string, at time.Time) {
	t.Helper()
	if n.Stopping != nil || len(n.Warnings) != 1 || n.Warnings[0].Reason != reason || !n.Warnings[0].EndsAt.Equal(at) {
		t.Errorf("the notice is %+v; the end is at %s for %s", n, at, reason)
	}
}

// stops checks that a notice says why the run is stopping and when the run is killed. The
// tolerance is 3 s, because notices are rounded to seconds and the start of a run takes time.
func (n notice) stops(t *testing.T, reason string, at time.Time) {
	t.Helper()
	if n.Stopping == nil || n.Stopping.Reason != reason || n.Stopping.Message == "" || n.Stopping.KillAt.Sub(at).Abs() > 3*time.Second {
		t.Errorf("the notice is %+v; the end is at %s for %s", n.Stopping, at, reason)
	}
}

// TestNotice checks that a container can read when and why its run ends, before the run ends.
func TestNotice(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.createByCommand("box", "shell", "--lifetime", "50m")
	d.Eventually("box is warned", func(ctx context.Context) error {
		_, text := d.Inside("box", "cat /run/berth/notice.json")
		if !strings.Contains(text, "ends_at") {
			return errors.New(text)
		}
		return nil
	})
	parseURL(t, d.Execute("box", "cat /run/berth/notice.json")).warns(t, "lifetime",
		testdaemon.RunJSON[model.Instance](d.Daemon, "get", "box").ToBeDeletedAt)

	if r := d.submitJob("long", readsNotice, "--max-duration", "16s"); r.Code == 0 {
		t.Error("a job that exceeded its maximum duration has succeeded")
	}
	run := testdaemon.RunJSON[model.Run](d.Daemon, "get", testdaemon.RunJSON[model.Instance](d.Daemon, "get", "long").Run)
	equal(t, "why the job has ended", run.Reason, model.ReasonMaxDuration)
	warned, stopping := d.notices(run.ID)
	warned.warns(t, model.ReasonMaxDuration, run.LatestEnd())
	stopping.stops(t, model.ReasonMaxDuration, run.LatestEnd())
	wantText(t, d.Run("events", "--last", "0"), "run.ends_soon", "max duration is 16s")
}
