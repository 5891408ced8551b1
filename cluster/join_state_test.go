package cluster

import (
	"os"
	"path/filepath"
	"testing"
)

func TestJoinStateIsWrittenWhenNeeded(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	joinState, err := openJoinState(dir)
	if err != nil {
		t.Fatal(err)
	}
	keep := func(*JoinState) {}
	if err := joinState.update(keep); err != nil {
		t.Errorf("without a change, the missing directory matters: %v", err)
	}
	if joinState.update(func(m *JoinState) { m.InQuorum = true }) == nil {
		t.Error("a change was written to a missing directory")
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := joinState.update(keep); err != nil {
		t.Fatal(err)
	}
	if m, err := LoadJoinState(dir); err != nil || !m.InQuorum {
		t.Errorf("the next update hasn't written the change: %+v, %v", m, err)
	}
	joinState.value.Role = "guest"
	if err := joinState.value.save(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadJoinState(dir); err == nil {
		t.Error("an unknown role was accepted")
	}
}
