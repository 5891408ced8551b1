package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"berth/agent"
	"berth/daemon/config"
)

func TestStorage(t *testing.T) {
	dir := t.TempDir()
	available, err := storage{volumes: dir, backups: &folderSize{}}.available()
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

// The cluster subtracts kept backups from the storage of a node, so the node must not subtract them too.
func TestBackupsCountAsStorage(t *testing.T) {
	const tebibyte = 1 << 40 // far more than other tests write meanwhile
	dir := t.TempDir()
	s, err := newStorage(config.Config{DataDir: dir}, 1)
	before, _ := s.available()
	for i, name := range []string{"a", "b"} {
		folder := filepath.Join(agent.BackupsDir(dir), "volume")
		object := filepath.Join(folder, name)
		err = errors.Join(err, os.MkdirAll(folder, 0o700), os.WriteFile(object, nil, 0o600), os.Truncate(object, tebibyte),
			os.Chtimes(folder, time.Time{}, time.Unix(int64(i), 0)))
		if now, _ := s.available(); err != nil || ((now-before)<<20+tebibyte/2)/tebibyte != int64(i+1) {
			t.Errorf("%d sparse objects of 1 TiB add %d MiB: %v", i+1, now-before, err)
		}
	}
}
