package nvml

import (
	"time"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// infoROMResult is the result of the latest validation of a GPU's InfoROM, the flash memory with its records of errors.
type infoROMResult struct {
	known, corrupt bool
	next           time.Time // of the next validation
}

// A validation reads the whole InfoROM from the flash memory, which is slow.
const (
	infoROMInterval        = time.Hour   // as in DCGM
	corruptInfoROMInterval = time.Minute // so that the fault ends soon after a repair
	infoROMTimePerRequest  = time.Second // afterwards, the other GPUs wait for the next request
)

// validateInfoROMs validates the InfoROMs that are due.
func (s *server) validateInfoROMs(devices []*device, p *progress, now func() time.Time) {
	began := now()
	for _, d := range devices {
		if d.info.Parent != "" || !s.lib.has("nvmlDeviceValidateInforom") || now().Sub(began) > infoROMTimePerRequest {
			continue
		}
		if began.Before(s.cache.infoROMs[d.info.UUID].next) {
			continue
		}

		p.beginGPUCall(d.gpu, true /* waking */) // for the longer time limit
		ret := d.ValidateInforom()
		result := infoROMResult{known: ret == nvml.SUCCESS, next: now().Add(infoROMInterval)}
		if ret == nvml.ERROR_CORRUPTED_INFOROM {
			result = infoROMResult{known: true, corrupt: true, next: now().Add(corruptInfoROMInterval)}
		}
		s.cache.infoROMs = withEntry(s.cache.infoROMs, d.info.UUID, result)
	}
}
