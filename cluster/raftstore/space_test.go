package raftstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"berth/test/support/need"
	"berth/test/support/tier"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

const reservedInTest = 4 << 20

// openOnSmallDisk opens a log with reserved space on a file system with 16 MiB. fill fills the file system.
func openOnSmallDisk(t *testing.T) (s *Store, fill func()) {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("test", dir, "tmpfs", 0, "size=16m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	s, err := Open(filepath.Join(dir, "raft"), "node", hclog.NewNullLogger(), &firstError{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	if err := s.ReserveLogSpace(64 << 20); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("more than the disk has: %v", err)
	}
	if err := s.ReserveLogSpace(reservedInTest); err != nil {
		t.Fatal(err)
	}
	return s, func() {
		t.Helper()
		other, err := os.OpenFile(filepath.Join(dir, "other"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()
		for block := make([]byte, 4096); err == nil; {
			_, err = other.Write(block)
		}
		if !errors.Is(err, unix.ENOSPC) {
			t.Fatal(err)
		}
	}
}

// storeBytes writes entries with a number of bytes.
func storeBytes(t *testing.T, s *Store, size int) {
	t.Helper()
	data := make([]byte, 64<<10)
	for range size / len(data) {
		last, err := s.LastIndex()
		if err == nil {
			err = s.StoreLog(&raft.Log{Index: last + 1, Term: 1, Data: data})
		}
		if err != nil {
			t.Fatalf("after entry %d: %v", last, err)
		}
	}
}

// TestFullDisk checks that the Raft log can grow by its reserved space on a full disk without free inodes, and
// that a log of constant size never needs more.
func TestFullDisk(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	s, fill := openOnSmallDisk(t)
	fill()
	disk := filepath.Dir(s.Dir())
	var stat unix.Statfs_t
	err := unix.Statfs(disk, &stat)
	if err == nil {
		err = unix.Mount("", disk, "", unix.MS_REMOUNT, fmt.Sprintf("size=16m,nr_inodes=%d", stat.Files-stat.Ffree))
	}
	if err != nil {
		t.Fatal(err)
	}
	for range 10 {
		storeBytes(t, s, reservedInTest/2)
		last, err := s.LastIndex()
		if err := errors.Join(err, s.DeleteRange(1, last-1)); err != nil {
			t.Fatal(err)
		}
	}
}
