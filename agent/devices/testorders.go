package devices

import (
	"time"

	"berth/gpu"
	"berth/internal/retry"
)

// delayedOrder is a test order, the cluster's request to test a device, along with the time at which it takes effect.
type delayedOrder struct {
	epoch gpu.Epoch     // the request's position in the Raft log, which tells a new one from a repeat
	at    time.Duration // when it takes effect, on the boot clock
}

// setOrders stores the cluster's requests to test devices. Each request's delay starts when it first arrives.
func (t *tester) setOrders(orders map[string]gpu.TestOrder) {
	if !t.isAutomatic() {
		return
	}

	t.mu.Lock()
	previous := t.orders
	t.orders = map[string]delayedOrder{}
	for device, order := range orders {
		if previous[device].epoch == order.Epoch { // a repeat keeps its original time
			t.orders[device] = previous[device]
			continue
		}

		delay := time.Duration(order.DelaySeconds) * time.Second
		t.orders[device] = delayedOrder{epoch: order.Epoch, at: t.m.host.Boottime() + delay}
		retry.Notify(t.wake)
	}
	t.mu.Unlock()

	// Mark the devices whose orders are already due as waiting for a test.
	for device := range orders {
		t.refresh(device)
	}
}
