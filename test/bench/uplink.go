package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"berth/model"
	"berth/test/support/hosts"
	"berth/test/support/ociarchive"
)

var uplinkImage = sized(32<<20, 1<<20) // bytes

const (
	uplinkHosts = 4
	uplinkRate  = 8 << 20 // bytes per second, for all hosts together
)

// measureUplink starts the same image at the same moment on several hosts that share one line to the
// registry. It returns how many bytes the registry sends, beside the size of the image, and how long it
// takes until the last run is running, beside the time in which the line sends the image once.
func measureUplink(ctx context.Context) (results []result, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rack, err := hosts.New(ctx, hosts.Config{Bin: "bin"}, uplinkHosts)
	if rack == nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, rack.Clear(context.WithoutCancel(ctx))) }()
	if err != nil {
		return nil, err
	}
	data := make([]byte, uplinkImage)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(data) // never fails
	var archive bytes.Buffer
	if err := ociarchive.Write(&archive, ociarchive.Options{Files: map[string][]byte{"opt/data": data}}); err != nil {
		return nil, err
	}
	registry, err := rack.ServeRegistry(ctx, &archive, uplinkRate)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(rack.FormCluster(ctx, 1), rack.WaitNodes(ctx, uplinkHosts)); err != nil {
		return nil, err
	}
	took, err := startEverywhere(ctx, rack, registry.Reference)
	if err != nil {
		return nil, err
	}
	once := time.Duration(registry.Size) * time.Second / uplinkRate
	return []result{
		newResult(fmt.Sprintf("Registry traffic when %d nodes pull the same image", uplinkHosts),
			float64(registry.Sent())/(1<<20), "MiB").beside(float64(registry.Size) / (1 << 20)).ratioAtMost(1.5),
		newResult("… time until all 4 containers are running, vs. downloading the image once", float64(took.Milliseconds()), "ms").beside(float64(once.Milliseconds())),
	}, nil
}

// startEverywhere starts an instance on each host and returns the time until all are running.
func startEverywhere(ctx context.Context, rack *hosts.Rack, image string) (time.Duration, error) {
	c := rack.Hosts[0].Client()
	if _, err := c.PutTemplate(ctx, model.Template{Name: "train", Spec: model.Spec{Image: image, StopGrace: new(int64(1))}, Kind: model.KindInteractive,
		Resources: model.Resources{GPUCount: 2, StorageMiB: 64}}); err != nil { // all GPUs of a node
		return 0, err
	}
	start, began := true, time.Now()
	var instances []string
	for i := range rack.Hosts {
		inst, err := c.Instances.Create(ctx,
			model.CreateInstanceRequest{Name: fmt.Sprintf("train-%d", i), Start: &start, Template: model.TemplateChoice{Name: "train"}})
		if err != nil {
			return 0, err
		}
		instances = append(instances, inst.ID)
	}
	for _, id := range instances {
		if _, err := c.Wait(ctx, id, "running", 5*time.Minute, nil); err != nil {
			return 0, err
		}
	}
	return time.Since(began), nil
}
