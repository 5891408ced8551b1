package faults

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"berth/test/support/tier"
)

// saveCheckpoints replaces a checkpoint every 5 seconds. Its argument is the size in MiB. A checkpoint is named after
// its own checksum.
const saveCheckpoints = `cd /workspace
while true; do
	sleep 5 &
	dd if=/dev/urandom of=new bs=1M count=%d 2>/dev/null
	sync
	old=$(ls *.pt 2>/dev/null || true)
	mv new $(md5sum <new | cut -c 1-32).pt
	rm -f $old
	echo saved
	wait
done`

// The job writes faster than its link can send.
func TestBusyJobIsBackedUpOverASlowLink(t *testing.T) {
	tier.Full(t, "link")
	const (
		checkpointMiB = 150
		mbit          = 200
	)

	l := newLinkTest(t)
	l.must(l.server.Berth(l.Context(), "run", "-d", "train", "--image", "demo:latest", "--on", l.edge.Name, "--storage", "2GiB",
		"--memory", "512MiB", "--", "sh", "-ec", fmt.Sprintf(saveCheckpoints, checkpointMiB)))
	l.await("saved\n(?s:.*)saved", "logs", "train")

	var err error
	l.uplink, err = l.edge.ThrottleLink(l.Context(), mbit)
	l.must(nil, err)

	began := time.Now()
	sentMiB := l.count(func() { l.berth("volume backup train") }) / (1 << 20)
	t.Logf("sent %.0f MiB in %s", sentMiB, time.Since(began).Round(time.Second))
	if sentMiB > 3*checkpointMiB {
		t.Errorf("sent %.0f MiB for a checkpoint of %d MiB", sentMiB, checkpointMiB)
	}

	l.berth("up clone --template lab --storage 2GiB --volume train@latest --on", l.server.Name)
	restored := l.shell("clone", "cd /data; md5sum *.pt")
	for line := range strings.Lines(restored) {
		sum, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
		if name != sum+".pt" {
			t.Errorf("checkpoint %s has the checksum %s after the restore", name, sum)
		}
	}
}
