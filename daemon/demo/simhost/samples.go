package simhost

import (
	"context"
	"slices"
	"time"

	"berth/cluster/gpuhistory"
	"berth/gpu"
	"berth/model"
)

// A simulated node stores no measurements. A container's load is a function of its age (program.go), so the functions
// in this file compute samples on demand, for the present or for any time in the past.

// holderAt returns the container that was using a GPU at the given time, or nil if the GPU was free.
func holderAt(containers []container, uuid string, at time.Time) *container {
	isThisGPU := func(d model.DeviceAllocation) bool { return d.UUID == uuid }
	for i := range containers {
		c := &containers[i]
		started := !at.Before(c.started)
		ended := !c.ended.IsZero() && !at.Before(c.ended)
		if started && !ended && slices.ContainsFunc(c.run.Devices, isThisGPU) {
			return c
		}
	}
	return nil
}

// measureGPU returns a sample of the GPU with the given index at the given time.
func (h *Host) measureGPU(containers []container, index int, at time.Time) gpu.Sample {
	sample := gpu.Sample{UUID: h.inventory.Devices[index].UUID, At: at}
	load := 0.0
	memory := 0.0
	if c := holderAt(containers, sample.UUID, at); c != nil {
		age := at.Sub(c.started)
		load = c.loadAt(age, index)
		memory = c.memoryAt(age)
		if span, idle := c.idleSpanAt(age); idle {
			sample.IdleSince = c.started.Add(span.From)
		}
	}

	sample.Values = h.model.Values(sample.UUID, load, memory)
	return sample
}

// indexesOf returns the node's indexes for the GPUs that c uses, in ascending order.
func (h *Host) indexesOf(c *container) (indexes []int) {
	for _, d := range c.run.Devices {
		indexes = append(indexes, slices.Index(h.UUIDs(), d.UUID))
	}
	slices.Sort(indexes)
	return indexes
}

// measureContainer returns a container's CPU and memory use at the given time.
func measureContainer(c *container, at time.Time) map[gpu.Quantity]float64 {
	age := at.Sub(c.started)
	limit := float64(c.run.Resources.MemoryMiB << 20)
	return map[gpu.Quantity]float64{
		model.RunCPU:         float64(c.run.Resources.CPUMilli) / 1000 * (0.005 + 0.7*c.loadAt(age, 0)),
		model.RunMemoryUsed:  0.7 * c.memoryAt(age) * limit,
		model.RunMemoryLimit: limit,
	}
}

// Samples implements [model.NodeService].
func (h *Host) Samples(context.Context) (samples []gpu.Sample, err error) {
	now := h.Now()
	containers := h.containersSince(now)
	for i := range h.inventory.Devices {
		samples = append(samples, h.measureGPU(containers, i, now))
	}
	return samples, nil
}

// Record adds the GPUs' load and idle periods between from and until to history. Both times must be whole minutes. The
// caller must already have added the runs to history, with history.Observe.
func (h *Host) Record(history *gpuhistory.Store, from, until time.Time) {
	containers := h.containersSince(from)

	// Measure the load in the middle of each minute.
	for index, uuid := range h.UUIDs() {
		load := gpuhistory.Load{Node: h.ID, GPU: index, From: from}
		for at := from.Add(time.Minute / 2); at.Before(until); at = at.Add(time.Minute) {
			percent := 0.0
			if c := holderAt(containers, uuid, at); c != nil {
				percent = 100 * c.loadAt(at.Sub(c.started), index)
			}
			load.Percent = append(load.Percent, byte(percent))
		}
		history.AddLoad(load)
	}

	for _, c := range containers {
		for _, index := range h.indexesOf(&c) {
			for _, s := range c.Idle {
				history.AddIdle(gpuhistory.Idle{
					Run:   c.run.ID,
					GPU:   index,
					From:  c.started.Add(s.From),
					Until: c.started.Add(min(s.To, c.ageAt(until))),
				})
			}
		}
	}
}

// RunSamples implements [model.NodeService].
func (h *Host) RunSamples(context.Context) (samples []model.RunSample, err error) {
	now := h.Now()
	containers := h.containersSince(now)
	for _, c := range containers {
		values := measureContainer(&c, now)
		for _, index := range h.indexesOf(&c) {
			gpuValues := h.measureGPU(containers, index, now).Values
			values[model.RunGPUUtilization] += gpuValues[gpu.Utilization] / float64(len(c.run.Devices))
			values[model.RunGPUMemoryUsed] += gpuValues[gpu.MemoryUsed]
			values[model.RunGPUMemoryTotal] += gpuValues[gpu.MemoryTotal]
		}
		samples = append(samples, model.RunSample{Run: c.run.ID, At: now, Values: values})
	}
	return samples, nil
}

// MetricsHistory implements [model.NodeService]. It returns the last hour of samples for id, which is either a run ID
// or a GPU's UUID.
func (h *Host) MetricsHistory(_ context.Context, id string) (model.MetricsHistory, error) {
	const interval = 10 * time.Second
	history := model.MetricsHistory{Times: []int64{}, Values: model.MetricSeries{}}
	now := h.Now()
	from := now.Add(-time.Hour).Truncate(interval)
	containers := h.containersSince(from)

	gpuIndex := slices.Index(h.UUIDs(), id)
	isGPU := gpuIndex >= 0
	c, isRun := h.container(id)
	if !isRun && !isGPU {
		return history, nil
	}

	// A run's history includes a series for each of its GPUs.
	var runGPUs []int
	if isRun {
		runGPUs = h.indexesOf(&c)
	}
	for _, index := range runGPUs {
		history.GPUs = append(history.GPUs, model.DeviceHistory{
			UUID:   h.inventory.Devices[index].UUID,
			Values: model.MetricSeries{},
		})
	}

	for at := from; !at.After(now); at = at.Add(interval) {
		if isRun && at.Before(c.started) {
			continue // a run's history begins when its container starts
		}

		if isRun {
			appendValues(history.Values, measureContainer(&c, at))
		} else {
			appendValues(history.Values, h.measureGPU(containers, gpuIndex, at).Values)
		}

		for i, index := range runGPUs {
			appendValues(history.GPUs[i].Values, h.measureGPU(containers, index, at).Values)
		}
		history.Times = append(history.Times, at.Unix())
	}
	return history, nil
}

// keptQuantities lists the quantities that a real agent keeps a history of.
var keptQuantities = []gpu.Quantity{
	gpu.Utilization, gpu.MemoryUsed, gpu.MemoryTotal, gpu.Power, gpu.Temperature, model.RunCPU, model.RunMemoryLimit,
}

// appendValues appends the values of keptQuantities to series.
func appendValues(series model.MetricSeries, values map[gpu.Quantity]float64) {
	for _, q := range keptQuantities {
		if value, known := values[q]; known {
			series[q] = append(series[q], new(float32(value)))
		}
	}
}
