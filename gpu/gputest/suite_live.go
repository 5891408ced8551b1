package gputest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
)

// testTimeout limits operations that should return immediately.
const testTimeout = 30 * time.Second

// liveSuite is the part of Suite that tests a gpu.Driver's changing data: samples, processes, events and status.
func liveSuite(t *testing.T, open func(t *testing.T) gpu.Driver) {
	t.Run("samples", func(t *testing.T) {
		driver := open(t)
		defer closeDriver(t, driver)

		inventory := readInventory(t, driver)
		// Read twice, clearing the first result, to check that callers get their own copy.
		for range 2 {
			samples, err := driver.Samples(t.Context())
			if err != nil {
				t.Fatal(err)
			}

			for _, problem := range SampleProblems(inventory, samples, time.Now()) {
				t.Error(problem)
			}

			for _, sample := range samples {
				clear(sample.Values)
			}
			clear(samples)
		}
	})

	t.Run("processes", func(t *testing.T) {
		driver := open(t)
		defer closeDriver(t, driver)

		inventory := readInventory(t, driver)
		processes, err := driver.Processes(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		for _, problem := range ProcessProblems(inventory, processes) {
			t.Error(problem)
		}
	})

	t.Run("used memory", func(t *testing.T) {
		driver := open(t)
		defer closeDriver(t, driver)

		inventory := readInventory(t, driver)
		uses, err := driver.UsedMemory(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		for _, problem := range MemoryProblems(inventory, uses) {
			t.Error(problem)
		}
	})

	t.Run("events stop when the context is canceled", func(t *testing.T) {
		driver := open(t)
		defer closeDriver(t, driver)
		checkEventsEnd(t, driver)
	})

	t.Run("status", func(t *testing.T) {
		driver := open(t)
		defer closeDriver(t, driver)
		checkStatus(t, driver)
	})
}

// checkStatus checks that the status reflects a successful call, and that reading the status has no side effects.
func checkStatus(t *testing.T, driver gpu.Driver) {
	t.Helper()
	before := time.Now()
	inventory := readInventory(t, driver)
	status := driver.Status()
	if status.Unresponsive || status.Message != "" || status.Restarts != 0 {
		t.Errorf("status after successful call: %+v", status)
	}

	answered := !status.LastSuccess.IsZero()
	hasDriver := inventory.Source != "none"
	if answered != hasDriver {
		t.Errorf("last success at %s with source %q", status.LastSuccess, inventory.Source)
	} else if answered && (status.LastSuccess.Before(before) || status.LastSuccess.After(time.Now())) {
		t.Errorf("last success at %s, but call started at %s", status.LastSuccess, before)
	}

	if diff := cmp.Diff(inventory, readInventory(t, driver)); diff != "" {
		t.Errorf("reading the status changed the inventory:\n%s", diff)
	}
}

// checkEventsEnd checks that Events returns when its context expires, and delivers no events afterward.
func checkEventsEnd(t *testing.T, driver gpu.Driver) {
	t.Helper()
	var returned atomic.Bool
	handle := func(gpu.Event) {
		if returned.Load() {
			t.Error("received an event after the watch returned")
		}
	}

	for _, wait := range []time.Duration{0, 50 * time.Millisecond} {
		returned.Store(false)
		ctx, cancel := context.WithTimeout(t.Context(), wait)
		ended := make(chan error, 1)
		go func() { ended <- driver.Events(ctx, handle) }()

		select {
		case err := <-ended:
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("error %v, want %v", err, context.DeadlineExceeded)
			}
		case <-time.After(testTimeout):
			t.Errorf("still running %s after the context expired", testTimeout)
		}

		returned.Store(true)
		cancel()
	}
}

// ratios are the quantities that range from 0 to 1, and flags are those that are either 0 or 1.
var (
	ratios = []gpu.Quantity{gpu.Utilization, gpu.MemoryUtilization, gpu.FanSpeed}
	flags  = []gpu.Quantity{
		gpu.RemapPending, gpu.RemapFailed, gpu.ECCMode, gpu.NextECCMode, gpu.FabricReady, gpu.RetirementPending,
		gpu.RepairPending, gpu.MemoryUnrepairable, gpu.SRAMLimitExceeded, gpu.InfoROMCorrupt,
	}
)

// SampleProblems returns the ways in which samples are invalid or inconsistent with inventory.
func SampleProblems(inventory gpu.Inventory, samples []gpu.Sample, now time.Time) (problems []string) {
	seen := map[string]bool{}
	for _, sample := range samples {
		bad := func(format string, args ...any) {
			problems = append(problems, "sample for "+sample.UUID+": "+fmt.Sprintf(format, args...))
		}

		if !hasDevice(inventory, sample.UUID) {
			bad("device isn't on this node")
		}
		if seen[sample.UUID] {
			bad("duplicate entry")
		}
		seen[sample.UUID] = true

		if sample.At.IsZero() || sample.At.After(now) {
			bad("timestamp %s is invalid (now %s)", sample.At, now)
		}
		if len(sample.Values) == 0 {
			bad("empty samples should be omitted")
		}

		for quantity, value := range sample.Values {
			switch {
			case math.IsNaN(value) || math.IsInf(value, 0) || value < 0:
				bad("%s is %v", quantity, value)
			case slices.Contains(ratios, quantity) && value > 1:
				bad("%s is %v, want at most 1", quantity, value)
			case slices.Contains(flags, quantity) && value != 0 && value != 1:
				bad("%s is %v, want 0 or 1", quantity, value)
			}
		}

		usedAndFree := sample.Values[gpu.MemoryUsed] + sample.Values[gpu.MemoryFree]
		total := sample.Values[gpu.MemoryTotal]
		if usedAndFree > total {
			bad("used plus free memory is %v bytes, but total is %v", usedAndFree, total)
		}
	}
	return problems
}

// ProcessProblems returns the ways in which processes are invalid or inconsistent with inventory.
func ProcessProblems(inventory gpu.Inventory, processes []gpu.Process) (problems []string) {
	type key struct {
		uuid string
		pid  int
	}

	seen := map[key]bool{}
	for _, p := range processes {
		bad := func(text string) {
			problems = append(problems, fmt.Sprintf("process %d on %s: %s", p.PID, p.UUID, text))
		}

		if !hasDevice(inventory, p.UUID) {
			bad("device isn't on this node")
		}
		if p.PID <= 0 {
			bad("invalid PID")
		}
		if p.UsedMiB < 0 {
			bad(fmt.Sprintf("%d MiB used", p.UsedMiB))
		}

		if seen[key{p.UUID, p.PID}] {
			bad("duplicate entry")
		}
		seen[key{p.UUID, p.PID}] = true
	}
	return problems
}

// MemoryProblems returns the ways in which uses are invalid or inconsistent with inventory.
func MemoryProblems(inventory gpu.Inventory, uses []gpu.MemoryUse) (problems []string) {
	seen := map[string]bool{}
	for _, use := range uses {
		i := slices.IndexFunc(inventory.Devices, func(d gpu.Info) bool { return d.UUID == use.UUID })
		switch {
		case i < 0:
			problems = append(problems, use.UUID+": device isn't on this node")
		case seen[use.UUID]:
			problems = append(problems, use.UUID+": duplicate entry")
		case use.UsedMiB < 0 || use.UsedMiB > inventory.Devices[i].MemoryMiB:
			total := inventory.Devices[i].MemoryMiB
			problems = append(problems, fmt.Sprintf("%s: %d of %d MiB used", use.UUID, use.UsedMiB, total))
		}
		seen[use.UUID] = true
	}
	return problems
}

func hasDevice(inventory gpu.Inventory, uuid string) bool {
	return slices.ContainsFunc(inventory.Devices, func(d gpu.Info) bool { return d.UUID == uuid })
}
