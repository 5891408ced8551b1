package main

import (
	"testing"

	"berth/daemon/config"
)

func TestGuardHasUnit(t *testing.T) {
	t.Setenv("INVOCATION_ID", "")
	if hasGuardUnit(config.Config{RunDir: guardUnitRunDir}) {
		t.Error("without systemd the guard has a unit")
	}
	t.Setenv("INVOCATION_ID", "x")
	if hasGuardUnit(config.Config{RunDir: "/elsewhere"}) {
		t.Error("with another run directory the guard has the package's unit")
	}
}
