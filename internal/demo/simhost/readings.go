package simhost

import (
	"context"
	"slices"
	"time"

	"berth/cluster/gpuhistory"
	"berth/gpu"
	"berth/model"
)

// holderAt returns the container that has a GPU at a time; nil: none.
func holderAt(containers []container, uuid string, at time.Time) *container {
	for i := range containers {
		c := &containers[i]
		if !at.Before(c.started) && (c.ended.IsZero() || at.Before(c.ended)) &&
			slices.ContainsFunc(c.run.Devices, func(d model.DeviceAllocation) bool { return d.UUID == uuid }) {
			return c
		}
	}
	return nil
}

// measureGPU returns the reading of the GPU with an index at a time.
func (h *Host) measureGPU(containers []container, index int, at time.Time) gpu.Reading {
	r, load, memory := gpu.Reading{UUID: h.inventory.Devices[index].UUID, At: at}, 0.0, 0.0
	if c := holderAt(containers, r.UUID, at); c != nil {
		age := at.Sub(c.started)
		load, memory = c.loadAt(age, index), c.memoryAt(age)
		if span, isIdle := c.idleSpanAt(age); isIdle {
			r.IdleSince = c.started.Add(span.From)
		}
	}
	r.Values = h.model.Values(r.UUID, load, memory)
	return r
}

// indexesOf returns the indexes of a run's GPUs.
func (h *Host) indexesOf(c *container) (indexes []int) {
	for _, d := range c.run.Devices {
		indexes = append(indexes, slices.Index(h.UUIDs(), d.UUID))
	}
	slices.Sort(indexes)
	return indexes
}

// measureContainer returns the cores and the memory that a container uses at a time.
func measureContainer(c *container, at time.Time) map[gpu.Quantity]float64 {
	age, limit := at.Sub(c.started), float64(c.run.Resources.MemoryMiB<<20)
	return map[gpu.Quantity]float64{
		model.RunCPU:         float64(c.run.Resources.CPUMilli) / 1000 * (0.005 + 0.7*c.loadAt(age, 0)),
		model.RunMemoryUsed:  0.7 * c.memoryAt(age) * limit,
		model.RunMemoryLimit: limit,
	}
}

// Readings implements [model.NodeService].
func (h *Host) Readings(context.Context) (readings []gpu.Reading, err error) {
	now := h.Now()
	containers := h.containersSince(now)
	for i := range h.inventory.Devices {
		readings = append(readings, h.measureGPU(containers, i, now))
	}
	return readings, nil
}

// Record adds the load and the idle times of some whole minutes to a history, which must have the runs already.
func (h *Host) Record(history *gpuhistory.Store, from, until time.Time) {
	containers := h.containersSince(from)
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
				history.AddIdle(gpuhistory.Idle{Run: c.run.ID, GPU: index, From: c.started.Add(s.From), Until: c.started.Add(min(s.To, c.ageAt(until)))})
			}
		}
	}
}

// RunReadings implements [model.NodeService].
func (h *Host) RunReadings(context.Context) (readings []model.RunReading, err error) {
	now := h.Now()
	containers := h.containersSince(now)
	for _, c := range containers {
		values := measureContainer(&c, now)
		for _, index := range h.indexesOf(&c) {
			of := h.measureGPU(containers, index, now).Values
			values[model.RunGPUUtilization] += of[gpu.Utilization] / float64(len(c.run.Devices))
			values[model.RunGPUMemoryUsed] += of[gpu.MemoryUsed]
			values[model.RunGPUMemoryTotal] += of[gpu.MemoryTotal]
		}
		readings = append(readings, model.RunReading{Run: c.run.ID, At: now, Values: values})
	}
	return readings, nil
}

// ReadingHistory implements [model.NodeService].
func (h *Host) ReadingHistory(_ context.Context, id string) (model.ReadingHistory, error) {
	const interval = 10 * time.Second
	history, now := model.ReadingHistory{Times: []int64{}, Values: model.ReadingSeries{}}, h.Now()
	from := now.Add(-time.Hour).Truncate(interval)
	containers, index := h.containersSince(from), slices.Index(h.UUIDs(), id)
	c, isRun := h.container(id)
	if !isRun && index < 0 {
		return history, nil
	}
	var indexes []int
	if isRun {
		indexes = h.indexesOf(&c)
	}
	for _, i := range indexes {
		history.GPUs = append(history.GPUs, model.DeviceHistory{UUID: h.inventory.Devices[i].UUID, Values: model.ReadingSeries{}})
	}
	for at := from; !at.After(now); at = at.Add(interval) {
		switch {
		case !isRun:
			appendValues(history.Values, h.measureGPU(containers, index, at).Values)
		case at.Before(c.started):
			continue
		default:
			appendValues(history.Values, measureContainer(&c, at))
		}
		for n, i := range indexes {
			appendValues(history.GPUs[n].Values, h.measureGPU(containers, i, at).Values)
		}
		history.Times = append(history.Times, at.Unix())
	}
	return history, nil
}

// appendValues adds the quantities whose history a real agent keeps.
func appendValues(series model.ReadingSeries, values map[gpu.Quantity]float64) {
	for _, q := range []gpu.Quantity{gpu.Utilization, gpu.MemoryUsed, gpu.MemoryTotal, gpu.Power, gpu.Temperature, model.RunCPU, model.RunMemoryLimit} {
		if value, isKnown := values[q]; isKnown {
			series[q] = append(series[q], new(float32(value)))
		}
	}
}
