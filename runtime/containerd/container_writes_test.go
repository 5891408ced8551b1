package containerd

import (
	"testing"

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
