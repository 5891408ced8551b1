package e2e

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"berth/test/support/conda"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/pypi"
	"berth/test/support/tier"
)

// printPIDs prints the PIDs of a shell and its child on one line, and then the IDs of init's threads. In between, it
// gives init orphans to reap and signals to forward, which could make it start more threads.
const printPIDs = `trap '' USR1
sleep 0.05; true & echo $$ $!
for i in $(seq 50); do (true &); kill -USR1 1; done
ls /proc/1/task`

// A PID file that survives a crash must not name one of init's threads after the restart.
func TestCommandGetsTheSamePIDs(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()

	// With a GPU, another program runs before init and uses up some IDs.
	var first string
	for i, flag := range []string{"--gpus=0", "--gpus=1", "--pids-limit=64", "--gpus=1"} {
		name := fmt.Sprint("start-", i)
		d.submitSmall(name, testdaemon.ImageName, "--detach=false", flag, "--", "sh", "-c", printPIDs)

		pids, threads, _ := strings.Cut(d.Run("logs", name), "\n")
		if i == 0 {
			first = pids
		}
		equal(t, "the list of PIDs with "+flag, pids, first)

		if slices.Max(parseIDs(t, threads)) >= slices.Min(parseIDs(t, pids)) {
			t.Errorf("with %s, init's threads %v aren't all below the PIDs %s", flag, parseIDs(t, threads), pids)
		}
	}
}

func parseIDs(t *testing.T, text string) []int {
	t.Helper()
	var ids []int
	for field := range strings.FieldsSeq(text) {
		id, err := strconv.Atoi(field)
		if err != nil {
			t.Fatalf("want only process IDs, got %q", text)
		}
		ids = append(ids, id)
	}
	return ids
}

// gunicorn refuses to start if its PID file names another process or thread that exists.
func TestGunicornRestartsDespiteItsPIDFile(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	venv := pypi.Venv(t, buildDirectory, condaPrefix(t, conda.LatestPython), "gunicorn==27.0.1")
	l := startServiceLab(t, venv, nil)

	const gunicorn = "gunicorn wsgiref.simple_server:demo_app -b :8000 --pid /tmp/g.pid"
	for name, command := range map[string]string{
		"direct":  gunicorn,
		"wrapped": "sh -c 'mkdir -p /tmp/logs; " + gunicorn + "; exit $?'",
	} {
		const flags = "--serve 8000 --gpus 0 --memory 256MiB --storage 64MiB --image python"
		l.runWithShare("train", "berth up "+name+" "+flags+" -- "+command, "")
		first := l.must("exec", name, "--", "cat", "/tmp/g.pid").Stdout

		for range 8 {
			// The command's own result may be cut off, because the container exits.
			_, _ = l.Berth("exec", "anna/"+name, "--", "sh", "-c", "kill -9 $(cat /tmp/g.pid)")
			l.must("wait", name, "--for", "stopped")
			l.must("start", name, "--wait")
			equal(t, name+": gunicorn's PID", l.must("exec", name, "--", "cat", "/tmp/g.pid").Stdout, first)
		}
	}
}
