package e2e

import (
	"testing"

	testdaemon "berth/test/support/daemon"
)

func TestLifetimeEndsWhileBerthdIsDown(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	for _, name := range []string{"kept", "expires"} {
		d.Run("up", name, "--image", testdaemon.ImageName, "--cpus", "0.2", "--memory", "64MiB", "--storage", "64MiB",
			"--stop-grace", "1s", "--lifetime", "20s", "--", "sleep", "600")
		if name == "kept" {
			d.Run("keep", name)
		}
	}
	kept, expires := d.latestRun("kept").ID, d.latestRun("expires").ID

	d.Kill()
	d.Wait()
	d.waitForEmptyCgroup(expires, boottimeMS(t))
	if emptyCgroup(t, kept) {
		t.Error("the instance whose deletion was canceled was stopped too")
	}

	d.Up()
	d.awaitBerthOutput("expired", "events")
	equal(t, "the run of the kept instance", d.latestRun("kept").ID, kept)
}
