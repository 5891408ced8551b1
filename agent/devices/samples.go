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
// runs, and notices, which only inform operators. Each such problem is tracked as a finding, and some findings count
// only after several samples have confirmed them.

// sampleNotices is the key in DeviceHealth.Notices for notices that come from samples.
const sampleNotices = "sample"

// freshSamplesTimeout limits how long a run waits for fresh samples before it starts.
const freshSamplesTimeout = 6 * time.Second

// judge holds the findings for all GPUs, and makes sure that only one round of samples is taken at a time.
type judge struct {
	// sampling is held for each round, so that samples are evaluated in order.
	sampling chan struct{}
	// started is the sequence number of the latest round to start.
	started atomic.Uint64
	// judged is the sequence number of the latest round to succeed. It's guarded by sampling.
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
	driverLoadID string    // identifies the boot and driver load
	cleared      gpu.Epoch // log position of the last `berth admin device clear`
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
	lastStaleRound := j.started.Load() // rounds up to this one started before this call
	select {
	case j.sampling <- struct{}{}:
		defer func() { <-j.sampling }()
	case <-ctx.Done():
		return fmt.Errorf("read GPU metrics: %w", ctx.Err())
	}

	if j.judged > lastStaleRound { // another call took fresh samples while this one was waiting
		return nil
	}
	round := j.started.Add(1)

	// After a GPU error, the driver needs a few seconds to recommend a recovery action, such as a reset. So these
	// samples are conclusive only for errors up to settledMS, in milliseconds since boot.
	settledMS := (m.host.Boottime() - recoveryActionDelay).Milliseconds()
	list, err := m.cfg.GPU.Samples(ctx)
	if err != nil {
		return fmt.Errorf("read GPU metrics: %w", err)
	}
	j.judged = round
	m.applySamples(inventory, list, settledMS)
	return nil
}

// applySamples updates the health of every device from one round of samples. See CheckSamples for settledMS.
func (m *Manager) applySamples(inventory *gpu.Inventory, list []gpu.Sample, settledMS int64) {
	// Replace the problems that each whole GPU shows in this one sample with those that count across samples.
	samples := map[string]gpu.Sample{}
	for _, sample := range list {
		if isWholeGPU := inventory.GPUOf(sample.UUID) == sample.UUID; isWholeGPU {
			sample.Fault, sample.Notices = m.judgeSample(&sample)
			samples[sample.UUID] = sample
		}
	}

	// Store them. A MIG device (a partition of a GPU, which has a Parent) shares its GPU's fault, but not its notices.
	for _, d := range inventory.Devices {
		sample, sampled := samples[inventory.GPUOf(d.UUID)]
		_, hasAction := sample.Values[gpu.RecoveryAction]
		m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) {
			if sampled {
				h.Sample = sample.Fault
			}
			if sampled && d.Parent == "" {
				h.SetNotices(sampleNotices, sample.Notices...)
			}
			h.Decide(hasAction, settledMS) // settles any fault that was waiting for a recovery action
		})
	}

	m.checkSettings(inventory, samples)
}

// judgeSample adds a sample to a GPU's findings, and returns the resulting stable fault and notices.
func (m *Manager) judgeSample(sample *gpu.Sample) (gpu.Fault, []gpu.Notice) {
	j := &m.judge
	stored := m.host.Checkpoint.Health(sample.UUID)
	load := m.driverLoadID()

	j.mu.Lock()
	defer j.mu.Unlock()

	g, known := j.gpus[sample.UUID]
	if !known || g.driverLoadID != load || g.cleared != stored.Cleared {
		g = judgedGPU{
			findings:     newFindings(stored.Sample, stored.Notices[sampleNotices]),
			driverLoadID: load,
			cleared:      stored.Cleared,
		}
		j.gpus[sample.UUID] = g
	}

	urgent := j.waitingRuns.Load() > 0
	g.add(sample, m.host.Boottime(), urgent)
	if g.hasUnconfirmed(func(*finding) bool { return true }) {
		m.planRecheck()
	}
	return g.result()
}

// planRecheck schedules an extra sample to confirm a finding, unless one is already scheduled.
func (m *Manager) planRecheck() {
	if alreadyPlanned := m.judge.recheckPlanned.Swap(true); alreadyPlanned {
		return
	}

	const interval = confirmTime / (confirmSamples - 1)
	time.AfterFunc(interval, func() {
		m.judge.recheckPlanned.Store(false)
		m.host.CheckNow()
	})
}

// checkFreshSamples updates device health right before a run or test starts. If a wanted device shows an unconfirmed
// fault, it keeps sampling until the fault is confirmed or gone. If the driver doesn't answer, nothing changes.
func (m *Manager) checkFreshSamples(ctx context.Context, inventory *gpu.Inventory, isWanted func(device string) bool) {
	ctx, cancel := context.WithTimeout(ctx, freshSamplesTimeout)
	defer cancel()

	m.judge.waitingRuns.Add(1)
	defer m.judge.waitingRuns.Add(-1)

	// An NVSwitch fabric that's still starting after a boot is normal, so don't wait for that to be confirmed.
	isFault := func(f *finding) bool { return !f.isNotice && f.reported != fabricStarting }
	isInDoubt := func(d gpu.Info) bool {
		m.judge.mu.Lock()
		defer m.judge.mu.Unlock()
		return isWanted(d.UUID) && m.judge.gpus[inventory.GPUOf(d.UUID)].hasUnconfirmed(isFault)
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
