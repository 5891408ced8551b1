package disktransfer

import (
	"context"
	"errors"
	"fmt"
	"io"

	"berth/model"
	"berth/runtime"
)

// This file is the receiving end of a move or restore. The cluster schedules one with a model.ReceiveInstruction,
// whose File field is the ID that the incoming volume has on this node. The methods here take that ID, and use it to
// find both the scheduled transfer and the volume.

// ListReceived implements model.DiskService. It lists the chunks that have already arrived, so that an interrupted
// transfer can resume.
func (s *Service) ListReceived(ctx context.Context, volumeID string, list io.Writer) error {
	return s.call(ctx, transferKey{id: volumeID}, func(ctx context.Context, _ *transfer) error {
		return s.cfg.Volumes.ListReceived(ctx, volumeID, streamWriter{ctx, list})
	})
}

// ReceiveDisk implements model.DiskService. It writes stream to the incoming volume, which is complete if the call
// succeeds.
func (s *Service) ReceiveDisk(ctx context.Context, volumeID string, stream io.Reader) error {
	return s.call(ctx, transferKey{id: volumeID}, func(ctx context.Context, t *transfer) error {
		t.receivers.Add(1)
		defer t.receivers.Add(-1)

		if err := s.cfg.SaveLabel(t.receive); err != nil {
			return fmt.Errorf("save volume owner: %w", err)
		}

		s.cfg.Crash(CrashBeforeReceive) // test hook
		spec := runtime.VolumeSpec{ID: volumeID, SizeMiB: t.receive.Label.SizeMiB}
		if err := s.cfg.Volumes.Receive(ctx, spec, readUntilDone(ctx, stream), t.receivedMiB.Store); err != nil {
			return err
		}

		s.cfg.Crash(CrashAfterReceive) // test hook
		return nil
	})
}

// ReceiveStatus implements model.DiskService. It returns how much of the volume has arrived, and whether the volume is
// complete.
func (s *Service) ReceiveStatus(ctx context.Context, volumeID string) (model.ReceiveStatus, error) {
	s.mu.Lock()
	t, err := s.findTransfer(transferKey{id: volumeID})
	s.mu.Unlock()
	if err != nil {
		return model.ReceiveStatus{}, err
	}

	// Inspect can find a volume before its data is durable, so don't report it as complete while a ReceiveDisk call is
	// still running.
	volume, err := s.cfg.Volumes.Inspect(ctx, volumeID)
	if errors.Is(err, runtime.ErrNotFound) || t.receivers.Load() > 0 {
		return model.ReceiveStatus{MiB: t.receivedMiB.Load()}, nil
	}
	if err != nil {
		return model.ReceiveStatus{MiB: volume.DiskMiB}, s.toAPIError(ctx, err)
	}
	return model.ReceiveStatus{MiB: volume.DiskMiB, IsComplete: true}, nil
}
