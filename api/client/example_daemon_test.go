package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"berth/model"
	"berth/packaging"
	"berth/test/support/fakecluster"
)

// startTestDaemon serves the real API for the examples. Its fake node completes a job named train.
func startTestDaemon() (socket string, stop func()) {
	var job model.Template
	text, err := fs.ReadFile(packaging.Templates(), "job.json")
	must(err)
	must(json.Unmarshal(text, &job))

	dir, err := os.MkdirTemp("", "berth-example-")
	must(err)
	socket = filepath.Join(dir, "berth.sock")
	server, err := fakecluster.Start(socket, filepath.Join(dir, "refused.sock"), fakecluster.Config{Templates: []model.Template{job}})
	must(err)

	ctx, cancel := context.WithCancel(context.Background())
	var node sync.WaitGroup
	node.Go(func() {
		err := server.ReportPhase(ctx, "train", model.PhaseRunning, "started", "")
		if errors.Is(err, context.Canceled) {
			return // the example didn't submit a job
		}
		must(err)
		must(server.AppendLog(ctx, "train", "epoch 1: loss 0.42\n"))
		must(server.ReportPhase(ctx, "train", model.PhaseSucceeded, "exited", ""))
	})
	return socket, func() {
		cancel()
		node.Wait()
		server.Close()
		must(os.RemoveAll(dir))
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
