package gpufaults

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"time"

	"berth/model"
	"berth/model/process"
)

// start starts an instance with a GPU of a type and waits until the instance runs.
func (c *testCluster) start(name, gpuType string) {
	c.Helper()
	gpus, cpu, memory, storage := 1, int64(100), int64(64), int64(16)
	_, err := c.client().Instances.Create(c.Context(), model.CreateInstanceRequest{
		Name: name, Template: model.TemplateChoice{Name: "demo"},
		Resources: model.ResourceRequest{GPUCount: &gpus, GPUType: &gpuType, CPUMilli: &cpu, MemoryMiB: &memory, StorageMiB: &storage},
	})
	c.must(err)
	_, err = c.client().Wait(c.Context(), name, "running", time.Minute, nil)
	c.must(err)
}

// delete deletes an instance and waits until its GPU is released.
func (c *testCluster) delete(name string) {
	c.Helper()
	_, err := c.client().DeleteInstance(c.Context(), name)
	c.must(err)
	c.eventually("0", func() string {
		held := 0
		for _, d := range c.devices(c.first()) {
			held += len(d.Holders)
		}
		return fmt.Sprint(held)
	})
}

// nodes returns the names of the GPUs' device nodes in the container of an instance.
func (c *testCluster) nodes(name string) string {
	c.Helper()
	var out bytes.Buffer
	_, err := c.client().Exec(c.Context(), name,
		process.ExecSpec{Command: []string{"/bin/sh", "-c", "cd /dev; echo nvidia[0-9]*"}}, process.ExecStreams{Stdout: &out})
	c.must(err)
	return strings.TrimSpace(out.String())
}

// otherNotices matches the notice about a driver that has answered late because the machine is busy.
var otherNotices = regexp.MustCompile(`(; )?GPU driver is responding slowly[^;\n]*`)

// list returns a line for each device of the first host, without the columns of the host and the source, and without otherNotices.
func (c *testCluster) list() string {
	c.Helper()
	var lines []string
	for line := range strings.Lines(c.berth("admin", "device", "ls", "--no-headers")) {
		f := strings.Fields(otherNotices.ReplaceAllString(line, ""))
		if len(f) == 6 { // these notices were the only problems
			f = append(f, "-")
		}
		lines = append(lines, strings.Join(append([]string{path.Base(f[0]), f[1], f[2], f[3], f[4]}, f[6:]...), " "))
	}
	return strings.Join(lines, "\n")
}

// testOneGPUFails checks that a GPU for which the driver hangs, crashes or returns errors doesn't affect the other GPU,
// and that the GPU works again after a repair and an order of the operator.
func testOneGPUFails(c *testCluster) {
	for _, test := range []struct{ line, reason string }{
		{"lost@0=1", "lost"},
		{"crash@0=nvmlDeviceGetTemperature", "unresponsive"},
		{"hang@0=nvmlDeviceGetMemoryInfo", "unresponsive"},
	} {
		c.control("gpus=2")
		c.eventually("healthy", func() string { return c.health(0) })
		began := time.Now()
		c.must(c.first().Driver().Control("gpus=2", test.line))
		c.eventually("unhealthy broken "+test.reason, func() string { return c.health(0) })
		c.Logf("%s: an operator sees it after %s", test.line, time.Since(began).Round(time.Millisecond))
		c.start("other", "")
		if got := c.nodes("other"); got != "nvidia1" || c.health(1) != "healthy" {
			c.Errorf("%s: the container has %s, GPU 1 is %s", test.line, got, c.health(1))
		}
		c.delete("other")
		c.must(c.first().Driver().Control("gpus=2"))
		c.berth("admin", "device", "clear", uuid(0))
		c.eventually("healthy", func() string { return c.health(0) })
	}
}

// testMIG creates and destroys MIG slices while a run uses a slice.
func testMIG(c *testCluster) {
	c.control("gpus=2", "mig@0=2")
	c.eventually(`0 A100-SXM4-80GB unavailable healthy - MIG is enabled
0:0 A100-SXM4-80GB-MIG-3G.40GB free healthy - -
0:1 A100-SXM4-80GB-MIG-1G.10GB free healthy - -
1 A100-SXM4-80GB free healthy - -`, c.list)
	c.start("sliced", "mig-1g.10gb")
	c.control("gpus=2", "mig@0=0")
	c.eventually(`0 A100-SXM4-80GB unavailable healthy - MIG is enabled, but no slices exist
0:1 A100-SXM4-80GB-MIG-1G.10GB held missing sliced MIG device was destroyed
1 A100-SXM4-80GB free healthy - -`, c.list)
	c.delete("sliced")
	c.control("gpus=2")
	c.Log(c.eventually("0 A100-SXM4-80GB free healthy - -\n1 A100-SXM4-80GB free healthy - -", c.list))
}

// testForeignProcess checks a GPU that a process outside of berth uses, and a card without the functions of a data centre.
func testForeignProcess(c *testCluster) {
	c.control("gpus=2", fmt.Sprintf("compute_process@0=%d,300", os.Getpid()), "consumer@1=1", "model@1=NVIDIA GeForce RTX 4090", "memory@1=24564")
	c.eventually("unhealthy  held_by_other", func() string { return c.health(0) })
	c.eventually("GEFORCE-RTX-4090", func() string { return c.devices(c.first())[uuid(1)].Type })
	c.start("gamer", "rtx4090")
	if c.health(1) != "healthy" {
		c.Errorf("the card without ECC is %s", c.health(1))
	}
	c.delete("gamer")
	c.control("gpus=2")
	c.eventually("healthy", func() string { return c.health(0) })
}

// testNewDriver replaces the driver while a run goes on. A new driver ends the faults of the old one.
func testNewDriver(c *testCluster) {
	c.start("old", "")
	c.must(c.first().Driver().SendXid(c.Context(), 0, 79))
	c.eventually("unhealthy broken xid_79", func() string { return c.health(0) })
	c.must(c.first().Driver().Load("570.1.2"))
	c.must(c.first().Driver().SendXid(c.Context(), 0, 154))
	c.eventually("570.1.2 healthy", func() string {
		n, err := c.client().Nodes.Get(c.Context(), c.first().Name)
		c.must(err)
		return n.Facts.DriverVersion + " " + c.health(0)
	})
	if got := c.nodes("old"); got != "nvidia0" {
		c.Errorf("the container has %s", got)
	}
	c.delete("old")
}

// testReboot reboots a host without persistence mode whose GPUs 0 and 1 have changed their indexes, whose GPU 2 was
// replaced, and whose GPU 3 was taken out.
func testReboot(c *testCluster) {
	c.control("gpus=4")
	c.eventually("4", func() string { return fmt.Sprint(len(c.devices(c.first()))) })
	c.start("before", "")
	c.must(c.first().Driver().Control("gpus=3", "card@0=1", "card@1=0", "card@2=77", "wake_ms=2000"))
	c.must(c.first().Reboot(c.Context()))
	began, reasons := time.Now(), map[string]bool{}
	c.eventually("ready", func() string {
		ctx, cancel := context.WithTimeout(c.Context(), time.Second)
		defer cancel()
		n, err := c.client().Nodes.Get(ctx, c.first().Name)
		if err != nil || !n.Ready || c.devices(c.first())[uuid(77)] == nil {
			if err == nil {
				reasons[n.Reason] = true
			}
			return "not ready"
		}
		return "ready"
	})
	if c.Logf("ready %s after the boot", time.Since(began).Round(time.Millisecond)); !reasons["gpu_starting"] {
		c.Errorf("reasons during the boot: %v", reasons)
	}
	all := c.devices(c.first())
	if all[uuid(0)].Index != 1 || all[uuid(1)].Index != 0 || all[uuid(2)] != nil ||
		!strings.Contains(all[uuid(3)].Problem().Message, "berth admin device forget "+uuid(3)) {
		c.Errorf("after the boot:\n%s", c.berth("admin", "device", "ls", "-o", "wide"))
	}
	c.berth("admin", "device", "forget", uuid(3))
	c.checkSerialsInEvents()
}

// checkSerialsInEvents searches the events by serial number after testReboot. The card that was GPU 0 has had the faults
// of the earlier tests.
func (c *testCluster) checkSerialsInEvents() {
	c.Helper()
	events := c.berth("events", "--last", "0", "-o", "wide")
	for _, want := range []string{
		`device.unhealthy .*driver lost contact with GPU 0.* 1320000000000 `,
		`device.replaced .* 1320000000002 `,
		`device.missing .* 1320000000003 `,
	} {
		if !regexp.MustCompile(want).MatchString(events) {
			c.Errorf("no event matches %q:\n%s", want, events)
		}
	}
}
