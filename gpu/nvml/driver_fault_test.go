package nvml

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"berth/gpu"
)

// attachChild gives a Driver a child without a process.
func attachChild(t *testing.T, d *Driver, hasListed bool) *child {
	t.Helper()
	input, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = input.Close() }) // a failure of the child closes the file too
	d.child = &child{cmd: &exec.Cmd{Process: &os.Process{Pid: -1}}, stdin: input, failed: make(chan struct{}), pending: map[uint64]*pendingRequest{},
		onStepEnd: d.noteDuration, started: time.Now(), listed: hasListed}
	return d.child
}

// Each step is a failure of a new child, or a list of that child.
func TestFaultOfTheWholeDriver(t *testing.T) {
	const broken = gpu.ReasonDriverUnresponsive
	type event func(*Driver)
	fails := func(reason error, index int, hasListed bool) event {
		return func(d *Driver) { d.failChild(attachChild(t, d, hasListed), reason, index) }
	}
	lists := func(age time.Duration) event {
		return func(d *Driver) {
			c := attachChild(t, d, true)
			time.Sleep(age)
			d.clearDriverFault(c)
		}
	}
	staysAlive := func(d *Driver) {
		time.Sleep(time.Minute)
		d.judgeListError(d.child, fmt.Errorf("%w: %w", gpu.ErrUnresponsive, errNoAnswer))
	}
	// calls gives a new child steps with GPUs. A real child repeats the step of a call that hangs.
	calls := func(d *Driver, indexes ...int) *child {
		c := attachChild(t, d, false)
		c.pending[1] = &pendingRequest{current: currentStep{step{GPU: noGPU}, time.Now()}}
		for _, index := range indexes {
			c.handle(response{ID: 1, Step: &step{GPU: index}})
			c.handle(response{ID: 1, Step: &step{GPU: index}})
		}
		return c
	}
	hangsAtLast := func(indexes ...int) event {
		return func(d *Driver) { d.failChild(calls(d, indexes...), errNoAnswer, indexes[len(indexes)-1]) }
	}
	waits := func(wait time.Duration, indexes ...int) event {
		return func(d *Driver) {
			calls(d, indexes...)
			time.Sleep(wait)
			d.judgeHungGPUs()
		}
	}
	hang, crash, kill := fails(errNoAnswer, noGPU, true), fails(errCrashed, noGPU, true), fails(errKilled, noGPU, true)
	for name, test := range map[string]struct {
		events []event
		want   string
	}{
		"one hang":                    {[]event{hang, lists(0)}, ""},
		"the next child hangs too":    {[]event{hang, fails(errNoAnswer, noGPU, false)}, broken},
		"the child can't be killed":   {[]event{hang, staysAlive}, broken},
		"one crash at the start":      {[]event{fails(errCrashed, noGPU, false)}, "driver_failed"},
		"crashes after each list":     {[]event{crash, lists(0), crash, lists(0), crash}, broken},
		"rare crashes":                {[]event{crash, lists(time.Hour), crash, lists(time.Hour), crash}, ""},
		"recovery":                    {[]event{crash, crash, crash, lists(0)}, ""},
		"relapse":                     {[]event{crash, crash, crash, lists(0), crash, lists(time.Second)}, broken},
		"recovery after a relapse":    {[]event{crash, crash, crash, lists(0), crash, lists(time.Minute)}, ""},
		"crashes for minutes":         {slices.Repeat([]event{crash, lists(50 * time.Second)}, 10), broken},
		"kills make no run free":      {[]event{kill, kill, kill, kill, fails(errKilled, noGPU, false)}, "driver_failed"},
		"one GPU hangs":               {[]event{hangsAtLast(0), waits(20*time.Second, 1)}, ""},
		"one GPU after another hangs": {[]event{hangsAtLast(0), hangsAtLast(1), waits(20*time.Second, 2)}, broken},
		"the third GPU wakes up":      {[]event{hangsAtLast(0), hangsAtLast(1), waits(10*time.Second, 2)}, ""},
		"the third GPU answers":       {[]event{hangsAtLast(0), hangsAtLast(1), waits(20*time.Second, 2, 3)}, ""},
		"GPUs answer between hangs":   {[]event{hangsAtLast(0), hangsAtLast(1, 2), waits(20*time.Second, 3)}, ""},
		"a list is between two hangs": {[]event{hangsAtLast(0), lists(0), hangsAtLast(1), waits(20*time.Second, 2)}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := NewDriver(Config{Root: t.TempDir()})
			for _, happen := range test.events {
				happen(d)
			}
			if got := d.devices.driverFault; got.Reason != test.want || got.Severity.IsBroken() != (test.want == broken) {
				t.Errorf("%s: %+v, want %q", name, got, test.want)
			}
		})
	}
}

// Somebody kills the child while the child calls a GPU.
func TestKilledChildBlamesNoGPU(t *testing.T) {
	s := newStub(t, "new")
	s.install()
	s.cfg.CallTimeout, s.cfg.HangTimeout, s.cfg.MaxBackoff = time.Hour, time.Hour, time.Hour
	s.control("hang@1=nvmlDeviceGetTemperature")
	d := s.open()
	inventoryOf(t, d)
	d.mu.Lock()
	c := d.child
	d.mu.Unlock()
	count := make(chan int, 1)
	go func() {
		samples, _ := d.Samples(t.Context()) // after an error, there are no samples
		count <- len(samples)
	}()
	eventually(t, "the child calls GPU 1", func() bool { return c.calledGPU() == 1 })
	if err := syscall.Kill(c.pid(), syscall.SIGSTOP); err != nil { // so that the child doesn't see the repair
		t.Fatal(err)
	}
	s.control()
	if err := syscall.Kill(c.pid(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if got, faults := <-count, inventoryOf(t, d).Faults; got != 2 || len(faults) > 0 {
		t.Errorf("%d readings, faults %+v", got, faults)
	}
}

// Calls that take 20 s each are no hang, however many a request needs. A driver that has been slow gets more time.
func TestCallsOfASlowDriver(t *testing.T) {
	for _, test := range []struct {
		calls   []time.Duration // in seconds
		working bool
		slow    bool
	}{
		{[]time.Duration{4, 4, 4}, true, false},
		{[]time.Duration{20, 20, 20, 20, 20, 20, 20, 20}, true, true},
		{[]time.Duration{20, 59, 119}, true, true},
		{[]time.Duration{4, 31}, false, false},
		{[]time.Duration{20, 59, 121}, false, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := NewDriver(Config{Root: t.TempDir()})
			c, ended := attachChild(t, d, true), make(chan error, 1)
			go func() {
				_, err := d.exchange(c, methodSamples, nil)
				ended <- err
			}()
			synctest.Wait()
			for _, seconds := range test.calls {
				c.handle(response{ID: 1, Step: &step{GPU: 0}})
				time.Sleep(seconds * time.Second)
			}
			slow := d.Status().IsSlow
			c.handle(response{ID: 1})
			if err := <-ended; (err == nil) != test.working || slow != test.slow {
				t.Errorf("calls %d: error %v, slow %v", test.calls, err, slow)
			}
			if time.Sleep(slowPeriod); d.Status().IsSlow {
				t.Errorf("calls %d: the driver stays slow", test.calls)
			}
		})
	}
}

// The child tells when a step begins another call.
func TestProgressWithinAStep(t *testing.T) {
	s := newStub(t, "new")
	s.cfg.CallTimeout, s.cfg.HangTimeout = time.Hour, time.Hour
	s.control("gpus=1")
	d := s.open()
	inventoryOf(t, d)
	d.mu.Lock()
	c := d.child
	d.mu.Unlock()
	s.control("gpus=1", "slow=*", "slow_ms=2000", "hang=nvmlDeviceGetFieldValues")
	p, err := c.send(methodSamples, nil)
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the step begins", func() bool { return c.stepOf(p).GPU == 0 })
	first := c.stepOf(p).started
	eventually(t, "the step is repeated", func() bool { return c.stepOf(p).started.After(first) })
}

// Nobody waits for a slow driver, and its late answers aren't lost.
func TestLateAnswers(t *testing.T) {
	s := newStub(t, "new")
	s.install()
	s.cfg.CallTimeout, s.cfg.HangTimeout = 100*time.Millisecond, time.Hour
	s.control("slow@1=nvmlDeviceGetPowerUsage", "slow_ms=800")
	d := s.open()
	eventually(t, "the driver is slow", func() bool {
		_, err := d.Samples(t.Context())
		return (err == nil || errors.Is(err, gpu.ErrSlow)) && d.Status().IsSlow
	})
	eventually(t, "the late readings arrive", func() bool {
		samples, err := d.Samples(t.Context())
		return err == nil && len(samples) == 2 && samples[1].Values[gpu.Power] == 61
	})
	eventually(t, "the GPUs are listed", func() bool {
		inventory, err := d.Inventory(t.Context())
		return err == nil && len(inventory.Devices) == 2 && len(inventory.Faults) == 0
	})
	s.control("hang=*")
	if _, err := d.Processes(t.Context()); !errors.Is(err, gpu.ErrSlow) {
		t.Errorf("processes: %v", err)
	}
	if _, err := d.UsedMemory(t.Context()); !errors.Is(err, gpu.ErrSlow) || d.Status().Restarts > 0 {
		t.Errorf("memory: %v, %+v", err, d.Status())
	}
}

// The time without an answer begins with the call that hangs, and goes on across children.
func TestUnansweredTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := NewDriver(Config{Root: t.TempDir()})
		d.devices.Known = []gpu.Info{{UUID: "GPU-0"}, {UUID: "MIG-0", Parent: "GPU-0"}, {UUID: "GPU-1", Index: 1}}
		check := func(what string, seconds0, seconds1 time.Duration) {
			t.Helper()
			for uuid, want := range map[string]time.Duration{"GPU-0": seconds0, "MIG-0": seconds0, "GPU-1": seconds1} {
				if got := d.UnansweredFor(uuid); got != want*time.Second {
					t.Errorf("%s: %s for %s, want %d s", what, got, uuid, want)
				}
			}
		}
		c := attachChild(t, d, true)
		go func() { _, _ = d.exchange(c, methodWatch, nil) }()
		time.Sleep(time.Second)
		check("the wait for events", 0, 0)
		c.handle(response{ID: 1, Step: &step{GPU: 1}})
		time.Sleep(20 * time.Second)
		check("a late call", 20, 20)
		c.handle(response{ID: 1, Step: &step{GPU: 0}})
		check("its answer", 0, 0)
		time.Sleep(70 * time.Second) // after the late call, the limit is a minute
		check("a hang", 70, 70)
		d.clearDriverFault(attachChild(t, d, true))
		check("a list of the next child", 70, 0)
		d.devices.markRecovered(0)
		check("a probe", 0, 0)

		d.failChild(d.child, errNoAnswer, noGPU)
		time.Sleep(10 * time.Second)
		check("a hang of the whole driver", 10, 10)
		d.failChild(attachChild(t, d, false), errors.New("NVML can't be loaded"), noGPU)
		check("an error", 0, 0)
	})
}

// Only the GPUs wait for a first list that takes long, also on a host that has never listed its GPUs.
func TestFirstListOfASlowDriver(t *testing.T) {
	for _, known := range [][]gpu.Info{nil, {{UUID: "GPU-0"}}} {
		synctest.Test(t, func(t *testing.T) {
			d := NewDriver(Config{Root: t.TempDir()})
			d.devices.Known = known
			d.callSlot <- struct{}{} // no list comes
			if _, err := d.listDevices(t.Context()); !errors.Is(err, gpu.ErrStarting) {
				t.Errorf("at first: %v", err)
			}
			time.Sleep(time.Minute)
			inventory, err := d.listDevices(t.Context())
			if why := inventory.Message + inventory.Faults["GPU-0"].Message; err != nil || why != slowStartText.Message || !d.Status().IsSlow {
				t.Errorf("after a minute: %v, %+v", err, inventory)
			}
			if err := d.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}
