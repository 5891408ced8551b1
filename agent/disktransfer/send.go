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

// A move waits up to lockTimeout for its volume to be unlocked. After that it fails, and the server tries again.
const (
	lockTimeout  = 5 * time.Second
	lockInterval = 50 * time.Millisecond
)

// ErrMoving is returned for attempts to use a volume that's being moved to another node.
var ErrMoving = model.Errorf(model.CodeConflict, "volume is moving to another node").
	Advise("Try again when `berth volume ls` shows it on the new node")

// SendDisk implements model.DiskService. It sends a volume for a move or a backup, where id identifies the cluster's
// model.SendInstruction. It reads from base the list of chunks that the destination already has, and writes only the
// differences to stream.
func (s *Service) SendDisk(ctx context.Context, id string, base io.Reader, stream io.Writer) error {
	return s.call(ctx, transferKey{id: id, isSend: true}, func(ctx context.Context, t *transfer) error {
		volume, err := s.cfg.Volumes.Inspect(ctx, t.send.File)
		if err != nil {
			return err
		}

		baseChunks, err := chunks.Decode(readUntilDone(ctx, base), volume.SizeMiB)
		if err != nil {
			return err
		}

		var pause runtime.Pause
		if t.send.IsMove {
			// Wait until nothing can write to the volume. GuardedVolumes refuses new mounts during a move, and any
			// earlier mount holds the lock.
			unlocked := retry.Poll(ctx, lockInterval, lockTimeout, func() bool {
				return !s.cfg.Locks.IsLocked(locks.Volume(volume.ID))
			})
			if !unlocked {
				return s.unavailable("volume is still in use")
			}
		} else {
			// A backup doesn't wait for the volume's container to exit, but may pause it.
			pause = s.resumeWhenDone(ctx, s.cfg.PauseFor(volume.ID))
		}

		s.cfg.Crash(CrashBeforeSend) // test hook
		if err := s.cfg.Volumes.Send(ctx, volume.ID, baseChunks, streamWriter{ctx, stream}, pause); err != nil {
			return err
		}

		s.cfg.Crash(CrashAfterSend) // test hook
		return nil
	})
}

// resumeWhenDone wraps pause, which Volumes.Send calls to freeze the container that's using the volume. The wrapper
// also resumes the container as soon as callCtx is done, even if the backup is stuck in the kernel. resumeWhenDone
// returns nil if pause is nil.
func (s *Service) resumeWhenDone(callCtx context.Context, pause runtime.Pause) runtime.Pause {
	if pause == nil {
		return nil
	}

	return func(ctx context.Context) (func(), error) {
		resume, err := pause(ctx)
		if err != nil {
			return nil, err
		}

		s.cfg.Crash(CrashInPause) // test hook

		// Both Volumes.Send and the goroutine below may call resume.
		resume = sync.OnceFunc(resume)

		s.mu.Lock()
		defer s.mu.Unlock()

		// Start the goroutine only while the call is active. After that, Run may already be waiting on s.pauses, and
		// the backup will stop by itself.
		if callCtx.Err() == nil {
			s.pauses.Go(func() {
				<-callCtx.Done()
				resume()
			})
		}
		return resume, nil
	}
}

// EndBackup cancels any backup of the volume that's in progress, which resumes the container if the backup has paused
// it. The server retries the backup later.
func (s *Service) EndBackup(volume string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, t := range s.transfers {
		if key.isSend && !t.send.IsMove && t.send.File == volume {
			t.cancelCall(s.unavailable("the run is stopping"))
		}
	}
}

// CheckNotMoving returns ErrMoving if a volume is being moved, in which case any changes to it would be lost.
func (s *Service) CheckNotMoving(volume string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.transfers {
		if t.send.IsMove && t.send.File == volume {
			return ErrMoving
		}
	}
	return nil
}

// GuardedVolumes returns the runtime.Volumes that the rest of the agent should use. It refuses to mount a volume that's
// being moved to another node.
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
