package disktransfer

import (
	"context"
	"errors"
	"fmt"
	"io"

	"berth/model"
	"berth/runtime"
)

// ListReceived implements model.DiskService.
func (s *Service) ListReceived(ctx context.Context, file string, list io.Writer) error {
	return s.call(ctx, orderKey{id: file}, func(ctx context.Context, _ *order) error {
		return s.cfg.Volumes.ListReceived(ctx, file, streamWriter{ctx, list})
	})
}

// ReceiveDisk implements model.DiskService. It writes stream to the incoming volume, which is complete if the call
// succeeds.
func (s *Service) ReceiveDisk(ctx context.Context, file string, stream io.Reader) error {
	return s.call(ctx, orderKey{id: file}, func(ctx context.Context, o *order) error {
		o.receivers.Add(1)
		defer o.receivers.Add(-1)

		if err := s.cfg.SaveLabel(o.receive); err != nil {
			return fmt.Errorf("save volume owner: %w", err)
		}

		s.cfg.Crash(CrashBeforeReceive)
		spec := runtime.VolumeSpec{ID: file, SizeMiB: o.receive.Label.SizeMiB}
		if err := s.cfg.Volumes.Receive(ctx, spec, readUntilDone(ctx, stream), o.receivedMiB.Store); err != nil {
			return err
		}

		s.cfg.Crash(CrashAfterReceive) // test hook
		return nil
	})
}

// ReceiveStatus implements model.DiskService. It returns how much of the volume has arrived, and whether the volume is
// complete.
func (s *Service) ReceiveStatus(ctx context.Context, file string) (model.ReceiveStatus, error) {
	s.mu.Lock()
	o, err := s.findOrder(orderKey{id: file})
	s.mu.Unlock()
	if err != nil {
		return model.ReceiveStatus{}, err
	}

	// A volume shows up before it's durable, so it isn't complete while ReceiveDisk is still running.
	volume, err := s.cfg.Volumes.Inspect(ctx, file)
	if errors.Is(err, runtime.ErrNotFound) || o.receivers.Load() > 0 {
		return model.ReceiveStatus{MiB: o.receivedMiB.Load()}, nil
	}
	if err != nil {
		return model.ReceiveStatus{MiB: volume.DiskMiB}, s.toAPIError(ctx, err)
	}
	return model.ReceiveStatus{MiB: volume.DiskMiB, IsComplete: true}, nil
}
