package nvml

import (
	"regexp"
	"strings"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/gpu"
)

// readBoard reads what identifies the board of a GPU. A GPU works without these values, so errors are ignored.
func (s *server) readBoard(handle nvml.Device) gpu.Board {
	read := func(symbol string, get func() (string, nvml.Return)) string {
		if !s.lib.has(symbol) {
			return ""
		}
		text, ret := get()
		if text = strings.TrimSpace(text); ret != nvml.SUCCESS || !boardText.MatchString(text) || isPlaceholder(text) {
			return ""
		}
		return text
	}
	return gpu.Board{
		Serial:     read("nvmlDeviceGetSerial", handle.GetSerial),
		PartNumber: read("nvmlDeviceGetBoardPartNumber", handle.GetBoardPartNumber),
		Firmware:   read("nvmlDeviceGetVbiosVersion", handle.GetVbiosVersion),
	}
}

// boardText matches serial numbers, part numbers and versions. A damaged InfoROM can contain any bytes.
var boardText = regexp.MustCompile(`^[0-9A-Za-z][0-9A-Za-z._-]{0,29}$`)

// isPlaceholder reports whether a text has only zeros, like the value of a field that was never written.
func isPlaceholder(text string) bool { return strings.Trim(text, "0.-") == "" }
