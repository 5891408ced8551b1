package e2e

import (
	"bytes"
	"crypto/rand"
	"path/filepath"
	"strings"
	"testing"

	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// TestVariablesAreSealed passes credentials by every kind of --env, and looks for them in what berth prints and stores.
func TestVariablesAreSealed(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()

	c := &canaries{t: t, forms: map[string][]string{}, told: map[string]bool{}}
	local := c.add("a local variable", rand.Text())
	fromFile := c.add("a variable from a file", rand.Text())
	typed := c.add("a typed token", rand.Text())
	marker := "marker-" + strings.ToLower(rand.Text())
	write(t, filepath.Join(d.Dir, "vars"), "FROM_FILE="+fromFile+"\n")

	submit := d.BerthCommand(t.Context(), "run", "show", "--image", testdaemon.ImageName,
		"--cpus", "0.2", "--memory", "64MiB", "--storage", "64MiB",
		"-e", "WANDB_API_KEY", "--env-file", "vars", "-e", "HF_TOKEN="+typed, "-e", "NOTE="+marker,
		"--", "sh", "-c", `echo "$WANDB_API_KEY $FROM_FILE $HF_TOKEN" | tr A-Z a-z | sed 's/./&./g'`)
	submit.Env = append(submit.Env, "WANDB_API_KEY="+local)

	// The job disguises the values, because its log is in the data directory.
	printed := strings.ReplaceAll(string(must(submit.Output())(t)), ".", "")
	wantText(t, printed, strings.ToLower(local+" "+fromFile+" "+typed))
	wantText(t, d.Run("get", "show"), marker, "[redacted]")
	for _, command := range []string{"get show", "get show -o json", "events -o json", "admin audit -o json"} {
		c.absent("berth "+command, []byte(d.Run(strings.Fields(command)...)))
	}

	write(t, filepath.Join(d.Dir, "vars"), "")
	d.Run("admin", "cluster", "snapshot", "save", filepath.Join(d.Dir, "snapshot"))
	c.absent("berthd's log", []byte(d.Log()))
	files := c.files(d.Dir)
	for _, name := range []string{"data/raft/raft.db", "snapshot"} {
		if !bytes.Contains(files[name], []byte(marker)) {
			t.Errorf("%s lacks an ordinary value, so searching it proves nothing", name)
		}
	}
}
