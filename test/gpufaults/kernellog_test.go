package gpufaults

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// xidRecord returns the text with which the driver logs an Xid error of the GPU with an index.
func xidRecord(index, code int) string {
	return fmt.Sprintf("NVRM: Xid (PCI:0000:%02x:00): %d, pid=7, name=python, Ch 00000008", 7+8*index, code)
}

// TestKernelLog checks errors that only the kernel's log has: while berthd is down, in a storm, and of an NVSwitch.
func TestKernelLog(t *testing.T) {
	c := newHosts(t, 1)
	host := c.first()
	c.must(host.Driver().Control("gpus=4", "nvswitch=1"))
	c.must(c.rack.FormCluster(c.Context(), 1))
	c.must(c.rack.WaitNodes(c.Context(), 1))
	restart := func(records ...string) {
		host.Kill()
		c.must(host.Driver().Log(records...))
		c.must(host.Start())
		c.must(c.rack.WaitNodes(c.Context(), 1))
	}
	restart(xidRecord(0, 119), xidRecord(1, 31))
	c.eventually("unhealthy broken xid_119", func() string { return c.health(0) })
	c.berth("admin", "device", "clear", uuid(0))
	c.eventually("healthy", func() string { return c.health(0) })

	restart()
	storm := slices.Repeat([]string{xidRecord(2, 13), xidRecord(2, 94), xidRecord(2, 48), xidRecord(2, 95)}, 6000)
	c.must(host.Driver().Log(append(storm, "nvidia-nvswitch1: SXid (PCI:0000:c9:00.0): 20034, Fatal, Link 35 LTSSM Fault Up")...))
	c.eventually("unhealthy broken sxid_20034", func() string { return c.health(3) })
	c.eventually("healthy, healthy, unhealthy broken xid_48", func() string { return c.health(0) + ", " + c.health(1) + ", " + c.health(2) })
	if n := strings.Count(host.Log(), "(Xid 48)"); n > 5 {
		c.Errorf("berthd has logged the storm %d times", n)
	}
}
