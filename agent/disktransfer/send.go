package disktransfer

import (
	"context"
	"io"
	"sync"
	"time"

	"berth/agent/locks"
	"berth/internal/chunks"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// A move waits for the last user of its volume. After lockTimeout the server calls again.
const (
	lockTimeout  = 5 * time.Second
	lockInterval = 50 * time.Millisecond
)

// ErrMoving is the error for users of a volume that moves away.
var ErrMoving = model.Errorf(model.CodeConflict, "volume is moving to another node").
	Advise("Try again when `berth volume ls` shows it on the new node")

// SendDisk implements model.DiskService.
func (s *Service) SendDisk(ctx context.Context, id string, base io.Reader, stream io.Writer) error {
	return s.call(ctx, orderKey{id, true}, func(ctx context.Context, o *order) error {
		volume, err := s.cfg.Volumes.Inspect(ctx, o.send.File)
		if err != nil {
			return err
		}

		list, err := chunks.Decode(readUntilDone(ctx, base), volume.SizeMiB)
		if err != nil {
			return err
		}

		// No mount can begin during a move (GuardedVolumes), and each mount that has begun earlier holds the lock.
		isUnlocked := func() bool { return !s.cfg.Locks.IsLocked(locks.Volume(volume.ID)) }
		var pause runtime.Pause
		if !o.send.IsMove {
			pause = s.endWithCall(ctx, s.cfg.PauseFor(volume.ID))
		} else if !retry.Poll(ctx, lockInterval, lockTimeout, isUnlocked) {
			return s.unavailable("volume is still in use")
		}

		s.cfg.Crash(CrashBeforeSend)
		if err := s.cfg.Volumes.Send(ctx, volume.ID, list, streamWriter{ctx, stream}, pause); err != nil {
			return err
		}

		s.cfg.Crash(CrashAfterSend)
		return nil
	})
}

// endWithCall returns a pause that ends with its call, even if the backup hangs in the kernel. For nil the result is nil.
func (s *Service) endWithCall(call context.Context, pause runtime.Pause) runtime.Pause {
	if pause == nil {
		return nil
	}

	return func(ctx context.Context) (func(), error) {
		resume, err := pause(ctx)
		if err != nil {
			return nil, err
		}

		s.cfg.Crash(CrashInPause)
		resume = sync.OnceFunc(resume)
		s.mu.Lock()
		defer s.mu.Unlock()

		if call.Err() == nil { // otherwise Run may be waiting already, and the backup ends by itself
			s.pauses.Go(func() {
				<-call.Done()
				resume()
			})
		}
		return resume, nil
	}
}

// EndBackup ends the calls that back up a volume. The server calls again later.
func (s *Service) EndBackup(volume string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, o := range s.orders {
		if key.isSend && !o.send.IsMove && o.send.File == volume {
			o.endCall(s.unavailable("the run is stopping"))
		}
	}
}

// CheckNotMoving returns ErrMoving if changes of a volume would be lost.
func (s *Service) CheckNotMoving(volume string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.orders {
		if o.send.IsMove && o.send.File == volume {
			return ErrMoving
		}
	}
	return nil
}

// GuardedVolumes returns the volumes for all other parts of the agent. They refuse to mount a volume that moves away.
func (s *Service) GuardedVolumes() runtime.Volumes { return guardedVolumes{s.cfg.Volumes, s} }

type guardedVolumes struct {
	runtime.Volumes
	service *Service
}

func (v guardedVolumes) Mount(ctx context.Context, spec runtime.VolumeSpec) (string, error) {
	if err := v.service.CheckNotMoving(spec.ID); err != nil {
		return "", err
	}
	return v.Volumes.Mount(ctx, spec)
}
