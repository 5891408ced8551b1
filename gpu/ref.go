package gpu

import (
	"iter"
	"strconv"
	"strings"

	"berth/internal/message"
)

// Ref returns how commands name a device: NODE/INDEX, or the UUID if the index could mean another device. all has the
// devices of the node.
func (d *Device) Ref(nodeName string, all iter.Seq[*Device]) string {
	if d.Parent != "" || d.Missing || d.Index < 0 {
		return d.UUID
	}
	for other := range all {
		if other.Parent == "" && other.Index == d.Index && other.UUID != d.UUID {
			return d.UUID
		}
	}
	return nodeName + "/" + strconv.Itoa(d.Index)
}

// WithRef returns a message of the device's node, which knows devices by UUID, with ref in its commands.
func (d *Device) WithRef(text message.Text, ref string) message.Text {
	return text.Map(strings.NewReplacer("device clear "+d.UUID, "device clear "+ref).Replace)
}
