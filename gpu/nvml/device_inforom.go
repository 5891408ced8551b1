package nvml

import (
	"time"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// infoROMResult is the result of the latest validation of a GPU's InfoROM, the flash memory where it records errors.
type infoROMResult struct {
	known   bool // whether the validation reached a verdict
	corrupt bool
	next    time.Time // when the next validation is due
}

// Validating an InfoROM reads all of it from flash memory, which is slow.
const (
	// infoROMInterval is the time between validations. It matches DCGM, NVIDIA's own monitoring tool.
	infoROMInterval = time.Hour
	// corruptInfoROMInterval is shorter, so that the fault clears soon after a repair.
	corruptInfoROMInterval = time.Minute
	// infoROMTimePerRequest limits the time spent on validation. Any remaining GPUs wait for the next request.
	infoROMTimePerRequest = time.Second
)

// validateInfoROMs validates the InfoROM of each GPU that's due for a check, and stores the results in s.cache.
func (s *server) validateInfoROMs(devices []*device, p *progress, now func() time.Time) {
	start := now()
	for _, d := range devices {
		if isMIGDevice(&d.info) || !s.lib.has("nvmlDeviceValidateInforom") {
			continue
		}
		outOfTime := now().Sub(start) > infoROMTimePerRequest
		due := !start.Before(s.cache.infoROMs[d.info.UUID].next)
		if outOfTime || !due {
			continue
		}

		// Announce the call as if it woke the GPU, so that the parent process allows it a longer timeout.
		p.startGPUCall(d.gpu, true /* waking */)
		ret := d.ValidateInforom()
		result := infoROMResult{known: ret == nvml.SUCCESS, next: now().Add(infoROMInterval)}
		if ret == nvml.ERROR_CORRUPTED_INFOROM {
			result = infoROMResult{known: true, corrupt: true, next: now().Add(corruptInfoROMInterval)}
		}
		s.cache.infoROMs = withEntry(s.cache.infoROMs, d.info.UUID, result)
	}
}
