package gpufaults

import (
	"fmt"
	"strings"
	"testing"

	"berth/model"
)

// The stub answers like the driver of a DGX Spark. The agent's tests cover the stop, which takes five minutes.
func TestUnifiedMemoryCountsTowardTheLimit(t *testing.T) {
	spark := []string{"gpus=1", "model=NVIDIA GB10", "unsupported=nvmlDeviceGetMemoryInfo"}
	c := newHosts(t, 1)
	c.must(c.first().Driver().Control(spark...))
	c.form()
	c.create("llm")
	c.waitStatus("llm", model.StatusRunning)
	pid := c.first().Containers()[c.instance("llm").Run][0]
	for _, mib := range []int{2048, 8} {
		c.must(c.first().Driver().Control(append(spark, fmt.Sprintf("process=%d,%d", pid, mib))...))
		c.eventually(fmt.Sprint(mib > 64), func() string {
			return fmt.Sprint(strings.Contains(c.berth("get", "llm", "-o", "json"), model.ReasonOverMemoryLimit))
		})
	}
}
