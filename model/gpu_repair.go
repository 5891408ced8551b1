package model

import (
	"berth/gpu"
)

// RepairDeviceRequest starts the repair of a faulty GPU. If a repair is already in progress, the request can allow more
// disruptive steps (rebooting the node or stopping services), or set an earlier deadline for the runs that block the
// repair.
type RepairDeviceRequest struct {
	Reboot          bool     `json:"reboot,omitempty" doc:"drain and reboot the node if a reset doesn't help"`
	StopServices    []string `json:"stop_services,omitempty" doc:"systemd services that can be stopped during the reset, e.g. dcgm.service, or all"`
	DeadlineSeconds *int64   `json:"deadline_seconds,omitempty" minimum:"0" maximum:"2592000" doc:"how long to wait before stopping runs that block the repair; 0 to stop them now (default: never)"`
}

// Validate checks the service names and the deadline.
func (r *RepairDeviceRequest) Validate() error {
	for _, name := range r.StopServices {
		if name != gpu.AllServices && !gpu.IsServiceName(name) {
			return InvalidField("stop_services",
				"must be a service name, e.g. dcgm.service, or \"all\" (got %.60q)", name)
		}
	}
	if err := validateCount("stop_services", len(r.StopServices), MaxReportChanges); err != nil {
		return err
	}

	if r.DeadlineSeconds == nil {
		return nil
	}
	return ValidateRange("deadline_seconds", *r.DeadlineSeconds, 0, int64(MaxDrainTimeout.Seconds()))
}
