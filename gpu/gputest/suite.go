package gputest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
)

// Suite tests that an implementation meets the gpu.Driver contract. Each call to open must return a new Driver for the
// same host. The suite closes every Driver that it opens.
func Suite(t *testing.T, open func(t *testing.T) gpu.Driver) {
	t.Helper()
	t.Run("stable across calls and readers", func(t *testing.T) {
		first := open(t)
		second := open(t)
		want := readInventory(t, first)
		if diff := cmp.Diff(want, readInventory(t, first)); diff != "" {
			t.Errorf("second call returned a different inventory (-first +second):\n%s", diff)
		}
		if diff := cmp.Diff(want, readInventory(t, second)); diff != "" {
			t.Errorf("second reader returned a different inventory (-first +second):\n%s", diff)
		}

		closeDriver(t, first)
		if diff := cmp.Diff(want, readInventory(t, second)); diff != "" {
			t.Errorf("closing one reader affected another (-before +after):\n%s", diff)
		}
		closeDriver(t, second)
	})

	t.Run("results are copies", func(t *testing.T) {
		driver := open(t)
		defer closeDriver(t, driver)

		// Clear one result, and check that the next is intact. want is cloned in case the results do share memory.
		want := readInventory(t, driver)
		changed := readInventory(t, driver)
		want.Devices = slices.Clone(want.Devices)
		want.Links = slices.Clone(want.Links)
		clear(changed.Devices)
		clear(changed.Links)
		if diff := cmp.Diff(want, readInventory(t, driver)); diff != "" {
			t.Errorf("caller's change leaked into the driver (-before +after):\n%s", diff)
		}
	})

	t.Run("consistent", func(t *testing.T) {
		driver := open(t)
		defer closeDriver(t, driver)
		for _, problem := range Problems(readInventory(t, driver)) {
			t.Error(problem)
		}
	})

	t.Run("canceled context returns an error", func(t *testing.T) {
		driver := open(t)
		defer closeDriver(t, driver)

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := driver.Inventory(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("inventory: error %v, want %v", err, context.Canceled)
		}
		if _, err := driver.Samples(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("readings: error %v, want %v", err, context.Canceled)
		}
		if _, err := driver.Processes(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("processes: error %v, want %v", err, context.Canceled)
		}
		if _, err := driver.UsedMemory(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("used memory: error %v, want %v", err, context.Canceled)
		}
	})

	t.Run("containers", func(t *testing.T) { checkContainers(t, open(t)) })
	t.Run("soft state", func(t *testing.T) { liveSuite(t, open) })
}

// checkContainers checks that every device can be passed to a container. It closes driver.
func checkContainers(t *testing.T, driver gpu.Driver) {
	defer closeDriver(t, driver)
	for _, d := range readInventory(t, driver).Devices {
		c := driver.ContainerDevice(d)
		if c.Name != d.UUID || len(c.Nodes) == 0 {
			t.Errorf("device %s in containers: %+v", d.UUID, c)
		}
	}
}

// Problems returns the inconsistencies in an inventory.
func Problems(inventory gpu.Inventory) []string {
	problems := sourceProblems(inventory)

	byUUID := map[string]gpu.Info{}
	for _, d := range inventory.Devices {
		if _, ok := byUUID[d.UUID]; ok {
			problems = append(problems, fmt.Sprintf("duplicate UUID %s", d.UUID))
		}
		byUUID[d.UUID] = d
	}

	problems = append(problems, deviceProblems(inventory, byUUID)...)
	return append(problems, linkProblems(inventory, byUUID)...)
}

func sourceProblems(inventory gpu.Inventory) (problems []string) {
	if inventory.Source == "" {
		problems = append(problems, "no source")
	}
	if inventory.Devices == nil {
		problems = append(problems, "device list is nil, want an empty list")
	}
	if len(inventory.Devices) == 0 && inventory.Message == "" {
		problems = append(problems, "no devices and no explanatory message")
	}
	if inventory.Source == "none" && len(inventory.Devices) > 0 {
		problems = append(problems, "inventory has devices but no source")
	}
	if inventory.Source != "none" && inventory.DriverVersion == "" {
		problems = append(problems, "no driver version")
	}
	return problems
}

func deviceProblems(inventory gpu.Inventory, byUUID map[string]gpu.Info) (problems []string) {
	uuidByMinor := map[int64]string{}
	uuidByBus := map[string]string{}
	for _, d := range inventory.Devices {
		bad := func(format string, args ...any) {
			problems = append(problems, d.UUID+": "+fmt.Sprintf(format, args...))
		}

		if d.UUID == "" || d.Model == "" || d.Vendor == "" {
			bad("UUID, model or vendor is empty")
		}
		if d.Type != gpu.TypeName(d.Model) {
			bad("type %q, want %q from model %q", d.Type, gpu.TypeName(d.Model), d.Model)
		}
		if d.MemoryMiB <= 0 {
			bad("%d MiB of memory", d.MemoryMiB)
		}
		if d.NUMANode < -1 {
			bad("NUMA node %d", d.NUMANode)
		}
		if d.Simulated != (inventory.Source == "simulated") {
			bad("simulated is %v in an inventory from %q", d.Simulated, inventory.Source)
		}

		if d.Parent != "" { // a MIG device shares its GPU's minor number and PCI address
			if parent, ok := byUUID[d.Parent]; !ok || parent.Parent != "" {
				bad("parent %s isn't a physical GPU on this node", d.Parent)
			}
			continue
		}

		if other, ok := uuidByMinor[d.Minor]; ok {
			bad("minor %d is also used by %s", d.Minor, other)
		}
		if other, ok := uuidByBus[d.PCIBusID]; ok && d.PCIBusID != "" {
			bad("PCI address %s is also used by %s", d.PCIBusID, other)
		}
		uuidByMinor[d.Minor] = d.UUID
		uuidByBus[d.PCIBusID] = d.UUID
	}
	return problems
}

func linkProblems(inventory gpu.Inventory, byUUID map[string]gpu.Info) (problems []string) {
	levels := []gpu.PCIeLink{
		gpu.LinkBoard, gpu.LinkSwitch, gpu.LinkMultiSwitch, gpu.LinkHostBridge, gpu.LinkCPU, gpu.LinkSystem,
	}

	seen := map[[2]string]bool{}
	for _, l := range inventory.Links {
		bad := func(text string) { problems = append(problems, fmt.Sprintf("link %s to %s: %s", l.A, l.B, text)) }
		if _, ok := byUUID[l.A]; !ok {
			bad("first device isn't on this node")
		}
		if _, ok := byUUID[l.B]; !ok {
			bad("second device isn't on this node")
		}
		if l.A >= l.B {
			bad("the smaller UUID must come first")
		}

		pair := [2]string{l.A, l.B}
		if seen[pair] {
			bad("duplicate entry")
		}
		seen[pair] = true

		if l.NVLink < 0 || !slices.Contains(levels, l.PCIe) {
			bad(fmt.Sprintf("%d NVLinks, PCIe %q", l.NVLink, l.PCIe))
		}
	}
	return problems
}

func readInventory(t *testing.T, driver gpu.Driver) gpu.Inventory {
	t.Helper()
	inventory, err := driver.Inventory(t.Context())
	if err != nil {
		t.Fatalf("inventory: %v", err)
	}
	return inventory
}

func closeDriver(t *testing.T, driver gpu.Driver) {
	t.Helper()
	if err := driver.Close(); err != nil {
		t.Errorf("close: %v", err)
	}
}
