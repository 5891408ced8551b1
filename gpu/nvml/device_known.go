package nvml

import (
	"bytes"
	"encoding/json"
	"os"

	"berth/gpu"
)

// knownDevices has all devices of the host, including devices that don't answer. It is the content of Config.KnownFile.
type knownDevices struct {
	Known       []gpu.Info  `json:"devices"`
	SwitchPorts switchPorts `json:"switch_ports,omitempty"`
}

// readKnown returns the devices that saveKnown has written before a restart, or no devices if there
// is no valid file.
func readKnown(cfg *Config) knownDevices {
	var file knownDevices
	text, err := os.ReadFile(cfg.KnownFile)
	if err != nil || json.Unmarshal(text, &file) != nil {
		return knownDevices{}
	}
	return file
}

// saveKnown writes the known devices to the file if they have changed. The caller holds mu, so
// saveKnown skips the slow fsync. That is safe: readKnown ignores a file that a power failure has damaged.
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
