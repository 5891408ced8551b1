package plausible

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"time"

	"berth/gpu"
	"berth/gpu/flap"
)

// A broken driver can describe a GPU with nonsense, such as no memory or another GPU's UUID. This file filters such
// descriptions out of the device list. It uses these terms:
//
//   - A description is impossible if it contains such nonsense, and valid otherwise.
//   - A cause is a phrase that says what's wrong, such as "a duplicate UUID". A valid description has an empty cause.
//   - A value is believed once it has passed the filter.
//
// There are three records of what came before. f.listed is the filter's previous result. f.identities holds the UUID
// and minor number of each GPU that has had a valid description, keyed by index. The known devices come from the
// caller, and are the only record that survives a restart.

// Limits on an inventory.
const (
	MaxGPUs       = 64 // per host
	MaxMIGDevices = 8  // per GPU
	maxNVLinks    = 256
	maxMinor      = 253 // device nodes with higher minor numbers control the whole driver
)

var (
	plainText    = regexp.MustCompile(`^[ -~]{0,128}$`)
	validModel   = regexp.MustCompile(`^[A-Za-z0-9][ -~]{0,95}$`)
	validProfile = regexp.MustCompile(`^[A-Za-z0-9.+-]{1,24}$`)
	validVersion = regexp.MustCompile(`^[0-9]{1,4}(\.[0-9]{1,4}){1,3}$`)
)

// changeTime is how long the driver must report a new memory size or PCI address before the change is believed.
const changeTime = 5 * time.Minute

// faultHold keeps a GPU marked as faulty until its description has been valid for a while.
var faultHold = flap.Rule{FirstHold: time.Minute}

// identity holds the values of a GPU that never change, as long as the driver stays loaded and the number of GPUs stays
// the same.
type identity struct {
	uuid  string
	minor int64
}

// impossibleGPU tracks a GPU that has had an impossible description.
type impossibleGPU struct {
	cause   string // empty once the fault has cleared
	history flap.History
}

// Inventory replaces the impossible values in a new list from the driver. known holds the devices from earlier lists,
// including those from before a restart.
//
// A GPU with an impossible description keeps its earlier description, MIG devices and links. If it has neither an
// earlier description nor a valid UUID, it's left out. Either way, Causes reports what was wrong.
func (f *Filter) Inventory(inventory *gpu.Inventory, known []gpu.Info, now time.Time) {
	if f.identities == nil {
		f.identities = map[int]identity{}
		f.changes = map[string]change{}
		f.impossible = map[int]*impossibleGPU{}
	}

	if !validVersion.MatchString(inventory.DriverVersion) {
		inventory.DriverVersion = ""
	}
	if !validVersion.MatchString(inventory.CUDAVersion) {
		inventory.CUDAVersion = ""
	}

	groups := groupByGPU(inventory)
	causes := f.findCauses(groups, known)

	believed := gpu.Inventory{Devices: []gpu.Info{}}
	// replaced has an entry for every GPU in believed, keyed by UUID. The value says whether the driver's description
	// was replaced with a substitute.
	replaced := map[string]bool{}
	// disputed holds the UUIDs that appeared in impossible descriptions, and so may belong to other GPUs.
	disputed := map[string]bool{}
	for i, g := range groups {
		reported := &g.devices[0]
		valid := causes[i] == ""
		f.noteCause(reported.Index, causes[i], now)
		if valid {
			f.identities[reported.Index] = identity{reported.UUID, reported.Minor}
		} else {
			disputed[reported.UUID] = true
			g = f.substitute(groups, causes, i, known)
		}

		// Leave out a GPU that can't be identified, or whose UUID is already in the list.
		if len(g.devices) == 0 || findDevice(believed.Devices, g.devices[0].UUID) != nil {
			continue
		}

		replaced[g.devices[0].UUID] = !valid
		for _, d := range g.devices {
			d = withPlainStrings(d)
			believed.Devices = append(believed.Devices, f.withoutJump(d, now))
		}
	}

	// Forget the pending changes of devices that are gone.
	maps.DeleteFunc(f.changes, func(uuid string, _ change) bool { return findDevice(believed.Devices, uuid) == nil })
	believed.Links = f.filterLinks(inventory.Links, replaced)
	believed.NVLinks = f.filterNVLinks(inventory.NVLinks, replaced, disputed)
	f.listed = believed

	inventory.NVLinks = maps.Clone(believed.NVLinks)
	inventory.Devices = slices.Clone(believed.Devices)
	inventory.Links = slices.Clone(believed.Links)
}

// Causes returns what was impossible in each faulty GPU's description, keyed by index. Every new message is reported to
// the cluster, so causes are stable: they don't change until the fault clears, and never quote the driver's values.
func (f *Filter) Causes() map[int]string {
	causes := map[int]string{}
	for index, g := range f.impossible {
		if g.cause != "" {
			causes[index] = g.cause
		}
	}
	return causes
}

// Retry lets each GPU's next valid description clear its fault immediately, without waiting for faultHold.
func (f *Filter) Retry() {
	for _, g := range f.impossible {
		g.history = flap.History{}
	}
}

// noteCause records what, if anything, is impossible in a GPU's latest description. The GPU keeps its first cause until
// the fault clears.
func (f *Filter) noteCause(index int, cause string, now time.Time) {
	g := f.impossible[index]
	if g == nil {
		if cause == "" {
			return
		}
		g = &impossibleGPU{}
		f.impossible[index] = g
	}

	active := g.history.Observe(faultHold, now, cause != "")
	if !active {
		g.cause = ""
	} else if g.cause == "" {
		g.cause = cause
	}
}

// group is a GPU with its partitions (MIG devices).
type group struct {
	devices []gpu.Info // the GPU comes first
}

// groupByGPU groups each GPU with the MIG devices that follow it. It relies on the order, because UUIDs may be wrong.
func groupByGPU(inventory *gpu.Inventory) (groups []group) {
	for _, d := range inventory.Devices {
		isMIGDevice := d.Profile != ""
		if isMIGDevice && len(groups) > 0 {
			last := &groups[len(groups)-1]
			last.devices = append(last.devices, d)
			continue
		}
		groups = append(groups, group{devices: []gpu.Info{d}})
	}
	return groups
}

// findCauses returns what is impossible in each group, or "" for a group that's fine. If two GPUs claim the same UUID
// or minor number, the one that had it before wins, and otherwise the first one does.
func (f *Filter) findCauses(groups []group, known []gpu.Info) []string {
	// Check the unchanged GPUs first, so that they get to keep their values.
	var unchanged, changed []int
	for i, g := range groups {
		d := &g.devices[0]
		previous := findGPU(known, d.Index)
		if previous != nil && previous.UUID == d.UUID && previous.Minor == d.Minor {
			unchanged = append(unchanged, i)
		} else {
			changed = append(changed, i)
		}
	}

	causes := make([]string, len(groups))
	takenUUIDs := map[string]bool{}
	takenMinors := map[int64]bool{}
	for _, i := range slices.Concat(unchanged, changed) {
		g := groups[i]
		causes[i] = f.findCause(g, takenUUIDs, takenMinors)
		if causes[i] != "" {
			continue
		}

		takenMinors[g.devices[0].Minor] = true
		for _, d := range g.devices {
			takenUUIDs[d.UUID] = true
		}
	}
	return causes
}

// findCause returns what is impossible in a group, given the UUIDs and minor numbers that other GPUs have taken.
func (f *Filter) findCause(g group, takenUUIDs map[string]bool, takenMinors map[int64]bool) string {
	for i, d := range g.devices {
		where := ""
		validName := validModel.MatchString(d.Model)
		if i > 0 { // a MIG device, which is named by its profile
			where = " on a MIG device"
			validName = validProfile.MatchString(d.Profile)
		}

		switch {
		case !validUUID.MatchString(d.UUID):
			return "an invalid UUID" + where
		case takenUUIDs[d.UUID] || findDevice(g.devices[:i], d.UUID) != nil:
			return "a duplicate UUID" + where
		case !validName:
			return "an invalid name" + where
		case !isPossibleSize(d.MemoryMiB):
			return "an invalid memory size" + where
		}
	}

	d := &g.devices[0]
	if d.Minor < 0 || d.Minor > maxMinor || takenMinors[d.Minor] {
		return "an invalid minor number"
	}

	// If a GPU's identity were allowed to change, two runs could get the same GPU.
	original := f.identities[d.Index]
	seenBefore := original != (identity{})
	if seenBefore && original != (identity{d.UUID, d.Minor}) {
		return "a changed UUID or minor number"
	}
	return ""
}

func isPossibleSize(memoryMiB int64) bool { return 0 < memoryMiB && memoryMiB <= maxMemoryMiB }

// substitute returns the devices to report in place of groups[at], whose description is impossible. The result is empty
// if the GPU can't be identified.
func (f *Filter) substitute(groups []group, causes []string, at int, known []gpu.Info) group {
	d := groups[at].devices[0]

	// A UUID is free if it's well formed, and no group with a valid description uses it.
	isFree := func(uuid string) bool {
		for i, g := range groups {
			if causes[i] == "" && findDevice(g.devices, uuid) != nil {
				return false
			}
		}
		return validUUID.MatchString(uuid)
	}

	// Prefer the GPU's entry in the previous result, along with its MIG devices.
	for _, g := range groupByGPU(&f.listed) {
		uuid := g.devices[0].UUID
		if uuid == f.identities[d.Index].uuid && isFree(uuid) {
			return g
		}
	}

	// Otherwise, look the GPU up among the known devices, by UUID if that can be trusted, and by index if not.
	trustsUUID := isFree(d.UUID)
	previous := findDevice(known, d.UUID)
	if !trustsUUID {
		previous = findGPU(known, d.Index)
	}

	// The match is only usable if it's a whole GPU, not a MIG device, and its own UUID is free.
	isKnown := previous != nil && previous.Parent == "" && isFree(previous.UUID)
	if !isKnown && !trustsUUID {
		return group{} // nothing identifies the GPU
	}
	if isKnown {
		d.UUID = previous.UUID
		d.Model = previous.Model
		d.Type = previous.Type
		d.MemoryMiB = previous.MemoryMiB
	}

	// Replace whatever is still impossible with a placeholder.
	if !validModel.MatchString(d.Model) {
		d.Model = "unknown"
		d.Type = "UNKNOWN"
	}
	if !isPossibleSize(d.MemoryMiB) {
		d.MemoryMiB = 0
	}
	if d.Minor < 0 || d.Minor > maxMinor {
		d.Minor = maxMinor
	}
	return group{devices: []gpu.Info{d}}
}

// withPlainStrings returns a copy of d in which overlong or unprintable strings are cleared. Unusable and
// UnusableAdvice are left alone, because they don't come from the driver.
func withPlainStrings(d gpu.Info) gpu.Info {
	plain := d
	fields := reflect.ValueOf(&plain).Elem()
	for i := range fields.NumField() {
		field := fields.Field(i)
		if field.Kind() == reflect.String && !plainText.MatchString(field.String()) {
			field.SetString("")
		}
	}

	plain.Unusable = d.Unusable
	plain.UnusableAdvice = d.UnusableAdvice
	return plain
}

// change is a pending change to a device: its new steadyValues, and when the driver first reported them.
type change struct {
	values string
	since  time.Time
}

// steadyValues encodes the parts of a description that hardly ever change while the driver is loaded.
func steadyValues(d *gpu.Info) string {
	return fmt.Sprint(d.MemoryMiB, "/", d.PCIBusID, "/", d.Capability)
}

// withoutJump hides sudden changes to d's steadyValues. It returns d with the previous values until the driver has
// reported the new ones for changeTime.
func (f *Filter) withoutJump(d gpu.Info, now time.Time) gpu.Info {
	previous := findDevice(f.listed.Devices, d.UUID)
	values := steadyValues(&d)

	// Earlier values count only for the same model, and only if the memory size wasn't substitute's placeholder of 0.
	hasBaseline := previous != nil && previous.Model == d.Model && previous.MemoryMiB != 0
	if !hasBaseline || steadyValues(previous) == values {
		delete(f.changes, d.UUID)
		return d
	}

	if f.changes[d.UUID].values != values {
		f.changes[d.UUID] = change{values, now}
	}

	if now.Sub(f.changes[d.UUID].since) < changeTime {
		d.MemoryMiB = previous.MemoryMiB
		d.PCIBusID = previous.PCIBusID
		d.Capability = previous.Capability
	}
	return d
}

func findDevice(list []gpu.Info, uuid string) *gpu.Info {
	if at := slices.IndexFunc(list, func(d gpu.Info) bool { return d.UUID == uuid }); at >= 0 {
		return &list[at]
	}
	return nil
}

// findGPU returns the whole GPU with the given index, or nil. It skips MIG devices, which have a Parent.
func findGPU(list []gpu.Info, index int) *gpu.Info {
	if at := slices.IndexFunc(list, func(d gpu.Info) bool { return d.Parent == "" && d.Index == index }); at >= 0 {
		return &list[at]
	}
	return nil
}
