// Package systemd stops and starts host services and reboots the host. It delegates to systemd, so berthd needs neither
// CAP_SYS_BOOT nor the reboot system call.
package systemd

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// timeout limits each call. systemd gives a service 90 s to stop, and as much to start.
const timeout = 5 * time.Minute

// Systemctl calls the program systemctl.
type Systemctl struct{}

// MainProcess returns the main process of a service; 0: the service has none.
func (Systemctl) MainProcess(ctx context.Context, service string) (pid int, err error) {
	text, err := run(ctx, "show", "--value", "--property=MainPID", "--", service)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(text)
}

// WithDependents returns the units, followed by all active units that systemd stops together with the units. A start of the
// units doesn't start these dependents again. A unit that couldn't be started again is an error.
func (Systemctl) WithDependents(ctx context.Context, units []string) ([]string, error) {
	all := slices.Clone(units)
	for i := 0; i < len(all); i++ {
		flags, err := run(ctx, "show", "--value", "--property=Transient,RefuseManualStart", "--", all[i])
		if err != nil {
			return nil, err
		}
		if slices.Contains(strings.Fields(flags), "yes") {
			return nil, fmt.Errorf("can't stop %s automatically because systemctl wouldn't be able to restart it. Stop it manually", all[i])
		}

		dependents, err := run(ctx, "show", "--value", "--property=RequiredBy,RequisiteOf,BoundBy,ConsistsOf,PropagatesStopTo", "--", all[i])
		if err != nil {
			return nil, err
		}

		for unit := range strings.FieldsSeq(dependents) {
			state, err := run(ctx, "show", "--value", "--property=ActiveState", "--", unit)
			if err != nil {
				return nil, err
			}
			if state != "inactive" && state != "failed" && !slices.Contains(all, unit) {
				all = append(all, unit)
			}
		}
	}
	return all, nil
}

// Stop stops units, and waits for their end.
func (Systemctl) Stop(ctx context.Context, units []string) error {
	_, err := run(ctx, append([]string{"stop", "--"}, units...)...)
	return err
}

// Start starts units, and waits until they are active.
func (Systemctl) Start(ctx context.Context, units []string) error {
	_, err := run(ctx, append([]string{"start", "--"}, units...)...)
	return err
}

// Reboot begins an orderly reboot.
func (Systemctl) Reboot(ctx context.Context) error {
	_, err := run(ctx, "reboot")
	return err
}

func run(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var said strings.Builder
	cmd := exec.CommandContext(ctx, "systemctl", args...) // #nosec G204 -- names of units
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("systemctl %s failed (%w): %.300q", args[0], err, strings.TrimSpace(said.String()))
	}
	return strings.TrimSpace(string(out)), nil
}

var serviceCgroup = regexp.MustCompile(`(?m)^(?:0:|\d+:name=systemd):/(?:system\.slice/(?:[^/\n]+\.slice/)*)?([^/\n]+\.service)$`)

// ServiceOf returns the system service of a process from the text of /proc/PID/cgroup. The result is empty for a process
// of a login or of a user's own service, and for a process in a cgroup below that of a service, such as a container.
func ServiceOf(cgroups string) string {
	if found := serviceCgroup.FindStringSubmatch(cgroups); found != nil {
		return found[1]
	}
	return ""
}
