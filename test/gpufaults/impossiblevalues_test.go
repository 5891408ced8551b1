package gpufaults

import (
	"strings"
	"testing"

	"berth/gpu"
	"berth/model"
)

// TestDriverMisbehaves has a host of its own, because its driver doesn't recover.
func TestDriverMisbehaves(t *testing.T) {
	t.Parallel() // with TestFaultsOfOneHost: both wait for time limits of the driver, without using the CPU
	c := newCluster(t, 1)
	c.within("an impossible value", testImpossibleValue)
	c.within("the whole driver hangs", testDriverHangs)
}

// testImpossibleValue lets an idle GPU report 2⁶⁴−1 bytes of memory. Runs on the other GPU start and end as usual.
func testImpossibleValue(c *testCluster) {
	c.eventually("healthy", func() string { return c.health(0) })
	c.control("gpus=2", "memory_bytes@0=18446744073709551615")
	c.eventually("unhealthy  impossible_value", func() string { return c.health(0) })
	if text := strings.Join(strings.Fields(c.berth("status")), " "); !strings.Contains(text, "an invalid memory size") {
		c.Errorf("status:\n%s", text)
	}
	c.start("beside", "")
	if n, d := c.node(c.first()), c.gpuOf("beside"); !n.Ready || d.Index != 1 || c.devices(c.first())[uuid(0)].MemoryMiB != 81920 {
		c.Errorf("the node is not ready (%s), or the run has GPU %d:\n%s", n.Reason, d.Index, c.list())
	}
	c.delete("beside")
	c.must(c.first().Driver().Control("gpus=2"))
	c.berth("admin", "device", "clear", uuid(0))
	c.eventually("healthy", func() string { return c.health(0) })
}

// testDriverHangs lets all functions of the driver hang while a workspace and a job cost money.
func testDriverHangs(c *testCluster) {
	c.berth("admin", "price", "set", "gpu", "*", "3600")
	_, err := c.client().PutTemplate(c.Context(),
		model.Template{Name: "train", Spec: model.Spec{Image: "demo:latest", StopGrace: new(int64(1))}, Kind: model.KindJob,
			PolicyRequest: model.PolicyRequest{RestartPolicy: model.RestartRequest{Mode: model.RestartOnFailure, MaxRestarts: new(1)}}})
	c.must(err)
	c.create("hung")
	c.createFrom("train", "train")
	c.waitStatus("hung", model.StatusRunning)
	c.waitStatus("train", model.StatusRunning)
	c.must(c.first().Driver().Control("gpus=2", "hang=*"))
	for card := range 2 {
		c.eventually("unhealthy broken "+gpu.ReasonDriverUnresponsive, func() string { return c.health(card) })
	}
	for _, shown := range []struct {
		want string
		args []string
	}{
		{"unresponsive since", []string{"get", "hung"}},
		{"because no other GPU can run it", []string{"get", "train"}}, // or else the job would be evicted
		{"not charged: the driver for GPU", []string{"get", "hung"}},
		{"GPU driver failed", []string{"events"}},
	} {
		if text := strings.Join(strings.Fields(c.berth(shown.args...)), " "); !strings.Contains(text, shown.want) {
			c.Errorf("%s lacks %q:\n%s", shown.args, shown.want, text)
		}
	}
	if inst := c.instance("hung"); inst.Reason != model.ReasonGPUFaulty || !c.node(c.first()).Ready {
		c.Errorf("the instance has the reason %q, and the node %q", inst.Reason, c.node(c.first()).Reason)
	}
	c.berth("stop", "hung")
	c.waitStatus("hung", model.StatusStopped)
	run, err := c.client().Runs.Get(c.Context(), c.instance("hung").Run)
	c.must(err)
	c.Logf("charged for %d ms, free for %d ms", run.ChargedMS, run.Unused.BrokenMS)
	// The fault comes after two calls have hung for 30 s each. A busy machine only makes the free time longer.
	if run.Unused.BrokenMS < 55_000 || !strings.HasPrefix(run.BrokenReason, "the driver for GPU") {
		c.Errorf("the run was free for %d ms: %s", run.Unused.BrokenMS, run.BrokenReason)
	}
}
