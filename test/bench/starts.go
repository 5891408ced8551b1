package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"berth/model"
	"berth/runtime/crilog"
)

var (
	startWarmUps = sized(2, 0)
	startRounds  = sized(20, 1)
	createRounds = sized(20, 2)
)

const (

	// The measured instance and the container for comparison both have a GPU, this volume and
	// this port.
	volumePath    = "/data"
	volumeMiB     = 64
	containerPort = 8888
)

// measureStarts measures the start of a stopped instance through the API. The instance has an
// existing volume, a network and a published port. In alternating rounds, containerd's client
// alone starts the same container. Both times end when the process in the container reports its
// start.
func (h *host) measureStarts(ctx context.Context) ([]result, error) {
	if _, err := h.client.Instances.Create(ctx, newInstance("box", false)); err != nil {
		return nil, err
	}
	alone, err := h.openPlainContainerd(ctx)
	if err != nil {
		return nil, err
	}
	var running, shown, after, baseline, bare []time.Duration
	for i := range startWarmUps + startRounds {
		took, err := h.startInstance(ctx, "box")
		if err != nil {
			return nil, fmt.Errorf("through berth: %w", err)
		}
		id := fmt.Sprintf("bench-%d-%d", os.Getpid(), i)
		plain, err := alone.start(ctx, id, false)
		if err != nil {
			return nil, fmt.Errorf("through containerd alone: %w", err)
		}
		least, err := alone.start(ctx, id+"-bare", true)
		if err != nil {
			return nil, fmt.Errorf("through containerd alone, bare: %w", err)
		}
		if i >= startWarmUps {
			running, shown, after = append(running, took.running), append(shown, took.shown), append(after, took.shown-took.running)
			baseline, bare = append(baseline, plain), append(bare, least)
		}
	}
	base := median(baseline)
	return []result{
		newResult("Container startup: time from the request until the process starts", median(running), "ms").beside(base).ratioAtMost(1.15),
		newResult("… vs. containerd alone with no network or volume", median(running), "ms").beside(median(bare)),
		newResult("Container startup: time from the request until the status is RUNNING", median(shown), "ms").beside(base).ratioAtMost(1.2),
		newResult("Container startup: time from process start until the status is RUNNING", median(after), "ms").beside(base).ratioAtMost(0.2),
	}, nil
}

type startTimes struct{ running, shown time.Duration }

// startInstance starts a stopped instance, waits until the API shows the instance as running,
// and stops the instance.
func (h *host) startInstance(ctx context.Context, name string) (startTimes, error) {
	began := time.Now()
	inst, err := h.client.StartInstance(ctx, name)
	if err != nil {
		return startTimes{}, err
	}
	inst, err = h.client.Wait(ctx, inst.ID, "running", waitTimeout, nil)
	if err != nil {
		return startTimes{}, err
	}
	took := startTimes{shown: time.Since(began)}
	process, err := h.processBegan(ctx, filepath.Join(h.data(), "logs", inst.Run+".log"))
	if err != nil {
		return startTimes{}, err
	}
	took.running = process.Sub(began)
	if h.plainContainerd != nil && h.plainContainerd.spec == nil {
		if err := h.plainContainerd.copySpec(ctx, inst.Run); err != nil {
			return startTimes{}, err
		}
	}
	if _, err := h.client.StopInstance(ctx, name); err != nil {
		return startTimes{}, err
	}
	return took, h.runIsOver(ctx, inst.Run)
}

// processBegan reads the start time that the stamp program printed.
func (h *host) processBegan(ctx context.Context, log string) (time.Time, error) {
	var began time.Time
	err := h.waitUntil(ctx, "the container's process writes "+log, func(context.Context) error {
		text, err := crilog.ReadFile(log)
		if err != nil {
			return err
		}
		line, _, whole := strings.Cut(string(text), "\n")
		if !whole {
			return errors.New("the log has no complete line yet")
		}
		ns, err := strconv.ParseInt(line, 10, 64)
		began = time.Unix(0, ns)
		return err
	})
	return began, err
}

func (h *host) runIsOver(ctx context.Context, id string) error {
	return h.waitUntil(ctx, "the run is over", func(ctx context.Context) error {
		run, err := h.client.Runs.Get(ctx, id)
		if err != nil {
			return err
		}
		if !run.Phase.IsTerminal() {
			return fmt.Errorf("run %s is %s", id, run.Phase)
		}
		node, err := h.client.Nodes.Get(ctx, run.Node)
		if err == nil && slices.ContainsFunc(node.Runs, func(r model.NodeRun) bool { return r.Run == id }) {
			err = fmt.Errorf("run %s isn't released", id)
		}
		return err
	})
}

func newInstance(name string, start bool) model.CreateInstanceRequest {
	gpus, cpu, memory, storage := 1, int64(1000), int64(512), int64(volumeMiB)
	return model.CreateInstanceRequest{
		Name: name, Start: &start, Template: model.TemplateChoice{Name: "bench"},
		Resources: model.ResourceRequest{GPUCount: &gpus, CPUMilli: &cpu, MemoryMiB: &memory, StorageMiB: &storage},
	}
}

// measureCreates measures the creation of instances that start at once, one after the other. A
// run counts as placed when a read of the run shows the node.
func (h *host) measureCreates(ctx context.Context) ([]result, error) {
	var acknowledged, placed []time.Duration
	for i := range createRounds {
		began := time.Now()
		inst, err := h.client.Instances.Create(ctx, newInstance(fmt.Sprintf("new-%d", i), true))
		if err != nil {
			return nil, err
		}
		acknowledged = append(acknowledged, time.Since(began))
		if err := h.waitForPlace(ctx, inst.Run); err != nil {
			return nil, err
		}
		placed = append(placed, time.Since(began))
		if _, err := h.client.Wait(ctx, inst.ID, "running", waitTimeout, nil); err != nil {
			return nil, err
		}
		if _, err := h.client.DeleteInstance(ctx, inst.ID); err != nil {
			return nil, err
		}
		if _, err := h.client.Wait(ctx, inst.ID, "deleted", waitTimeout, nil); err != nil {
			return nil, err
		}
	}
	bare, err := h.measureBareWrites(ctx, 1, 1)
	if err != nil {
		return nil, err
	}
	return []result{
		newResult("Create an instance: API response time (median)", median(acknowledged), "ms").beside(1000 / bare).ratioAtMost(12),
		newResult("Create an instance: time until it's assigned to a node (median)", median(placed), "ms").beside(1000 / bare).ratioAtMost(25),
	}, nil
}

// waitForPlace asks without pauses, because a placement takes about as long as the pause of waitUntil.
func (h *host) waitForPlace(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	for {
		if run, err := h.client.Runs.Get(ctx, id); err != nil || run.Node != "" {
			return err
		}
	}
}
