package nvml

import (
	"bytes"
	"encoding/json"
	"os"

	"berth/gpu"
)

// knownDevices lists all of the host's devices, including unresponsive ones. It's saved in Config.KnownFile, so that
// berthd still knows about a GPU that doesn't respond after a restart.
type knownDevices struct {
	Known       []gpu.Info  `json:"devices"`
	SwitchPorts switchPorts `json:"switch_ports,omitempty"`
}

// readKnown returns the devices that saveKnown wrote before a restart, or none if the file is missing or invalid.
func readKnown(cfg *Config) knownDevices {
	text, err := os.ReadFile(cfg.KnownFile)
	if err != nil {
		return knownDevices{}
	}

	var known knownDevices
	if err := json.Unmarshal(text, &known); err != nil {
		return knownDevices{}
	}
	return known
}

// saveKnown writes the known devices to Config.KnownFile, and logs any error. d.mu must be held.
func (d *Driver) saveKnown() {
	if d.cfg.KnownFile == "" {
		return
	}
	if err := d.devices.save(d.cfg.KnownFile); err != nil {
		d.cfg.Log.Warn("failed to save GPU list; unresponsive GPUs will show as missing after a restart", "error", err)
	}
}

// save writes the known devices to path if they have changed since the last attempt. It skips the slow fsync because
// Driver.mu is held. That's safe, since readKnown ignores a file that a power failure has damaged.
func (s *deviceState) save(path string) error {
	text, err := json.Marshal(s.knownDevices)
	if err != nil {
		return err
	}
	if bytes.Equal(text, s.saved) {
		return nil
	}
	s.saved = text

	if err := os.WriteFile(path+".new", text, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
