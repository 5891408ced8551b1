package gpufaults

import (
	"fmt"
	"strings"

	"berth/model"
)

// testEviction loses the GPUs of a job with retries and of an instance. The job starts again on another GPU, and the
// instance says what its owner can do.
func testEviction(c *testCluster) {
	healthy := []string{fmt.Sprint("gpus=", gpus), "memory_used=3"}
	c.control(healthy...)
	_, err := c.client().PutTemplate(c.Context(),
		model.Template{Name: "train", Spec: model.Spec{Image: "demo:latest", StopGrace: new(int64(1))}, Kind: model.KindJob,
			PolicyRequest: model.PolicyRequest{RestartPolicy: model.RestartRequest{Mode: model.RestartOnFailure, MaxRestarts: new(1)}}})
	c.must(err)
	c.create("nb")
	c.createFrom("train", "train")
	c.waitStatus("nb", model.StatusRunning)
	c.waitStatus("train", model.StatusRunning)
	first, lost, kept := c.instance("train").Run, c.gpuOf("train"), c.gpuOf("nb")
	c.control(append(healthy, fmt.Sprintf("lost@%d=1", lost.Index), fmt.Sprintf("lost@%d=1", kept.Index))...)
	took := c.eventually("true", func() string {
		inst := c.instance("train")
		return fmt.Sprint(inst.Run != first && inst.Status == model.StatusRunning)
	})
	c.Logf("the job works on another GPU after %s", took)
	next, err := c.client().Runs.Get(c.Context(), c.instance("train").Run)
	c.must(err)
	if next.Devices[0].UUID == lost.UUID || next.Restarts != 0 {
		c.Errorf("the next run has GPU %s and %d restarts", next.Devices[0].UUID, next.Restarts)
	}
	ended, err := c.client().Runs.Get(c.Context(), first)
	c.must(err)
	if ended.Reason != model.ReasonGPUFailed || ended.Phase != model.PhaseStopped {
		c.Errorf("the first run is %s (%s): %s", ended.Phase, ended.Reason, ended.Message)
	}
	want := fmt.Sprintf("%s was lost at", kept.NameOn(c.first().Name))
	if text := c.berth("get", "nb"); !strings.Contains(strings.Join(strings.Fields(text), " "), want) || c.instance("nb").Reason != model.ReasonGPUFaulty {
		c.Errorf("get lacks %q:\n%s", want, text)
	}
	for _, name := range []string{"nb", "train"} {
		c.berth("rm", name, "--yes")
	}
}
