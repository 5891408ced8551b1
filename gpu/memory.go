package gpu

import (
	"slices"
	"strconv"
	"strings"
)

const (
	// minMemoryPercent is the percentage of the requested memory that a device must have. It's below 100 because
	// the driver reserves some memory.
	minMemoryPercent = 97
	// minNominalPercent is the smallest percentage of its advertised size that a card is expected to report. It
	// allows for error correction (ECC), which takes another sixteenth of the memory.
	minNominalPercent = 92

	mibPerGiB = 1024
)

// nominalSizes lists the memory sizes that GPU data sheets commonly advertise, in GiB.
var nominalSizes = []int64{6, 8, 12, 16, 20, 24, 32, 40, 48, 64, 72, 80, 96, 128, 192, 288}

// HasMemory reports whether the device satisfies a request for mib of memory. People ask for the size on the data
// sheet, but the driver reports less: a "48 GB" L40S has 46,068 MiB.
func (i *Info) HasMemory(mib int64) bool {
	closeEnough := i.MemoryMiB*100 >= mib*minMemoryPercent
	return closeEnough || mib <= i.nominalGiB()*mibPerGiB
}

// nominalGiB returns a GPU's advertised memory size, or the size in a MIG profile's name. It returns 0 if the size
// is unknown.
func (i *Info) nominalGiB() int64 {
	// In a profile such as "3g.40gb", the size is between the last dot and "gb".
	if name, _, ok := strings.Cut(i.Profile, "gb"); ok {
		digits := name[strings.LastIndex(name, ".")+1:]
		size, _ := strconv.ParseInt(digits, 10, 16) // 0 if it isn't a number
		return size
	}

	// Round the reported size up to the next advertised size. If the gap is too large, the size is unknown.
	next := slices.IndexFunc(nominalSizes, func(size int64) bool { return size*mibPerGiB >= i.MemoryMiB })
	if next < 0 {
		return 0
	}
	size := nominalSizes[next]
	if i.MemoryMiB*100 < size*mibPerGiB*minNominalPercent {
		return 0
	}
	return size
}
