package main

import (
	"testing"

	"berth/internal/config"
)

func TestStorage(t *testing.T) {
	dir := t.TempDir()
	available, err := storage{volumes: dir, copies: &folderSize{}}.available()
	if err != nil || available <= 0 {
		t.Fatalf("%d MiB are available, %v", available, err)
	}
	for offered, want := range map[int64]bool{100: true, available * 2: false} {
		s, err := newStorage(config.Config{DataDir: dir}, offered)
		if got, err2 := s.offer(); err != nil || err2 != nil || (got == offered) != want || got > available {
			t.Errorf("the configuration offers %d MiB, %d are free: the node offers %d, %v, %v", offered, available, got, err, err2)
		}
	}
	thin, err := newStorage(config.Config{DataDir: dir, SimulateGPUs: "T4:1", Node: config.Sizes{StorageMiB: available * 2}}, available*2)
	if got, err2 := thin.offer(); err != nil || err2 != nil || got != available*2 || !thin.isThin {
		t.Errorf("with simulated GPUs the node offers %d MiB, %v, %v", got, err, err2)
	}
}
