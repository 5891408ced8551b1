package nvml

import (
	"regexp"
	"strings"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// readSerial returns the serial number of a GPU's board, or "" if there is no usable one. A GPU works without a serial
// number, so errors are ignored.
func (s *server) readSerial(handle nvml.Device) string {
	if !s.lib.has("nvmlDeviceGetSerial") {
		return ""
	}

	serial, ret := handle.GetSerial()
	if ret != nvml.SUCCESS {
		return ""
	}

	serial = strings.TrimSpace(serial)
	if !serialText.MatchString(serial) || isPlaceholder(serial) {
		return ""
	}
	return serial
}

// serialText matches plausible serial numbers. The number comes from the GPU's flash memory (InfoROM), which can
// contain arbitrary bytes if it's damaged.
var serialText = regexp.MustCompile(`^[0-9A-Za-z][0-9A-Za-z._-]{0,29}$`)

// isPlaceholder reports whether text is all zeros and separators, like a field that was never written.
func isPlaceholder(text string) bool { return strings.Trim(text, "0.-") == "" }
