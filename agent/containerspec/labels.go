package containerspec

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"berth/gpu"
	"berth/model"
	"berth/runtime"
)

// Container labels. An agent needs them to take over an existing container, for example after a restart of berthd.
const (
	LabelCluster     = "dev.berth/cluster"
	LabelRun         = "dev.berth/run"
	LabelInstance    = "dev.berth/instance"
	LabelWorkspace   = "dev.berth/workspace"
	LabelIncarnation = "dev.berth/incarnation" // Placement.Epoch.Incarnation
	LabelIndex       = "dev.berth/index"       // Placement.Epoch.Index
	LabelVolume      = "dev.berth/volume"      // the volume's ID, if the run has one
	LabelCache       = "dev.berth/cache"       // the cache's ID, if the run has one
	LabelDevices     = "dev.berth/devices"     // comma-separated UUIDs, with "=thousandths" appended for a GPU fraction
	LabelStopGrace   = "dev.berth/grace"       // in seconds
	LabelRelay       = "dev.berth/relay"       // set if berthd relays the container's requests to the node's proxy
)

// Placement describes which cluster and devices a container was created for, according to its labels.
type Placement struct {
	Cluster  string
	Instance string
	Volume   string    // the volume's ID, if the run has one
	Epoch    gpu.Epoch // position of the Raft log entry that placed the run
	Devices  []model.DeviceAllocation
}

// Labels returns the labels of an assignment's container.
func Labels(cluster string, a *model.Assignment) map[string]string {
	devices := make([]string, len(a.Devices))
	for i, d := range a.Devices {
		devices[i] = d.UUID
		if d.Milli != gpu.MilliPerDevice {
			devices[i] += "=" + strconv.Itoa(d.Milli)
		}
	}

	labels := map[string]string{
		LabelCluster:     cluster,
		LabelRun:         a.Run,
		LabelInstance:    a.Instance,
		LabelWorkspace:   a.Workspace,
		LabelIncarnation: strconv.FormatUint(a.Epoch.Incarnation, 10),
		LabelIndex:       strconv.FormatUint(a.Epoch.Index, 10),
		LabelDevices:     strings.Join(devices, ","),
		LabelStopGrace:   strconv.FormatInt(a.Spec.StopGrace, 10),
	}
	if volume := VolumeID(a); volume != "" {
		labels[LabelVolume] = volume
	}
	return labels
}

// VolumeID returns the ID of the run's volume. It returns "" if a is nil, has no volume, or has no path to mount it at.
func VolumeID(a *model.Assignment) string {
	if a == nil || a.Volume == nil || a.Spec.VolumePath == "" {
		return ""
	}
	return a.Volume.ID
}

// temporaryPrefix starts the ID of every temporary disk.
const temporaryPrefix = "tmp-"

// DiskID returns the ID of the disk that holds everything a run writes. That's its volume if it has one, and otherwise
// a temporary disk that's deleted with its container.
func DiskID(run, volume string) string {
	return cmp.Or(volume, temporaryPrefix+run)
}

// RunOfTemporary returns the run that a temporary disk is for. ok is false for a volume.
func RunOfTemporary(disk string) (run string, ok bool) {
	return strings.CutPrefix(disk, temporaryPrefix)
}

// IsTemporary reports whether the disk is deleted with its run's container.
func IsTemporary(disk string) bool { return strings.HasPrefix(disk, temporaryPrefix) }

// ParseLabels reads a container's placement from its labels. If the container wasn't created by an agent, it returns an
// error along with whatever it could parse.
func ParseLabels(c *runtime.Container) (Placement, error) {
	p := Placement{Cluster: c.Labels[LabelCluster], Instance: c.Labels[LabelInstance], Volume: c.Labels[LabelVolume]}

	// Keep parsing after an error, and return the last one.
	var lastErr error
	parseUint := func(text string) uint64 {
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			lastErr = fmt.Errorf("parse container %s label %q: %w", c.ID, text, err)
		}
		return n
	}

	p.Epoch.Incarnation = parseUint(c.Labels[LabelIncarnation])
	p.Epoch.Index = parseUint(c.Labels[LabelIndex])
	for entry := range strings.SplitSeq(c.Labels[LabelDevices], ",") {
		uuid, milli, shared := strings.Cut(entry, "=")
		if uuid == "" {
			continue
		}
		d := model.DeviceAllocation{UUID: uuid, Milli: gpu.MilliPerDevice}
		if shared {
			d.Milli = int(parseUint(milli))
		}
		p.Devices = append(p.Devices, d)
	}

	if p.Cluster == "" || c.Labels[LabelRun] != c.ID {
		lastErr = fmt.Errorf("container %s is missing berth's labels", c.ID)
	}
	return p, lastErr
}

// UUIDs returns the UUIDs of devices.
func UUIDs(devices []model.DeviceAllocation) []string {
	uuids := make([]string, len(devices))
	for i, d := range devices {
		uuids[i] = d.UUID
	}
	return uuids
}
