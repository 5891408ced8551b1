// Package gpufaults tests GPU failures with real berthd, containerd and runc. Only the NVIDIA driver is a stub, which
// the tests control while berthd is running.
package gpufaults

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"berth/api/client"
	"berth/gpu"
	"berth/model"
	"berth/test/support/hosts"
	"berth/test/support/need"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// programs is the folder with the programs of berth.
var programs string

func TestMain(m *testing.M) {
	tier.Full(m, "gpus")
	need.Containers(m)
	os.Exit(hosts.RunTests(m, &programs))
}

// testCluster is a cluster whose first host is the only server.
type testCluster struct {
	*testing.T
	rack *hosts.Rack
}

// newCluster starts a cluster with the image and the template "demo". options are more options of berthd.
func newCluster(t *testing.T, size int, options ...string) *testCluster {
	t.Helper()
	c := newHosts(t, size, options...)
	c.form()
	return c
}

// newHosts returns the hosts of a cluster, on which no berthd runs yet. GPUs are tested only with --gpu-health-check=true,
// because each test costs CPU time.
func newHosts(t *testing.T, size int, options ...string) *testCluster {
	t.Helper()
	need.NoGPUDriver(t)
	rack, err := hosts.New(t.Context(), hosts.Config{Bin: programs, WithDriver: true, Options: append([]string{"--gpu-health-check=false"}, options...)}, size)
	if rack == nil {
		t.Fatal(err)
	}
	c := &testCluster{T: t, rack: rack}
	t.Cleanup(func() {
		for _, h := range rack.Hosts {
			if t.Failed() {
				t.Logf("log of %s:\n%s", h.Name, h.Log())
			}
		}
		if err := rack.Clear(context.Background()); err != nil {
			t.Error(err)
		}
	})
	c.must(err)
	return c
}

// form starts the hosts as one cluster, and adds the image and the template.
func (c *testCluster) form() {
	c.Helper()
	c.must(c.rack.FormCluster(c.Context(), 1))
	c.must(c.rack.WaitNodes(c.Context(), len(c.rack.Hosts)))
	var archive bytes.Buffer
	c.must(ociarchive.Write(&archive, ociarchive.Options{Name: "demo:latest"}))
	for _, h := range c.rack.Hosts {
		_, err := c.client().ImportImage(c.Context(), bytes.NewReader(archive.Bytes()), client.ImportOptions{Node: h.Name}, nil)
		c.must(err)
	}
	_, err := c.client().PutTemplate(c.Context(),
		model.Template{Name: "demo", Spec: model.Spec{Image: "demo:latest", StopGrace: new(int64(1))}, Kind: model.KindInteractive})
	c.must(err)
}

// must ends the test after an error.
func (c *testCluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *testCluster) first() *hosts.Host     { return c.rack.Hosts[0] }
func (c *testCluster) client() *client.Client { return c.first().Client() }

// control changes the driver of the first host, and sends an event after which berthd reads all GPUs at once.
func (c *testCluster) control(lines ...string) {
	c.Helper()
	c.must(c.first().Driver().Control(lines...))
	c.must(c.first().Driver().SendXid(c.Context(), 0, 154))
}

// within runs a part of a test on the same cluster.
func (c *testCluster) within(name string, test func(*testCluster)) {
	c.Helper()
	c.Run(name, func(t *testing.T) { test(&testCluster{T: t, rack: c.rack}) })
}

// berth returns the output of the command-line client on the first host.
func (c *testCluster) berth(args ...string) string {
	c.Helper()
	out, err := c.first().Berth(c.Context(), args...)
	c.must(err)
	return out
}

// patience is longer than the minute that a GPU driver has for its first answer.
const patience = 3 * time.Minute

// eventually waits until describe returns the wanted text, and returns how long the wait was.
func (c *testCluster) eventually(want string, describe func() string) time.Duration {
	c.Helper()
	began, got := time.Now(), ""
	for time.Since(began) < patience {
		if got = describe(); got == want {
			return time.Since(began).Round(time.Millisecond)
		}
		time.Sleep(20 * time.Millisecond)
	}
	c.Fatalf("not within %s: %q; at the end: %s", patience, want, got)
	return 0
}

// devices returns the GPUs and MIG devices of a host, by UUID.
func (c *testCluster) devices(h *hosts.Host) map[string]*gpu.Device {
	c.Helper()
	found := map[string]*gpu.Device{}
	for d, err := range client.All(c.Context(), c.client().Devices, client.ListOptions{Node: h.Name}) {
		c.must(err)
		found[d.UUID] = &d
	}
	return found
}

// uuid returns the UUID of a card of the driver's stub.
func uuid(card int) string { return fmt.Sprintf("GPU-00000000-0000-0000-0000-%012d", card) }

// health returns health, severity and reason of a card.
func (c *testCluster) health(card int) string {
	c.Helper()
	d, err := c.client().Devices.Get(c.Context(), uuid(card))
	c.must(err)
	return strings.TrimSpace(fmt.Sprintf("%s %s %s", d.Health, d.Severity, d.Reason))
}
