package agent

import (
	"context"
	"path/filepath"

	"berth/agent/gc"
	"berth/model"
)

// newCollector creates the garbage collector, which deletes the volumes, logs and images that are no longer needed.
func (a *Agent) newCollector() *gc.Collector {
	return gc.New(gc.Config{
		LogDir:        filepath.Join(a.cfg.Dir, "logs"),
		NoticeDir:     a.noticesDir(),
		Runtime:       a.cfg.Runtime,
		Volumes:       a.cfg.Volumes,
		Networks:      a.cfg.Networks,
		Locks:         a.locks,
		Runs:          nodeRuns{a},
		Boottime:      a.cfg.Boottime,
		Log:           a.cfg.Log,
		Images:        a.cfg.Images,
		MaxLogBytes:   a.cfg.MaxLogBytes,
		Instructions:  a.deletionInstructions,
		Unlocked:      a.retryWaitingRuns,
		Mounted:       a.linkPendingOutputs,
		Unmounted:     a.reportIdleVolume,
		Crash:         a.cfg.Crash,
		RemoveUploads: a.removeUploads,
		IsOnlyNode:    a.cfg.IsOnlyNode,
		ImagesChanged: func(ctx context.Context) {
			if _, err := a.images.Refresh(ctx); err != nil {
				a.warn("failed to list images", err)
			}
		},
		Report: func(r model.Report) {
			removeVolumeLabels(a.cfg.Dir, r) // deleted volumes no longer need a record of their owners
			a.reports.Add(r)
		},
		Guard: a.cfg.Guard,
	})
}

// deletionInstructions returns what the cluster wants deleted. The second result is false until the agent has both
// received its assignments and listed its containers, since until then anything might still be in use.
func (a *Agent) deletionInstructions() (gc.Instructions, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	instructions := gc.Instructions{
		Volumes:         a.view.volumesToDelete,
		Trims:           a.view.volumesToTrim,
		Logs:            a.view.logsToDelete,
		Images:          a.view.imagesToDelete,
		WithdrawnImages: a.view.withdrawnImages,
		PinnedImages:    a.view.pinnedImages,
	}
	return instructions, a.view.received && a.containersListed
}
