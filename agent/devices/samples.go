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

// This file samples the GPUs, both periodically and before each run starts, and stores what it finds as device health.
// A sample holds one GPU's measurements at one time, along with the problems that they show: a fault, which blocks
// runs, and notices, which only inform operators. Some problems count only after several samples have confirmed them.

// noticesOfSamples is the key in DeviceHealth.Notices for notices that come from samples.
const noticesOfSamples = "sample"

// freshSamplesTimeout limits how long a run waits for fresh samples before it starts.
const freshSamplesTimeout = 6 * time.Second

// judge holds the findings for all GPUs, and makes sure that only one round of samples is taken at a time.
type judge struct {
	// slot is held while sampling, so that samples are evaluated in order.
	slot chan struct{}
	// begun is the sequence number of the latest round to start.
	begun atomic.Uint64
	// judged is the sequence number of the latest round to succeed. It's guarded by slot.
	judged uint64
	// waitingRuns counts the callers waiting in checkFreshSamples.
	waitingRuns atomic.Int32
	// recheckPlanned is set while an extra sample is scheduled to confirm a finding.
	recheckPlanned atomic.Bool

	mu   sync.Mutex
	gpus map[string]judgedGPU // keyed by UUID
}

// judgedGPU holds a GPU's findings since the driver was last loaded or `berth admin device clear` was last run.
type judgedGPU struct {
	findings
	load    string // the driver load ID
	cleared gpu.Epoch
}

// forget deletes a GPU's history, so that the next good sample clears even a flapping finding.
func (j *judge) forget(uuid string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.gpus, uuid)
}

// CheckSamples updates device health from samples taken after the call starts. Concurrent calls may share samples.
func (m *Manager) CheckSamples(ctx context.Context, inventory *gpu.Inventory) error {
	// NVLink state comes from the inventory, so check it even if sampling fails. Check it last, because the samples
	// show whether the links are only waiting for Fabric Manager.
	defer m.checkLinks(inventory)

	j := &m.judge
	stale := j.begun.Load()
	select {
	case j.slot <- struct{}{}:
		defer func() { <-j.slot }()
	case <-ctx.Done():
		return fmt.Errorf("read GPU metrics: %w", ctx.Err())
	}

	if j.judged > stale { // another call took fresh samples while this one was waiting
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

	// Store them. MIG devices share their GPU's fault, but not its notices.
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

// judgeSample adds a sample to a GPU's findings, and returns the resulting stable fault and notices.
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
