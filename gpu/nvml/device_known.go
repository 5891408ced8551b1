package nvml

import (
	"bytes"
	"encoding/json"
	"os"

	"berth/gpu"
)

// knownDevices lists all of the host's devices, including unresponsive ones. It's what Config.KnownFile stores.
type knownDevices struct {
	Known       []gpu.Info  `json:"devices"`
	SwitchPorts switchPorts `json:"switch_ports,omitempty"`
}

// readKnown returns the devices that saveKnown wrote before a restart, or none if the file is missing or invalid.
func readKnown(cfg *Config) knownDevices {
	var file knownDevices
	text, err := os.ReadFile(cfg.KnownFile)
	if err != nil || json.Unmarshal(text, &file) != nil {
		return knownDevices{}
	}
	return file
}

// saveKnown writes the known devices to Config.KnownFile, and logs any error. d.mu must be held.
func (d *Driver) saveKnown() {
	path := d.cfg.KnownFile
	if path == "" {
		return
	}

	text, err := json.Marshal(d.devices.knownDevices)
	if bytes.Equal(text, d.devices.saved) {
		return
	}

	d.devices.saved = text
	if err == nil {
		err = os.WriteFile(path+".new", text, 0o600)
	}
	if err == nil {
		err = os.Rename(path+".new", path)
	}
	if err != nil {
		d.cfg.Log.Warn("failed to save GPU list; unresponsive GPUs will show as missing after a restart", "error", err)
	}
}
