package cluster

import (
	"os"
	"path/filepath"
	"testing"
)

func TestMembershipIsWrittenWhenNeeded(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	membership, err := openMembership(dir)
	if err != nil {
		t.Fatal(err)
	}
	keep := func(*Membership) {}
	if err := membership.update(keep); err != nil {
		t.Errorf("without a change, the missing directory matters: %v", err)
	}
	if membership.update(func(m *Membership) { m.InQuorum = true }) == nil {
		t.Error("a change was written to a missing directory")
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := membership.update(keep); err != nil {
		t.Fatal(err)
	}
	if m, err := LoadMembership(dir); err != nil || !m.InQuorum {
		t.Errorf("the next update hasn't written the change: %+v, %v", m, err)
	}
	membership.value.Role = "guest"
	if err := membership.value.save(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadMembership(dir); err == nil {
		t.Error("an unknown role was accepted")
	}
}
