package nvml

import (
	"time"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/gpu"
	"berth/gpu/nvml/faults"
)

// This file runs in the child process that loads NVML. berthd keeps sending it watch requests, each of which waits
// briefly for GPU errors. Calls are announced through a progress value, so that berthd can detect a hang.

// watchedDevices tracks which devices are registered for NVML events.
type watchedDevices struct {
	events     nvml.EventSet   // nil until it's first needed
	registered map[string]bool // keyed by UUID
}

// watch waits for events, and then checks which GPUs the driver can no longer reach. In a new process, it lists the
// devices first, because the driver reports events only for registered devices.
func (s *server) watch(args watchArgs, p *progress) watchReply {
	start := time.Now()
	wait := time.Duration(args.WaitMillis) * time.Millisecond
	devices, _ := s.listOnce(p) // on error there are no devices, so watch just waits
	reply := watchReply{Events: s.collectEvents(devices, wait, p), Failed: map[int]failure{}}

	// If the driver doesn't support events, collectEvents returns immediately, so sleep for the rest of the time.
	left := wait - time.Since(start)
	if left > 0 && len(reply.Events) == 0 {
		time.Sleep(left)
	}

	// Make one call to each GPU, to find out whether the driver has lost it.
	for _, d := range devices {
		// Skip MIG devices, which are partitions of a GPU. Checking the GPU covers them.
		if isMIGDevice(&d.info) {
			continue
		}
		p.startGPUCall(d.gpu, false /* waking */)
		if _, ret := d.GetMemoryInfo(); isLost(ret) {
			reply.Failed[d.gpu] = failure{IsLost: true, Error: ret.Error()}
		}
	}
	return reply
}

// collectEvents blocks for up to wait until an event arrives. It returns that event, along with any others that are
// already queued.
func (s *server) collectEvents(devices []*device, wait time.Duration, p *progress) (events []gpu.Event) {
	set := s.eventSet(devices, p)
	if set == nil {
		return nil
	}

	for range maxEvents {
		p.startNonGPUCall()
		data, ret := set.Wait(uint32(wait.Milliseconds())) // #nosec G115 -- of the order of a second
		if ret != nvml.SUCCESS {
			return events
		}
		if event, ok := s.toEvent(devices, data); ok {
			events = append(events, event)
		}
		wait = 0 // from now on, take only events that are already queued
	}
	return events
}

// maxEvents limits the events in one answer, so that watch returns even if the driver never stops reporting them.
const maxEvents = 256

const watchedEvents = nvml.EventTypeXidCriticalError | nvml.EventTypeSingleBitEccError | nvml.EventTypeDoubleBitEccError

// eventSet returns the NVML event set with all GPUs registered, or nil if the driver doesn't support events.
func (s *server) eventSet(devices []*device, p *progress) nvml.EventSet {
	canRegister := s.lib.hasAll(
		"nvmlEventSetCreate", "nvmlEventSetFree", "nvmlDeviceRegisterEvents", "nvmlDeviceGetSupportedEventTypes")
	if !canRegister || !s.lib.hasAny("nvmlEventSetWait_v2", "nvmlEventSetWait") {
		return nil
	}

	w := &s.watched
	if w.events == nil {
		set, ret := s.lib.EventSetCreate()
		if ret != nvml.SUCCESS {
			return nil
		}
		w.events = set
		w.registered = map[string]bool{}
	}

	for _, d := range devices {
		if isMIGDevice(&d.info) || w.registered[d.info.UUID] {
			continue
		}

		p.startGPUCall(d.gpu, false /* waking */)
		supported, ret := d.GetSupportedEventTypes()
		if ret == nvml.SUCCESS && supported&watchedEvents != 0 {
			if ret := d.RegisterEvents(supported&watchedEvents, w.events); ret != nvml.SUCCESS {
				continue // try again next time
			}
		}
		// Mark the GPU even if it doesn't support these events, so that it isn't asked again.
		w.registered[d.info.UUID] = true
	}
	return w.events
}

// noGPUInstance is the GPU instance ID that NVML reports for an event on a whole GPU.
const noGPUInstance = 0xFFFFFFFF

// toEvent converts an NVML event. It returns false if the event's type or device is unknown.
func (s *server) toEvent(devices []*device, data nvml.EventData) (gpu.Event, bool) {
	event := gpu.Event{At: time.Now()}
	switch data.EventType {
	case nvml.EventTypeXidCriticalError:
		event.Kind = gpu.EventError
		event.Code = data.EventData
	case nvml.EventTypeSingleBitEccError:
		event.Kind = gpu.EventSingleBitECC
	case nvml.EventTypeDoubleBitEccError:
		event.Kind = gpu.EventDoubleBitECC
	default:
		return event, false
	}

	// Find the GPU, and fill in what the event means for it.
	for _, d := range devices {
		if !isMIGDevice(&d.info) && d.Device == data.Device {
			event.UUID = d.info.UUID
			faults.JudgeEvent(&event, d.gpu)
		}
	}

	// If the error names a MIG device, attribute the event to that device. Old drivers don't set the MIG IDs.
	if event.Kind == gpu.EventError && data.GpuInstanceId != noGPUInstance && s.lib.has("nvmlEventSetWait_v2") {
		for _, d := range devices {
			if d.info.Parent == event.UUID && d.mig.matches(data) {
				event.UUID = d.info.UUID
			}
		}
	}
	return event, event.UUID != ""
}

// matches reports whether an event belongs to this MIG device.
func (s migInstance) matches(data nvml.EventData) bool {
	// #nosec G115 -- below ten
	return uint32(s.GPUInstance) == data.GpuInstanceId && uint32(s.ComputeInstance) == data.ComputeInstanceId
}
