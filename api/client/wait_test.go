package client

import (
	"testing"

	"berth/model"
)

func TestAStoppingInstanceIsNotRunning(t *testing.T) {
	if hasReached(&model.Instance{Status: model.StatusRunning, Desired: model.DesiredStopped}, "running") {
		t.Error("an instance that is being stopped counts as running")
	}
}
