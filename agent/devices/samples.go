package devices

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/retry"
)

// A sample has the values of one GPU at one time, and the findings that these values show: a fault, which keeps runs
// away, and notices, which only inform operators. Some findings count only when several samples have confirmed them.
// This file takes samples, periodically and before each start, and stores the findings as the health of devices.

// noticesOfSamples is the source of the notices that samples show.
const noticesOfSamples = "sample"

// freshSamplesTimeout limits how long a run waits for the samples before its start.
const freshSamplesTimeout = 6 * time.Second

// judge has the findings of all GPUs, and lets only one sample happen at a time.
type judge struct {
	slot           chan struct{} // held during a sample, so that the samples are judged in their order
	begun          atomic.Uint64 // number of the latest sample
	judged         uint64        // number of the latest sample that has succeeded; guarded by slot
	waitingRuns    atomic.Int32  // runs that wait in checkFreshSamples
	recheckPlanned atomic.Bool

	mu   sync.Mutex
	gpus map[string]judgedGPU // by UUID
}

// judgedGPU has the findings of a GPU since the latest load of the driver and the latest `berth admin device clear`.
type judgedGPU struct {
	findings
	load    string
	cleared gpu.Epoch
}

// forget deletes the history of a GPU's findings, so that the next good reading also ends a flapping finding.
func (j *judge) forget(uuid string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.gpus, uuid)
}

// CheckSamples updates the health of devices from samples that begin after the call. Concurrent calls share a sample.
func (m *Manager) CheckSamples(ctx context.Context, inventory *gpu.Inventory) error {
	// The state of the NVLinks is in the inventory, so they are checked even if the sample fails. They are checked last,
	// because the sample shows whether they only wait for NVIDIA's fabric manager.
	defer m.checkLinks(inventory)
	j := &m.judge
	stale := j.begun.Load()
	select {
	case j.slot <- struct{}{}:
		defer func() { <-j.slot }()
	case <-ctx.Done():
		return fmt.Errorf("read GPU metrics: %w", ctx.Err())
	}

	if j.judged > stale { // another call has made a fresh sample meanwhile
		return nil
	}

	number := j.begun.Add(1)

	// After an error event, the driver needs some seconds to recommend a recovery action. For events before the time
	// settled, the recommendation in this reading is final.
	settled := (m.host.Boottime() - recoveryActionDelay).Milliseconds()
	list, err := m.cfg.GPU.Samples(ctx)
	if err != nil {
		return fmt.Errorf("read GPU metrics: %w", err)
	}

	j.judged = number
	samples := map[string]gpu.Sample{}
	for _, r := range list {
		if inventory.GPUOf(r.UUID) == r.UUID {
			r.Fault, r.Notices = m.judgeSample(&r)
			samples[r.UUID] = r
		}
	}

	for _, d := range inventory.Devices {
		r, isRead := samples[inventory.GPUOf(d.UUID)]
		_, hasAction := r.Values[gpu.RecoveryAction]
		m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) {
			if isRead {
				h.Sample = r.Fault
			}
			if isRead && d.Parent == "" {
				h.SetNotices(noticesOfSamples, r.Notices...)
			}
			h.Decide(hasAction, settled)
		})
	}

	m.checkSettings(inventory, samples)
	return nil
}

// judgeSample returns the steady fault and notices of a GPU after its next sample.
func (m *Manager) judgeSample(r *gpu.Sample) (gpu.Fault, []gpu.Notice) {
	j := &m.judge
	stored := m.host.Checkpoint.Health(r.UUID)
	load := m.driverLoadID()

	j.mu.Lock()
	defer j.mu.Unlock()

	g, known := j.gpus[r.UUID]
	if !known || g.load != load || g.cleared != stored.Cleared {
		g = judgedGPU{newFindings(stored.Sample, stored.Notices[noticesOfSamples]), load, stored.Cleared}
		j.gpus[r.UUID] = g
	}

	g.add(r, m.host.Boottime(), j.waitingRuns.Load() > 0)
	if g.hasUnconfirmed(func(*finding) bool { return true }) && !j.recheckPlanned.Swap(true) {
		time.AfterFunc(confirmTime/(confirmSamples-1), func() {
			j.recheckPlanned.Store(false)
			m.host.CheckNow()
		})
	}
	return g.result()
}

// checkFreshSamples updates the health of devices before the start of a program. If a wanted device shows a fault that
// isn't confirmed, checkFreshSamples reads again until the fault is confirmed or gone. Without an answer of the driver, the
// known health stays.
func (m *Manager) checkFreshSamples(ctx context.Context, inventory *gpu.Inventory, isWanted func(device string) bool) {
	ctx, cancel := context.WithTimeout(ctx, freshSamplesTimeout)
	defer cancel()

	m.judge.waitingRuns.Add(1)
	defer m.judge.waitingRuns.Add(-1)

	isInDoubt := func(d gpu.Info) bool {
		m.judge.mu.Lock()
		defer m.judge.mu.Unlock()
		return isWanted(d.UUID) && m.judge.gpus[inventory.GPUOf(d.UUID)].hasUnconfirmed(func(f *finding) bool { return !f.isNotice && f.reported != fabricStarting })
	}

	for ctx.Err() == nil {
		if err := m.CheckSamples(ctx, inventory); err != nil {
			m.warn("failed to check GPU health before starting a run", err)
			return
		}
		if !slices.ContainsFunc(inventory.Devices, isInDoubt) {
			return
		}
		retry.Sleep(ctx, quickConfirmTime/(confirmSamples-1), nil)
	}
}
