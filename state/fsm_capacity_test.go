package state

import "testing"

// TestRealCapacity checks the limits that other tests lower, and that a snapshot doesn't carry lowered ones.
func TestRealCapacity(t *testing.T) {
	lowered := New()
	lowered.SetTestCapacity(func(c *Capacity) { *c = Capacity{} })
	for _, v := range []View{New().View(), restored(t, lowered).View()} {
		expectEqual(t, "events", capacityOf(v).Events, 10_000)
		expectEqual(t, "held logs", capacityOf(v).HeldLogs, 100)
		for kind, mib := range map[spaceKind]int64{spaceObjects: 64, spaceProjects: 16, spaceRuns: 256, spaceHistory: 1024, spaceRequests: 128} {
			expectEqual(t, kind, spaceLimitOf(v, kind).bytes, mib<<20)
		}
	}
}
