package gpufaults

import (
	"fmt"
	"strings"

	"berth/model"
)

// testFreeTime breaks the GPU of a run that costs money, and stops the run.
func testFreeTime(c *testCluster, healthy []string) {
	c.berth("admin", "price", "set", "gpu", "*", "3600")
	c.create("paid")
	c.waitStatus("paid", model.StatusRunning)
	d := c.gpuOf("paid")
	name := fmt.Sprintf("GPU %d on ", d.Index)
	c.must(c.first().Driver().Control(append(healthy, fmt.Sprintf("recovery_action@%d=2", d.Index))...))
	c.eventually("true", func() string {
		text := c.berth("get", "paid")
		return fmt.Sprint(strings.Contains(text, "$3,600.00/h (not charged: "+name))
	})
	c.berth("stop", "paid")
	c.waitStatus("paid", model.StatusStopped)
	run, err := c.client().Runs.Get(c.Context(), c.instance("paid").Run)
	c.must(err)
	if run.Unused.BrokenMS == 0 || run.Cost != model.Cost(run.Rate, run.ChargedMS) || !strings.HasPrefix(run.BrokenReason, name) {
		c.Errorf("the run costs %d for %d ms, and was free for %d ms: %s", run.Cost, run.ChargedMS, run.Unused.BrokenMS, run.BrokenReason)
	}
	c.must(c.first().Driver().Control(healthy...))
	c.berth("rm", "paid", "--yes")
	c.berth("admin", "price", "rm", "gpu", "*")
}
