package containerd

import (
	"context"
	"errors"
	"testing"
	"time"

	"berth/test/support/ociarchive"
)

// The idle timeout of jobs relies on this. A short-lived child's write counts, and chatter over a pipe doesn't.
func TestUsageCountsWritesToFiles(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	f.start(onDisk("job", newDisk(t, 64), `mkfifo /dev/shm/orders /dev/shm/done
		while read -r order </dev/shm/orders; do sh -c "$order"; echo >/dev/shm/done; done`))
	writtenAfter := func(order string) int64 {
		t.Helper()
		f.shell("job", "until [ -p /dev/shm/done ]; do sleep 0.1; done; echo '"+order+"' >/dev/shm/orders; cat /dev/shm/done")
		usage, err := f.Usage(t.Context(), "job")
		f.must(err)
		return usage.Written
	}

	const chatter = "echo ping | cat >/dev/null"
	before := writtenAfter(chatter)
	if after := writtenAfter(chatter); after > before {
		t.Errorf("a pipe counts as %d written bytes", after-before)
	}
	if after := writtenAfter("echo 1 >/workspace/step"); after <= before {
		t.Errorf("the count went from %d to %d after a write to the volume", before, after)
	}
}

// The idle timeout of notebooks relies on this.
func TestAwaitFileWrite(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	f.start(onDisk("nb", newDisk(t, 64), "sleep 9999"))
	f.start(onDisk("neighbor", newDisk(t, 64), "while :; do date >/workspace/out; date >/out; sleep 0.1; done"))

	// await runs a command over and over, and returns whether its writes are seen in time.
	await := func(command string, timeout time.Duration) bool {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		result := make(chan error)
		go func() { result <- f.AwaitFileWrite(ctx, "nb") }()

		for {
			f.shell("nb", "cd /workspace; "+command)
			select {
			case err := <-result:
				if err != nil && !errors.Is(err, context.DeadlineExceeded) {
					t.Fatal(err)
				}
				return err == nil
			default:
			}
		}
	}

	for _, command := range []string{
		"date >step.txt",
		"date >>results.csv",
		"echo 1 | dd of=step.txt conv=notrunc 2>/dev/null",
		"mkdir -p logs; date >logs/events.out.tfevents.1",
		"mkdir -p /root/.cache; date >/root/.cache/model.incomplete",
	} {
		if !await(command, time.Minute) {
			t.Errorf("%s isn't seen", command)
		}
	}

	f.shell("nb", "cd /workspace; mkfifo pipe; mkdir -p /var/log .local/share/jupyter .local/share/code-server")
	f.shell("nb", "cd /workspace; (while :; do echo request; sleep 0.1; done) >server.txt 2>&1 &")
	const chatter = `date; date >/proc/1/fd/1; cat step.txt; date >/dev/shm/x; cat pipe & date >pipe; wait
		for f in app.log nohup.out /var/log/messages .~a.ipynb .jupyter_ystore.db-journal \
			.local/share/jupyter/nbsignatures.db .local/share/code-server/heartbeat; do date >>$f; done`
	if await(chatter, 2*time.Second) {
		t.Error("logs, a server's state or another container's files count as writes")
	}
}
