package doctor

import (
	"context"
	"slices"
	"strings"
)

// privateMounts lists the systemd settings that can give a unit its own mount namespace (systemd.exec(5)). Each setting
// maps to its harmless value, which creates no namespace. An empty value is harmless for all settings.
var privateMounts = map[string]string{
	"PrivateTmp":            "no",
	"PrivateDevices":        "no",
	"PrivateMounts":         "no",
	"PrivateIPC":            "no",
	"DynamicUser":           "no",
	"ProtectSystem":         "no",
	"ProtectHome":           "no",
	"ProtectControlGroups":  "no",
	"ProtectKernelTunables": "no",
	"ProtectKernelModules":  "no",
	"ProtectKernelLogs":     "no",
	"ProtectProc":           "default",
	"ProcSubset":            "all",
	"ReadWritePaths":        "",
	"ReadOnlyPaths":         "",
	"InaccessiblePaths":     "",
	"ExecPaths":             "",
	"NoExecPaths":           "",
	"BindPaths":             "",
	"BindReadOnlyPaths":     "",
	"TemporaryFileSystem":   "",
	"MountFlags":            "0",
	"RootDirectory":         "",
	"RootImage":             "",
	"MountImages":           "",
	"ExtensionImages":       "",
}

// checkUnit checks the state and settings of berthd.service.
func (e *checker) checkUnit(ctx context.Context) {
	if !e.exists("/run/systemd/system") {
		e.ok("unit", "systemd isn't running; make sure something else starts berthd at boot")
		return
	}

	out, err := e.Run(ctx, e.findProgram("systemctl"), "show", "berthd.service")
	if err != nil {
		e.warn("unit", "systemctl status berthd", "can't read berthd.service status: %v", err)
		return
	}

	props := parseProperties(out)
	e.checkUnitState(props)
	if props["LoadState"] != "loaded" {
		return
	}

	e.checkUnitMounts(props)
	if mode := props["KillMode"]; mode != "process" {
		e.fail("unit-kill-mode", "set KillMode=process in berthd.service, then systemctl daemon-reload",
			"KillMode is %s, so stopping berthd would also kill processes that containers need", mode)
	}
}

// parseProperties parses the output of `systemctl show`.
func parseProperties(text string) map[string]string {
	props := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			props[name] = value
		}
	}
	return props
}

func (e *checker) checkUnitState(props map[string]string) {
	state := props["ActiveState"]
	switch {
	case props["LoadState"] != "loaded":
		e.warn("unit", "install the berth package, or create a unit file",
			"berthd.service isn't loaded (%s), so berthd won't start at boot", props["LoadState"])
	case state == "failed":
		e.fail("unit", "journalctl -u berthd -e", "berthd.service failed (%s)", props["Result"])
	case state == "reloading" || props["SubState"] == "start": // starting can take minutes
		e.ok("unit", "berthd.service is %s", state)
	case state != "active":
		e.warn("unit", "systemctl enable --now berthd", "berthd.service is %s", state)
	case props["UnitFileState"] == "disabled":
		e.warn("unit", "systemctl enable berthd", "berthd.service is active but not enabled, so it won't start at boot")
	default:
		e.ok("unit", "berthd.service is active (restarts: %s)", props["NRestarts"])
	}
}

// checkUnitMounts looks for settings that would hide the volumes that berthd mounts from containerd. Containers would
// then write to the empty mount points instead.
func (e *checker) checkUnitMounts(props map[string]string) {
	var harmful []string
	for name, harmless := range privateMounts {
		if value := props[name]; value != "" && value != harmless {
			harmful = append(harmful, name+"="+value)
		}
	}
	if len(harmful) == 0 {
		e.ok("unit-mounts", "berthd.service doesn't use a private mount namespace")
		return
	}

	slices.Sort(harmful)
	unitFiles := strings.TrimSpace(props["FragmentPath"] + " " + props["DropInPaths"])
	e.fail("unit-mounts",
		"remove these settings from "+unitFiles+", then systemctl daemon-reload && systemctl restart berthd",
		"berthd.service has settings that create a private mount namespace, which hides volumes from containerd: %s",
		strings.Join(harmful, ", "))
}
