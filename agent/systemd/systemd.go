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

// timeout limits each call to systemctl. systemd gives a service 90s to stop, and another 90s to start.
const timeout = 5 * time.Minute

// Systemctl controls systemd by running the systemctl command.
type Systemctl struct{}

// MainProcess returns the PID of a service's main process, or 0 if it has none.
func (Systemctl) MainProcess(ctx context.Context, service string) (pid int, err error) {
	text, err := run(ctx, "show", "--value", "--property=MainPID", "--", service)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(text)
}

// WithDependents returns units, followed by every active unit that systemd would stop along with them. The caller needs
// the full list, because starting units again doesn't bring those dependents back. WithDependents fails if any unit in
// the list couldn't be started again after a stop.
func (Systemctl) WithDependents(ctx context.Context, units []string) ([]string, error) {
	// The list grows during the loop, so that dependents of dependents are found too.
	all := slices.Clone(units)
	for i := 0; i < len(all); i++ {
		// A unit can't be started again if either of these properties is "yes".
		flags, err := run(ctx, "show", "--value", "--property=Transient,RefuseManualStart", "--", all[i])
		if err != nil {
			return nil, err
		}
		if slices.Contains(strings.Fields(flags), "yes") {
			return nil, fmt.Errorf(
				"can't stop %s automatically because systemctl wouldn't be able to restart it. Stop it manually",
				all[i])
		}

		dependents, err := run(ctx, "show", "--value",
			"--property=RequiredBy,RequisiteOf,BoundBy,ConsistsOf,PropagatesStopTo", "--", all[i])
		if err != nil {
			return nil, err
		}

		for unit := range strings.FieldsSeq(dependents) {
			state, err := run(ctx, "show", "--value", "--property=ActiveState", "--", unit)
			if err != nil {
				return nil, err
			}
			active := state != "inactive" && state != "failed"
			if active && !slices.Contains(all, unit) {
				all = append(all, unit)
			}
		}
	}
	return all, nil
}

// Stop stops units, and waits until they have stopped.
func (Systemctl) Stop(ctx context.Context, units []string) error {
	_, err := run(ctx, append([]string{"stop", "--"}, units...)...)
	return err
}

// Start starts units, and waits until they are active.
func (Systemctl) Start(ctx context.Context, units []string) error {
	_, err := run(ctx, append([]string{"start", "--"}, units...)...)
	return err
}

// Reboot starts an orderly reboot of the host.
func (Systemctl) Reboot(ctx context.Context) error {
	_, err := run(ctx, "reboot")
	return err
}

// run runs systemctl and returns its output, without surrounding whitespace.
func run(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "systemctl", args...) // #nosec G204 -- names of units
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("systemctl %s failed (%w): %.300q", args[0], err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}

// serviceCgroup matches a line of /proc/PID/cgroup such as "0::/system.slice/docker.service", in either the v2
// hierarchy or systemd's v1 hierarchy. It captures the service's name.
var serviceCgroup = regexp.MustCompile(
	`(?m)^(?:0:|\d+:name=systemd):/(?:system\.slice/(?:[^/\n]+\.slice/)*)?([^/\n]+\.service)$`)

// ServiceOf returns the system service that a process belongs to, given the contents of its /proc/PID/cgroup. It
// returns "" for a process in a login session or a user service, and for one in a cgroup nested under a service's, such
// as a container.
func ServiceOf(cgroups string) string {
	if found := serviceCgroup.FindStringSubmatch(cgroups); found != nil {
		return found[1]
	}
	return ""
}
