package devices

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"berth/agent/systemd"
	"berth/gpu"
	"berth/internal/retry"
	"berth/model"
)

// The driver refuses to reset a GPU while any process, such as a monitoring service, has it open. This file calls those
// processes openers. If the operator allows it, a repair stops their systemd services and restarts them afterward.

// Systemd controls the host's services. It's implemented by systemd.Systemctl.
type Systemd interface {
	MainProcess(ctx context.Context, service string) (pid int, err error)
	WithDependents(ctx context.Context, units []string) ([]string, error)
	Stop(ctx context.Context, units []string) error
	Start(ctx context.Context, units []string) error
	Reboot(ctx context.Context) error
}

const (
	// openerTimeout is how long a reset waits for processes that berth can't stop. They may be monitoring scripts,
	// which open a GPU only briefly.
	openerTimeout = 5 * time.Second
	// maxStartFailures is how many times the agent tries to restart a service before giving up.
	maxStartFailures = 30
)

// stopOpeners stops the services that have the GPUs open, if the repair order allows it. It returns a failure if
// something still prevents a reset. The caller must call startServices afterward, even after a failure.
func (r *repairer) stopOpeners(ctx context.Context, gpus []gpu.Info, order *gpu.RepairOrder) gpu.RepairResult {
	var services []string
	var result gpu.RepairResult
	retry.Poll(ctx, time.Second, openerTimeout, func() bool {
		services, result = r.findServices(ctx, gpus, order)
		return result.Failure == ""
	})
	if result.Failure != "" || len(services) == 0 {
		return result
	}

	units, err := r.m.cfg.Systemd.WithDependents(ctx, services)
	if err != nil {
		return gpu.RepairResult{Failure: err.Error()}
	}
	if i := slices.IndexFunc(units, func(unit string) bool { return !r.isStoppable(unit) }); i >= 0 {
		return gpu.RepairResult{Failure: fmt.Sprintf(
			"GPU is in use by %s, which can't be stopped without also stopping %s. Remove the systemd dependency",
			strings.Join(services, ", "), units[i])}
	}

	if slices.ContainsFunc(units, func(unit string) bool { return !order.CanStop(unit) }) {
		return gpu.RepairResult{
			Failure:        "resetting the GPU requires stopping " + strings.Join(units, ", "),
			NeededServices: units[:min(len(units), model.MaxReportChanges)],
		}
	}

	// Save the names before stopping anything, so that the services are restarted even after a crash.
	stopped := append(r.m.host.Checkpoint.StoppedServices(), units...)
	if err := r.m.host.Checkpoint.SetStoppedServices(stopped); err != nil {
		return gpu.RepairResult{Failure: err.Error()}
	}

	r.startFailures = 0
	r.m.host.Log.Info("stopping services for GPU reset", "services", units)
	if err := r.m.cfg.Systemd.Stop(ctx, units); err != nil {
		return gpu.RepairResult{Failure: err.Error(), MayNeedReboot: true}
	}
	return gpu.RepairResult{}
}

// findServices returns the services that have the GPUs open. It returns a failure if any opener can't be stopped.
func (r *repairer) findServices(
	ctx context.Context, gpus []gpu.Info, order *gpu.RepairOrder,
) (services []string, result gpu.RepairResult) {
	pids, err := r.m.cfg.GPU.FindOpeners(gpus)
	if err != nil {
		return nil, gpu.RepairResult{Failure: "can't list the node's processes: " + err.Error()}
	}

	for _, pid := range pids {
		process, exists := r.m.cfg.ProcessOf(pid)
		service := systemd.ServiceOf(process.Cgroup)
		if !exists || slices.Contains(services, service) {
			continue
		}

		startedByBerth := r.belongsToHolder(process, gpus) || (service != "" && service == r.ownService())
		if startedByBerth {
			return nil, gpu.RepairResult{
				Failure:       fmt.Sprintf("process %d (started by berth) still has the GPU open", pid),
				MayNeedReboot: true,
			}
		}

		// Ignore processes in other runs. They can't open this GPU, so they must have opened some other file with the
		// same name as its device node.
		if r.m.ownsCgroup(process.Cgroup) {
			continue
		}

		if !r.isStoppable(service) {
			hasDesktop := slices.ContainsFunc(gpus, func(g gpu.Info) bool { return r.m.hasDesktop(g.UUID) })
			if hasDesktop {
				return nil, gpu.RepairResult{
					MayNeedReboot: true,
					Failure: fmt.Sprintf(
						"can't reset a GPU that's running a desktop: process %d (%s) has it open. "+
							"Log out and run systemctl stop display-manager", pid, process.Command),
				}
			}
			return nil, gpu.RepairResult{Failure: fmt.Sprintf(
				"process %d (%s) has the GPU open and isn't a service that berth can stop. Stop it manually",
				pid, process.Command)}
		}

		// Any user can start a process inside a service like cron or ssh, and shouldn't be able to make berth stop the
		// service that way. So stop a service only if its main process has a GPU open, or if the repair order names it.
		mainPID, err := r.m.cfg.Systemd.MainProcess(ctx, service)
		if err != nil {
			return nil, gpu.RepairResult{Failure: err.Error()}
		}
		if !slices.Contains(pids, mainPID) && !slices.Contains(order.StopServices, service) {
			return nil, gpu.RepairResult{Failure: fmt.Sprintf(
				"process %d (%s) has the GPU open and isn't the main process of %s. "+
					"Stop the process, or stop the service with --stop", pid, process.Command, service)}
		}
		services = append(services, service)
	}
	return services, gpu.RepairResult{}
}

// belongsToHolder reports whether a process is in a container that still holds one of the GPUs or their MIG devices.
func (r *repairer) belongsToHolder(process Process, gpus []gpu.Info) bool {
	for _, g := range gpus {
		for _, device := range r.m.withMIGDevices(g.UUID) {
			for _, run := range r.m.host.Checkpoint.DeviceHolders(device) {
				if strings.Contains(process.Cgroup, run) {
					return true
				}
			}
		}
	}
	return false
}

// protectedServices matches the services that a repair never stops: those that berthd or the runs on other GPUs need,
// and those that any user can pass an open file to.
var protectedServices = regexp.MustCompile(
	`^(berthd|berth-guard|berth-containerd|containerd|nvidia-fabricmanager|nvidia-imex|dbus|dbus-broker|systemd-.*)\.service$`)

// isStoppable reports whether a repair can stop a unit, given an operator's permission.
func (r *repairer) isStoppable(unit string) bool {
	return gpu.IsServiceName(unit) && unit != r.ownService() && !protectedServices.MatchString(unit)
}

// ownService returns the name of berthd's systemd service, or "" if berthd isn't running as one.
func (r *repairer) ownService() string {
	self, _ := r.m.cfg.ProcessOf(os.Getpid())
	return systemd.ServiceOf(self.Cgroup)
}

// startServices restarts the services that stopOpeners stopped, even if the agent has restarted since then.
func (r *repairer) startServices(ctx context.Context) {
	stopped := r.m.host.Checkpoint.StoppedServices()
	if len(stopped) == 0 {
		return
	}

	if err := r.m.cfg.Systemd.Start(ctx, stopped); err != nil {
		r.startFailures++
		if r.startFailures < maxStartFailures || ctx.Err() != nil {
			r.m.warn("failed to restart services after GPU reset; will retry", err, "services", stopped)
			return
		}
		r.m.host.Log.Error("failed to restart services after GPU reset; start them manually",
			"services", stopped, "error", err)
	}

	if err := r.m.host.Checkpoint.SetStoppedServices(nil); err != nil {
		r.m.warn("failed to record that services were restarted", err)
	}
}
