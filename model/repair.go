package model

import (
	"cmp"

	"berth/gpu"
)

// RepairDeviceRequest orders the repair of a GPU. For a repair in progress, the request can allow more (a reboot, or
// stopping services), or set an earlier deadline for the runs in the way.
type RepairDeviceRequest struct {
	Reboot          bool     `json:"reboot,omitempty" doc:"drain and reboot the node if a reset doesn't help"`
	StopServices    []string `json:"stop_services,omitempty" doc:"systemd services that may be stopped during the reset, such as dcgm.service, or all"`
	DeadlineSeconds *int64   `json:"deadline_seconds,omitempty" minimum:"0" maximum:"2592000" doc:"time until the runs in the way are stopped; default: never; 0: stop now"`
}

// Validate checks the names and the deadline.
func (r *RepairDeviceRequest) Validate() error {
	for _, name := range r.StopServices {
		if name != gpu.AllServices && !gpu.IsServiceName(name) {
			return InvalidField("stop_services", "%.60q is neither the name of a service, such as dcgm.service, nor all", name)
		}
	}
	return cmp.Or(validateCount("stop_services", len(r.StopServices), MaxReportChanges),
		ValidateRange("deadline_seconds", *cmp.Or(r.DeadlineSeconds, new(int64)), 0, int64(MaxDrainTimeout.Seconds())))
}
