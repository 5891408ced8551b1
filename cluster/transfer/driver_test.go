package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/internal/chunks"
	"berth/internal/resume"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

const forever = 1000 * time.Hour

var errBusy = model.Errorf(model.CodeUnavailable, "it is busy")

// failing lets a step fail for some time after its first call.
func failing(step string, err error, duration time.Duration) fault {
	var first time.Time
	return func(_ context.Context, _, at string, _ *chunks.Writer) error {
		if at == step && first.IsZero() {
			first = time.Now()
		}
		if at == step && time.Since(first) < duration {
			return err
		}
		return nil
	}
}

func hanging(node, step string, duration time.Duration) fault {
	return func(ctx context.Context, on, at string, _ *chunks.Writer) error {
		if on == node && at == step {
			retry.Sleep(ctx, duration, nil)
		}
		return ctx.Err()
	}
}

func pretendProgress(ctx context.Context, _, _ string, w *chunks.Writer) error {
	for w != nil && retry.Sleep(ctx, time.Minute, nil) {
		w.KeepAlive()
	}
	return ctx.Err()
}

// interrupting ends the first attempts after a minute and a chunk each.
func interrupting(times int) fault {
	return func(_ context.Context, _, at string, w *chunks.Writer) error {
		if at != "send" || times == 0 {
			return nil
		}
		times--
		data := bytes.Repeat([]byte{byte(100 + times)}, chunks.Size)
		time.Sleep(time.Minute)
		if err := w.Put(1, chunks.SumOf(data), data); err != nil {
			return err
		}
		return errBusy
	}
}

func TestProgressNeverCountsAsFailure(t *testing.T) {
	runLab(t, interrupting(25), func(l *lab) {
		l.move("nb", "b")
		if time.Sleep(26 * time.Minute); l.volume("nb").Node != "b" {
			l.Errorf("the move hasn't finished: %+v", l.volume("nb").MoveFailure)
		}
	})
}

func noFault(context.Context, string, string, *chunks.Writer) error { return nil }

func TestMove(t *testing.T) {
	for name, c := range map[string]struct {
		fault   fault
		within  time.Duration
		failure string
	}{
		"plain":            {noFault, time.Second, ""},
		"resumed":          {failing("send", errBusy, 110*time.Second), 2 * time.Minute, ""},
		"answer is lost":   {failing("answer", errBusy, forever), time.Second, ""},
		"slow listing":     {hanging("b", "list", 4*time.Minute), 5 * time.Minute, ""},
		"slow check":       {hanging("b", "answer", 4*time.Minute), 5 * time.Minute, ""},
		"target is busy":   {failing("list", errBusy, forever), 130 * time.Second, "node b: it is busy"},
		"target is full":   {failing("receive", errors.New("no space"), forever), time.Second, "node b: no space"},
		"source fails":     {failing("send", errors.New("bad \x1bsector"), forever), time.Second, "node a: bad ?sector"},
		"source hangs":     {hanging("a", "send", forever), 121 * time.Second, "transfer from node a to node b stalled"},
		"target hangs":     {hanging("b", "receive", forever), 121 * time.Second, "stalled"},
		"check never ends": {hanging("b", "answer", forever), 6 * time.Minute, "stalled"},
		"endless stream":   {pretendProgress, baseTaskTimeout + volumeChunks*resume.MaxTimePerMiB + time.Second, "timed out after"},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, c.fault, func(l *lab) {
				l.move("nb", "b")
				time.Sleep(c.within)
				l.stopDrivers()
				v := l.volume("nb")
				if c.failure == "" && (v.Node != "b" || l.received != volumeChunks) ||
					c.failure != "" && (v.Node != "a" || v.MoveFailure == nil || !strings.Contains(v.MoveFailure.Message, c.failure)) {
					l.Errorf("the volume is on %s after %d chunks: %+v", v.Node, l.received, v.MoveFailure)
				}
			})
		})
	}
}

func TestHangingNodeBlocksNoOthers(t *testing.T) {
	runLab(t, hanging("b", "list", forever), func(l *lab) {
		for i := range maxDiskTasks[kindMove] {
			l.addVolume(fmt.Sprint("other", i), "a")
			l.move(fmt.Sprint("other", i), "b")
		}
		time.Sleep(time.Second)
		l.move("nb", "c")
		if time.Sleep(time.Second); l.volume("nb").Node != "c" {
			l.Error("the move waits")
		}
	})
}

func TestWorkEndsWithItsRow(t *testing.T) {
	var calls chan context.Context
	runLab(t, func(ctx context.Context, _, _ string, _ *chunks.Writer) error {
		calls <- ctx
		<-ctx.Done()
		return ctx.Err()
	}, func(l *lab) {
		calls = make(chan context.Context)
		l.move("nb", "b")
		call := <-calls
		l.move("nb", "a")
		if time.Sleep(time.Second); call.Err() == nil || l.volume("nb").MoveFailure != nil {
			l.Error("the canceled move goes on, or has failed")
		}
	})
}

func (l *lab) storedChunks() []string {
	files, _ := filepath.Glob(l.keptDir + "/volumes/*/chunks/*/*")
	return files
}

// damageFirstBackup waits for the automatic backup, and deletes one of its chunks.
func (l *lab) damageFirstBackup() *model.Backup {
	time.Sleep(6 * time.Minute)
	first := state.LastBackup(l.View(), l.volume("nb").ID)
	if first == nil || len(l.storedChunks()) != volumeChunks {
		l.Fatalf("there is no backup: %+v", state.BackupFailure(l.View(), l.volume("nb").Subject()))
	}
	os.Remove(l.storedChunks()[0])
	return first
}

func TestDamagedBackupIsReplacedDespiteRestarts(t *testing.T) {
	runLab(t, noFault, func(l *lab) {
		first := l.damageFirstBackup()
		for range 12 {
			l.stopDrivers()
			time.Sleep(100 * time.Minute)
			l.startDrivers()
			time.Sleep(20 * time.Minute)
		}
		if problem := l.View().Backup(first.ID).Problem; !strings.Contains(problem, "node b") || state.LastBackup(l.View(), first.Subject.ID) == nil {
			l.Fatalf("the problem is %q, or there is no new backup", problem)
		}
		l.apply(&state.RemoveBackup{ID: first.ID})
		if time.Sleep(time.Second); l.View().Backup(first.ID) != nil || len(l.storedChunks()) != volumeChunks {
			l.Errorf("after the deletion the store has %q", l.storedChunks())
		}
	})
}

func TestRestoreFindsDamage(t *testing.T) {
	runLab(t, noFault, func(l *lab) {
		first := l.damageFirstBackup()
		l.apply(&state.ShowBackup{ID: first.ID})
		if time.Sleep(time.Second); l.View().Backup(first.ID).IsUsable() || len(slices.Collect(l.View().IncomingVolumes())) > 0 {
			l.Error("the backup counts as usable, or the restore goes on")
		}
	})
}

func TestFailedBackupLeavesNothing(t *testing.T) {
	runLab(t, failing("send", errors.New("bad sector"), forever), func(l *lab) {
		time.Sleep(6 * time.Minute)
		if f := state.BackupFailure(l.View(), l.volume("nb").Subject()); f == nil || f.Message != "node a: bad sector" || len(l.storedChunks()) > 0 {
			l.Errorf("the failure is %+v, and the store has %q", f, l.storedChunks())
		}
	})
}
