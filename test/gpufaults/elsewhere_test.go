package gpufaults

import (
	"testing"
	"time"

	"berth/model"
	"berth/test/support/hosts"
	"berth/test/support/tier"
)

// TestJobMovesToAnotherHost takes all GPUs from the host of a job with retries. The job starts again on the other host.
func TestJobMovesToAnotherHost(t *testing.T) {
	tier.Gate(t)
	c := newCluster(t, 2)
	_, err := c.client().PutTemplate(c.Context(),
		model.Template{Name: "train", Spec: model.Spec{Image: "demo:latest", StopGrace: new(int64(1))}, Kind: model.KindJob,
			PolicyRequest: model.PolicyRequest{RestartPolicy: model.RestartRequest{Mode: model.RestartOnFailure, MaxRestarts: new(1)}}})
	c.must(err)
	c.createFrom("train", "train")
	c.waitStatus("train", model.StatusRunning)
	from, other := c.first(), c.rack.Hosts[1]
	if c.hostOf("train") == other.Name {
		from, other = other, from
	}
	began := time.Now()
	c.must(from.Driver().Control("lost=1"))
	c.eventually("unhealthy", func() string { return healthOfAll(c, from) })
	c.Logf("an operator sees the lost GPUs after %s", time.Since(began).Round(time.Millisecond))
	c.eventually("RUNNING on "+other.Name, func() string { return string(c.instance("train").Status) + " on " + c.hostOf("train") })
	c.Logf("the job goes on elsewhere after %s", time.Since(began).Round(time.Millisecond))
	c.berth("rm", "train", "--yes")
}

// hostOf returns the name of the host on which the latest run of an instance is, or was.
func (c *testCluster) hostOf(name string) string {
	c.Helper()
	run, err := c.client().Runs.Get(c.Context(), c.instance(name).Run)
	c.must(err)
	if run.Node == "" {
		return "no node"
	}
	n, err := c.client().Nodes.Get(c.Context(), run.Node)
	c.must(err)
	return n.Name
}

// healthOfAll returns the health that all GPUs of a host have.
func healthOfAll(c *testCluster, h *hosts.Host) string {
	c.Helper()
	health := ""
	for _, d := range c.devices(h) {
		if health != "" && health != string(d.Health) {
			return "different"
		}
		health = string(d.Health)
	}
	return health
}
