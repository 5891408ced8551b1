package devices

import (
	"time"

	"berth/gpu"
	"berth/internal/retry"
)

// delayedOrder is an order of the cluster that takes effect at a time on the boot clock. The epoch, a position in the
// Raft log, tells a new order from a repeated one.
type delayedOrder struct {
	epoch gpu.Epoch
	at    time.Duration
}

// setOrders stores the cluster's orders to test devices. A delay counts from the arrival of its order.
func (t *tester) setOrders(orders map[string]gpu.TestOrder) {
	if !t.isAutomatic() {
		return
	}

	t.mu.Lock()
	known := t.orders
	t.orders = map[string]delayedOrder{}
	for device, order := range orders {
		t.orders[device] = known[device]
		if known[device].epoch != order.Epoch {
			t.orders[device] = delayedOrder{order.Epoch, t.m.host.Boottime() + time.Duration(order.DelaySeconds)*time.Second}
			retry.Notify(t.wake)
		}
	}
	t.mu.Unlock()

	for device := range orders {
		t.refresh(device)
	}
}
