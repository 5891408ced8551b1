package main

import (
	goruntime "runtime"
	"testing"
	"weak"

	"berth/cmd/berth/cli"
)

// The simulated clusters run thousands of command lines in one process, and the commands of each take about 1 MiB.
func TestCommandsAreFreed(t *testing.T) {
	app := &cli.App{}
	newRootCommand(app)
	pointer := weak.Make(app)
	goruntime.GC()
	if pointer.Value() != nil {
		t.Error("a global variable still refers to the commands: use App.CompleteFlag")
	}
}
