package gpu

import "regexp"

// MIG (Multi-Instance GPU) splits a card into isolated devices. A profile such as "3g.40gb" gives a device's size:
// here, 3 of the card's compute slices and 40 GB of memory.

// SeventhsPerCard is the number of compute slices on the largest cards that support MIG.
const SeventhsPerCard = 7

// computeSlices captures the number of compute slices in a canonical type name, such as the 3 in A100-MIG-3G.40GB.
var computeSlices = regexp.MustCompile(`MIG-?(?:\d+C\.)?([1-7])G`)

// Sevenths returns the range of sizes, in sevenths of a card, of the devices that match request. The request is a list
// of acceptable GPU types, such as "A100-MIG-3G.40GB|H100". An empty request means a whole card.
func Sevenths(request string) (smallest, largest int64) {
	smallest = SeventhsPerCard
	for name := range Alternatives(request) {
		// A name without MIG is a whole card. A MIG name without a profile can be a slice of any size.
		low := int64(SeventhsPerCard)
		high := int64(SeventhsPerCard)
		if found := computeSlices.FindStringSubmatch(name); found != nil {
			low = int64(found[1][0] - '0')
			high = low
		} else if NamesMIG(name) {
			low = 1
		}

		smallest = min(smallest, low)
		largest = max(largest, high)
	}
	return smallest, max(smallest, largest) // largest is still 0 if the request is empty
}

// NewSlice returns the Info for a MIG slice of this GPU, leaving its UUID empty. profile is a name such as "3g.40gb".
func (i *Info) NewSlice(profile string, memoryMiB int64) Info {
	s := *i
	s.UUID = ""
	s.Parent = i.UUID
	s.Unusable = ""
	s.Serial = ""

	s.Profile = profile
	s.MemoryMiB = memoryMiB
	s.Model = i.Model + " MIG " + profile
	s.Type = TypeName(s.Model)
	return s
}
