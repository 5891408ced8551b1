package simrack

import (
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"
)

// restartWithOwnLog restarts a host with a separate log that only takes errors. The result counts the matches of a
// pattern in that log.
func restartWithOwnLog(t *testing.T, r *Rack, h *Host) (count func(pattern string) int) {
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	r.Must(err)
	t.Cleanup(func() { _ = file.Close() })

	h.Stop()
	h.log = slog.New(slog.NewTextHandler(file, &slog.HandlerOptions{Level: slog.LevelError}))
	h.Start()

	return func(pattern string) int {
		time.Sleep(10 * time.Second)
		text, err := os.ReadFile(file.Name())
		r.Must(err)
		return len(regexp.MustCompile(pattern).FindAll(text, -1))
	}
}

func TestEachEventIsLoggedOnce(t *testing.T) {
	Run(t, Config{Servers: 3}, func(t *testing.T, r *Rack) {
		leader := r.Leader()
		follower := Without(r.Hosts, leader)[0]
		anna := leader.AddMember("anna")
		count := restartWithOwnLog(t, r, follower)

		anna.Berth("run", "-d", "before", "--image", Image, "--", "sleep", "1")
		anna.Berth("wait", "before")
		const end = `msg=event component=events id=\S+ type=run.succeeded .*instance=before user=anna workspace=default node=host-\d .*exit_code=0`
		if n := count(end); n != 1 {
			t.Errorf("the end of a job was logged %d times", n)
		}

		r.Kill(follower)
		anna.Berth("run", "-d", "during", "--image", Image, "--", "sleep", "1")
		follower.Start()

		for pattern, want := range map[string]int{
			`type=member.added`: 0, // from before the first restart
			end:                 1,
			`type=instance.created .*instance=during`: 1,
		} {
			if n := count(pattern); n != want {
				t.Errorf("after a restart, %d lines match %q, want %d", n, pattern, want)
			}
		}
	})
}
