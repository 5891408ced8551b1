package devices

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"berth/gpu"
	"berth/internal/retry"
)

// sliceRepeatInterval is the time after which the agent executes an order again if the cluster still sends the order.
// The repetition changes nothing if the slice exists.
const sliceRepeatInterval = time.Minute

// slicer creates the MIG slices that the cluster orders, and stores the outcome of each order. All methods are safe for
// concurrent use.
type slicer struct {
	m       *Manager
	changed chan struct{} // wakes run

	mu      sync.Mutex
	wanted  map[string]gpu.SliceOrder // the cluster's current orders, by the UUID of the GPU
	results map[string]sliceResult    // of the latest order for each GPU
}

type sliceResult struct {
	order gpu.SliceOrder
	err   error
	at    time.Duration // on the boot clock
}

func (s *slicer) setOrders(wanted map[string]gpu.SliceOrder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wanted = wanted
	retry.Notify(s.changed)
}

// next returns the next order to carry out.
func (s *slicer) next(now time.Duration) (device string, order gpu.SliceOrder, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, device := range slices.Sorted(maps.Keys(s.wanted)) {
		order := s.wanted[device]
		if last := s.results[device]; last.order.Epoch != order.Epoch || now >= last.at+sliceRepeatInterval {
			return device, order, true
		}
	}
	return "", gpu.SliceOrder{}, false
}

func (s *slicer) setResult(device string, result sliceResult) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.results[device] = result
}

// addResults adds the results of the orders to an inventory. An order has succeeded when the driver lists the new
// slice.
func (s *slicer) addResults(inventory *gpu.Inventory) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range inventory.Sliceable {
		g := &inventory.Sliceable[i]
		result := s.results[g.UUID]
		if result.err != nil {
			g.Order, g.Error = result.order.Epoch, result.err.Error()
		} else if slices.ContainsFunc(inventory.Devices, func(d gpu.Info) bool {
			return d.Parent == g.UUID && d.Profile == result.order.Profile && d.MIGStart == result.order.Start
		}) {
			g.Order = result.order.Epoch
		}
	}
}

// run carries out the orders for MIG slices until ctx ends. The first order waits until the devices of all
// containers are known.
func (s *slicer) run(ctx context.Context) {
	for s.m.host.Runs.WaitUntilSynced(ctx) != nil {
		if ctx.Err() != nil {
			return
		}
	}
	for ctx.Err() == nil {
		device, order, ok := s.next(s.m.host.Boottime())
		if !ok {
			retry.Sleep(ctx, sliceRepeatInterval, s.changed)
			continue
		}
		err := s.makeSlice(ctx, device, order)
		if ctx.Err() != nil {
			return
		}
		// Try again after the reset, and report no failure: the cluster would then order no more slices on this GPU.
		if errors.Is(err, gpu.ErrResetting) {
			retry.Sleep(ctx, time.Second, nil)
			continue
		}
		if err != nil {
			s.m.warn("failed to create MIG slice", err, "device", device, "profile", order.Profile)
		}
		s.setResult(device, sliceResult{order, err, s.m.host.Boottime()})
		s.m.host.CheckNow()
	}
}

func (s *slicer) makeSlice(ctx context.Context, device string, order gpu.SliceOrder) error {
	// If a GPU test uses a slice that must be removed, wait for the end of the test.
	if slices.ContainsFunc(order.Remove, s.m.tester.isReserved) {
		if err := s.m.tester.lock(ctx); err != nil {
			return err
		}
		defer s.m.tester.unlock()
	}
	for _, slice := range order.Remove {
		if s.m.host.Checkpoint.IsDeviceHeld(slice) {
			return fmt.Errorf("%s is still in use by a run", slice)
		}
	}
	return s.m.cfg.GPU.MakeSlice(ctx, device, order)
}
