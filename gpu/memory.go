package gpu

import (
	"slices"
	"strconv"
	"strings"
)

// HasMemory reports whether a device has the requested memory. People ask for the size on the data sheet, but the driver
// reports less: an L40S with "48 GB" has 46 068 MiB.
func (i *Info) HasMemory(mib int64) bool {
	return i.MemoryMiB*100 >= mib*minMemoryPercent || mib <= i.nominalGiB()<<10
}

const (
	minMemoryPercent  = 97 // of any request is enough, because the driver reserves some memory
	minNominalPercent = 92 // of the nominal size is left if ECC takes a sixteenth too
)

// nominalSizes has the usual sizes on data sheets, in GiB.
var nominalSizes = []int64{6, 8, 12, 16, 20, 24, 32, 40, 48, 64, 72, 80, 96, 128, 192, 288}

// nominalGiB returns the size under which a GPU is sold, or the size in the name of a MIG profile; 0: unknown.
func (i *Info) nominalGiB() int64 {
	if name, _, isSlice := strings.Cut(i.Profile, "gb"); isSlice {
		size, _ := strconv.ParseInt(name[strings.LastIndex(name, ".")+1:], 10, 16)
		return size
	}
	at := slices.IndexFunc(nominalSizes, func(size int64) bool { return size<<10 >= i.MemoryMiB })
	if at < 0 || i.MemoryMiB*100 < (nominalSizes[at]<<10)*minNominalPercent {
		return 0
	}
	return nominalSizes[at]
}
