package nvml

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/gpu"
)

// TestSlowGPUs lists eight GPUs that take as long as the limit for one GPU, or a little
// longer.
func TestSlowGPUs(t *testing.T) {
	for _, test := range []struct {
		name    string
		each    time.Duration // of the second GPU
		working bool
	}{
		{"at the limit", time.Minute - time.Millisecond, true},
		{"one is too slow", time.Minute + time.Millisecond, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := NewDriver(Config{Root: t.TempDir()})
				input, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
				if err != nil {
					t.Fatal(err)
				}
				c := &child{cmd: &exec.Cmd{Process: &os.Process{Pid: -1}}, stdin: input, failed: make(chan struct{}), pending: map[uint64]*pendingRequest{},
					onStepEnd: func(step, time.Duration) {}}
				d.child = c
				ended := make(chan error, 1)
				go func() {
					_, err := d.exchange(c, methodInventory, nil)
					ended <- err
				}()
				synctest.Wait()
				for index := range 8 {
					c.handle(response{ID: 1, Step: &step{GPU: index, IsWaking: true}})
					if index == 1 {
						time.Sleep(test.each)
					} else {
						time.Sleep(time.Minute - time.Millisecond)
					}
				}
				c.handle(response{ID: 1, Result: json.RawMessage("{}")})
				err = <-ended
				if test.working && err != nil {
					t.Errorf("error %v", err)
				}
				if fault := d.devices.failed[1]; !test.working &&
					(!errors.Is(err, errReplaced) || len(d.devices.failed) != 1 || !strings.Contains(fault.fault.Message, "within 1m")) {
					t.Errorf("error %v, failed GPUs %v", err, d.devices.failed)
				}
			})
		})
	}
}

// TestStartingDriver checks that the inventory says why it waits, and doesn't lose an
// answer that comes late.
func TestStartingDriver(t *testing.T) {
	s := newStub(t, "new")
	s.cfg.CallTimeout, s.cfg.WatchInterval = 300*time.Millisecond, time.Hour // the long interval keeps the start from counting as slow
	s.control("wake_ms=100", "gpus=8")
	d := s.open()
	if _, err := d.Inventory(t.Context()); !errors.Is(err, gpu.ErrStarting) {
		t.Fatalf("error %v", err)
	}
	eventually(t, "all GPUs are listed", func() bool {
		inventory, err := d.Inventory(t.Context())
		return err == nil && len(inventory.Devices) == 8
	})
}
