package gpufaults

import (
	"fmt"
	"slices"
	"testing"
)

// gpus is the largest number of GPUs of the stub.
const gpus = 16

// severities has the expected health of a GPU after each Xid error on a driver without recovery actions.
var severities = []struct {
	want string
	xids []int
}{
	{"healthy", []int{13, 31, 43, 45, 63, 68, 69, 94, 144, 150}},
	{"unhealthy worn", []int{74}},
	{"unhealthy broken", []int{46, 48, 62, 64, 79, 95, 109, 119, 120, 142, 155, 159}},
	{"unhealthy node", []int{151}},
}

// TestFaultsOfOneHost changes the GPUs of one host while its berthd runs.
func TestFaultsOfOneHost(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.within("one GPU fails", testOneGPUFails)
	c.within("MIG", testMIG)
	c.within("a stranger and a consumer card", testForeignProcess)
	c.within("new driver", testNewDriver)
	c.within("reboot", testReboot) // only a host that boots may have fewer GPUs than before
	c.within("Xid errors", testXids)
	c.within("recovery actions", testRecoveryActions)
	c.within("runs", testRuns)
	c.within("eviction", testEviction)
}

// testXids sends the errors to different GPUs, as many at a time as there are GPUs.
func testXids(c *testCluster) {
	c.control(fmt.Sprint("gpus=", gpus))
	c.eventually("listed", func() string {
		if c.devices(c.first())[uuid(gpus-1)] == nil {
			return "not listed"
		}
		return "listed"
	})
	var wanted []string // by GPU
	for _, s := range severities {
		for _, code := range s.xids {
			if len(wanted) == gpus {
				c.checkAndClear(wanted)
				wanted = nil
			}
			c.must(c.first().Driver().SendXid(c.Context(), len(wanted), code))
			if s.want == "healthy" {
				wanted = append(wanted, s.want)
			} else {
				wanted = append(wanted, fmt.Sprintf("%s xid_%d", s.want, code))
			}
		}
	}
	c.checkAndClear(wanted)
}

// checkAndClear waits until the GPUs have the wanted health, and ends their faults as an operator. The last error must
// be a fault: berthd handles the errors in their order, so that the other GPUs have their final health then.
func (c *testCluster) checkAndClear(wanted []string) {
	c.Helper()
	for card, want := range slices.Backward(wanted) {
		took := c.eventually(want, func() string { return c.health(card) })
		if card == len(wanted)-1 {
			c.Logf("an operator sees %q after %s", want, took)
		}
	}
	for card, want := range wanted {
		if want != "healthy" {
			c.berth("admin", "device", "clear", uuid(card))
			c.eventually("healthy", func() string { return c.health(card) })
		}
	}
}

// testRecoveryActions checks a driver that recommends an action for each GPU. The action alone decides.
func testRecoveryActions(c *testCluster) {
	lines := []string{fmt.Sprint("gpus=", gpus), "recovery_action=0", "remap_failed@8=1"}
	wants := map[int]string{0: "healthy", 8: "unhealthy broken row_remap_failed"}
	for action, want := range map[int]string{1: "broken", 2: "broken", 3: "worn", 4: "broken", 5: "broken", 6: "broken", 7: "broken"} {
		lines = append(lines, fmt.Sprintf("recovery_action@%d=%d", action, action))
		wants[action] = "unhealthy " + want + " recovery_action"
	}
	c.control(lines...)
	for card, want := range wants {
		c.eventually(want, func() string { return c.health(card) })
	}
	c.control(lines[0], "recovery_action=0")
	for card := range wants {
		c.eventually("healthy", func() string { return c.health(card) })
	}
}
