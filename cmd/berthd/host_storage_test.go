package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"berth/agent"
	"berth/daemon/config"
	"berth/runtime/volume"
)

func TestStorage(t *testing.T) {
	dir := t.TempDir()
	available, err := volume.AvailableMiB(dir)
	if err != nil || available <= 0 {
		t.Fatalf("%d MiB are available, %v", available, err)
	}
	for offered, want := range map[int64]bool{100: true, available * 2: false} {
		s, err := openStorage(config.Config{DataDir: dir}, offered, nil)
		if got, err2 := s.offer(); err != nil || err2 != nil || (got == offered) != want || got > available {
			t.Errorf("the configuration offers %d MiB, %d are free: the node offers %d, %v, %v", offered, available, got, err, err2)
		}
	}
	thin, err := openStorage(config.Config{DataDir: dir, SimulateGPUs: "T4:1", Node: config.Sizes{StorageMiB: available * 2}}, available*2, nil)
	if got, err2 := thin.offer(); err != nil || err2 != nil || got != available*2 || !thin.thin {
		t.Errorf("with simulated GPUs the node offers %d MiB, %v, %v", got, err, err2)
	}
}

// The cluster subtracts kept backups from the storage of a node, so the node must not subtract them too.
func TestBackupsCountAsStorage(t *testing.T) {
	const tebibyte = 1 << 40 // far more than other tests write meanwhile
	dir := t.TempDir()
	before := valueOf(volume.AvailableMiB(dir))
	object := filepath.Join(agent.BackupsDir(dir), "volume", "old")
	err := errors.Join(os.MkdirAll(filepath.Dir(object), 0o700), os.WriteFile(object, nil, 0o600), os.Truncate(object, tebibyte))
	s := valueOf(openStorage(config.Config{DataDir: dir}, 1, nil))
	want := func(err error, objects int64) {
		t.Helper()
		if now, _ := s.available(); err != nil || ((now-before)<<20+tebibyte/2)/tebibyte != objects {
			t.Errorf("%d sparse objects of 1 TiB add %d MiB: %v", objects, now-before, err)
		}
	}
	want(err, 1)
	want(errors.Join(s.backups.Put(t.Context(), "other/new", nil), os.Truncate(filepath.Join(agent.BackupsDir(dir), "other", "new"), tebibyte)), 2)
	want(s.backups.Delete(t.Context(), "volume/old"), 1)
	want(os.RemoveAll(agent.BackupsDir(dir)), 1) // untouched backups aren't read again
}
