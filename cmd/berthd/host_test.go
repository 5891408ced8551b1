package main

import (
	"strings"
	"testing"

	"berth/daemon/config"
)

func TestOffer(t *testing.T) {
	host := config.Sizes{CPUMilli: 2000, MemoryMiB: 4000, StorageMiB: 9000}
	c := config.Config{Reserve: config.Sizes{CPUMilli: 500, MemoryMiB: 5000}}
	got, note, err := offeredSizes(c, host)
	if err != nil || note != "" || got != (config.Sizes{CPUMilli: 1500, StorageMiB: 8100}) { // a tenth is for backups
		t.Fatalf("the host's less the reserve: %+v %q %v", got, note, err)
	}
	c.Node = config.Sizes{CPUMilli: 8000, MemoryMiB: 100}
	if _, _, err := offeredSizes(c, host); err == nil || !strings.Contains(err.Error(), "8 CPUs (actual: 2 CPUs)") {
		t.Fatalf("more than the host has, without simulated GPUs: %v", err)
	}
	c.Node = config.Sizes{CPUMilli: 2000}
	if got, note, err := offeredSizes(c, host); err != nil || note != "" || got.CPUMilli != 2000 {
		t.Errorf("all that the host has: %+v %q %v", got, note, err)
	}
	c.Node = config.Sizes{CPUMilli: 2001}
	if _, _, err := offeredSizes(c, host); err == nil {
		t.Error("one more than the host has was accepted")
	}
	c.Node, c.SimulateGPUs = config.Sizes{CPUMilli: 8000, MemoryMiB: 100}, "T4:1"
	got, note, err = offeredSizes(c, host)
	if err != nil || got.CPUMilli != 8000 || got.MemoryMiB != 100 || !strings.Contains(note, "8 CPUs (actual: 2 CPUs)") {
		t.Fatalf("more than the host has, with simulated GPUs: %+v %q %v", got, note, err)
	}
}
