package state

import (
	"strconv"
	"strings"

	"berth/gpu"
	"berth/internal/message"
	"berth/model"
)

// healthOf returns the changes of health in the line of a report:
//
//	health=GPU:health:reason:severity:repair checked=GPU[:failure] notices=GPU:reason,reason
func healthOf(l *line) (list []model.DeviceHealth) {
	for _, v := range l.all("health") {
		p := strings.Split(v+"::::", ":")
		list = append(list, model.DeviceHealth{Device: p[0], Health: gpu.Health(p[1]),
			Reason: p[2], Text: message.Plain(p[2]), Severity: gpu.Severity(p[3]), Repair: gpu.Repair(p[4])})
	}
	for _, v := range l.all("checked") { // DEVICE, or DEVICE:FAILURE
		device, failure, _ := strings.Cut(v, ":")
		h := model.DeviceHealth{Device: device, Health: gpu.Healthy, HealthCheck: &gpu.HealthCheck{Failure: failure}}
		if index, err := strconv.ParseUint(l.get("order", ""), 10, 64); err == nil {
			h.HealthCheck.Order = gpu.Epoch{Incarnation: 1, Index: index}
		}
		if failure != "" {
			h.Health, h.Reason, h.Message = gpu.Unhealthy, gpu.ReasonHealthCheckFailed, failure
		}
		list = append(list, h)
	}
	for _, v := range l.all("notices") {
		device, reasons, _ := strings.Cut(v, ":")
		h := model.DeviceHealth{Device: device, Health: gpu.Healthy}
		for reason := range strings.SplitSeq(reasons, ",") {
			h.Notices = append(h.Notices, gpu.Notice{Reason: reason, Text: message.Plain(reason)})
		}
		list = append(list, h)
	}
	return list
}
