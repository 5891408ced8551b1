package agent

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/agent/checkpoint"
	"berth/agent/containerspec"
	"berth/agent/gc"
	"berth/agent/guard"
	"berth/internal/message"
	"berth/model"
)

// notice reads the notice of a run's container.
func (h *host) notice(run string) notice {
	h.t.Helper()
	dir := filepath.Join(h.dir, "notices", run)
	text, err := os.ReadFile(filepath.Join(dir, "notice.json"))
	if err != nil {
		h.t.Fatal(err)
	}
	var n notice
	if err := json.Unmarshal(text, &n); err != nil {
		h.t.Fatal(err)
	}
	for path, want := range map[string]os.FileMode{dir: 0o755, filepath.Join(dir, "notice.json"): 0o644} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
			h.t.Errorf("%s: %v, %v", path, info.Mode(), err)
		}
	}
	return n
}

func (h *host) checkNoNotices(t *testing.T) {
	t.Helper()
	if left, _ := os.ReadDir(filepath.Join(h.dir, "notices")); len(left) > 0 {
		t.Errorf("notices left: %v", left)
	}
}

func TestWarningsInTheNotice(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, command("ignore-term"))
		if diff := cmp.Diff(notice{Warnings: []model.Warning{}}, h.notice("run-1")); diff != "" {
			t.Error(diff)
		}
		soon := []model.Warning{{Reason: "max_duration", Text: message.New("it ends in an hour"), EndsAt: time.Now().UTC().Add(time.Hour)}}
		c.edit("run-1", func(r *clusterRun) { r.Warnings = soon })
		waitIdle()
		if diff := cmp.Diff(notice{Warnings: soon}, h.notice("run-1")); diff != "" {
			t.Error(diff)
		}
		d.stop(t)
		c.edit("run-1", func(r *clusterRun) { r.Warnings = nil })
		d = h.startDaemon("")
		waitIdle()
		if got := h.notice("run-1").Warnings; len(got) != 0 {
			t.Errorf("warnings that are over: %v", got)
		}
		c.edit("run-1", func(r *clusterRun) { r.Warnings = soon })
		c.stop("run-1", "kill_switch")
		waitIdle()
		want := notice{Warnings: soon, Stopping: &stopNotice{
			Reason: "kill_switch", Message: "sent SIGTERM, will send SIGKILL in 30s", KillAt: time.Now().UTC().Add(30 * time.Second),
		}}
		if diff := cmp.Diff(want, h.notice("run-1")); diff != "" {
			t.Error(diff)
		}
		advance(time.Minute)
		c.checkPhase(t, "run-1", model.PhaseStopped, "kill_switch")
		h.checkNoNotices(t)
		d.stop(t)
		c.check(t)
	})
}

// A running container reads the present SSH keys of its owner, also after a restart of the agent.
func TestSSHKeysOfARun(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		check := func(want string) {
			t.Helper()
			waitIdle()
			text, err := os.ReadFile(filepath.Join(h.dir, "notices", "run-1", "authorized_keys"))
			if err != nil || string(text) != want {
				t.Errorf("%q, %v, want %q", text, err, want)
			}
		}
		d := h.startRun(t, func(a *model.Assignment) { a.AuthorizedKeys = []string{"ssh-ed25519 A"} })
		check("ssh-ed25519 A\n")
		c.edit("run-1", func(r *clusterRun) { r.AuthorizedKeys = []string{"ssh-ed25519 A", "ssh-ed25519 B"} })
		check("ssh-ed25519 A\nssh-ed25519 B\n")
		d.stop(t)
		c.edit("run-1", func(r *clusterRun) { r.AuthorizedKeys = nil })
		d = h.startDaemon("")
		check("\n")
		d.stop(t)
		c.check(t)
	})
}

// The notice has the end of a lease, whether agent or guard ends the run.
func TestLeaseEndInTheNotice(t *testing.T) {
	for name, alive := range map[string]bool{"by the agent": true, "by the guard": false} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				c := h.cluster
				c.setGrants(true)
				d := h.startRun(t, all(command("ignore-term"), withLease(time.Minute), func(a *model.Assignment) {
					a.Warnings = []model.Warning{{Reason: "long", Text: message.Plain(strings.Repeat("x", guard.MaxNotice))}}
				}))
				c.setGrants(false)
				if !alive {
					d.stop(t)
				}
				advance(30 * time.Second)
				got := h.notice("run-1").Stopping
				if got == nil || got.Reason != "lease_expired" || !got.KillAt.Equal(time.Now().Add(30*time.Second)) ||
					!strings.Contains(got.Message, "paid until") {
					t.Errorf("%+v", got)
				}
				advance(time.Hour)
				if !alive {
					d = h.startDaemon("")
					advance(time.Minute)
				}
				c.checkPhase(t, "run-1", model.PhaseStopped, "lease_expired")
				h.checkNoNotices(t)
				d.stop(t)
				c.check(t)
			})
		})
	}
}

func TestNoticesThatACrashLeftAreRemoved(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		if err := replaceNoticeFile(filepath.Join(h.dir, "notices", "old", containerspec.NoticeName), "{}"); err != nil {
			t.Fatal(err)
		}
		d := h.startRun(t, nil)
		advance(gc.Interval)
		h.notice("run-1")
		h.cluster.stop("run-1", "user_stop")
		advance(time.Minute)
		h.checkNoNotices(t)
		d.stop(t)
		h.cluster.check(t)
	})
}

// The notice for the guard drops its warnings if it would be too long.
func TestSizeOfTheNotice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &runner{agent: &Agent{cfg: Config{Boottime: func() time.Duration { return tableNow }}}}
		encode := func(padding int) string {
			a := limited(stampIn(60))
			a.Warnings = []model.Warning{{Text: message.Plain(strings.Repeat("x", padding))}}
			in := input{assignment: a, now: tableNow}
			return r.expiryNotice(&in, checkpoint.Deadline{Kill: hourMS})
		}
		padding := guard.MaxNotice - len(encode(0))
		if got := encode(padding); len(got) != guard.MaxNotice || !strings.Contains(got, "xxx") {
			t.Errorf("at the limit: %d bytes", len(got))
		}
		if got := encode(padding + 1); strings.Contains(got, "xxx") {
			t.Errorf("one byte beyond: %d bytes", len(got))
		}
	})
}
