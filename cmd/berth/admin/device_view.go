package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/gpu"
	"berth/internal/words"
)

// deviceView describes how to print a device, which is a GPU or a MIG slice. A device's holders are the runs that it's
// allocated to. Runs can share a device, so each holder has a fraction of it, measured in thousandths (Milli).
func deviceView(n *cli.NameResolver) output.View[gpu.Device] {
	usedBy := func(d *gpu.Device) string {
		users := cmp.Or(holderText(n, d), reservationText(d))
		return withHostProcesses(users, d)
	}
	// MultiGPUProblem is the broadest check: it also reports faults that still allow single-GPU runs.
	reason := func(d *gpu.Device) string { return words.Reason(d.MultiGPUProblem().Reason) }
	messages := func(d *gpu.Device) string { return strings.Join(deviceMessages(d), ". ") }

	return output.View[gpu.Device]{
		Columns: []output.Column[gpu.Device]{
			{Title: "UUID", Wide: true, Cell: func(d *gpu.Device) string { return d.UUID }},
			{Title: "NAME", Cell: func(d *gpu.Device) string { return d.Name }},
			{Title: "TYPE", Cell: func(d *gpu.Device) string { return d.Type }},
			{Title: "MEMORY", Wide: true, Cell: func(d *gpu.Device) string { return words.Size(d.MemoryMiB) }},
			{Title: "STATE", Cell: func(d *gpu.Device) string { return string(d.State) }},
			{Title: "HEALTH", Cell: deviceHealth},
			{Title: "USED BY", Cell: usedBy},
			{Title: "SOURCE", Cell: deviceSource},
			{Title: "PCI", Wide: true, Cell: func(d *gpu.Device) string { return d.PCIBusID }},
			{Title: "REASON", Wide: true, Cell: reason},
			{Title: "PROBLEM", Cell: problemCause},
			{Title: "MESSAGE", HasAdvice: true, Wide: true, Cell: messages},
		},
		Detail: func(d *gpu.Device) []output.Section { return deviceDetail(n, d) },
	}
}

func deviceDetail(n *cli.NameResolver, d *gpu.Device) []output.Section {
	return []output.Section{
		{Label: "Name", Text: d.Name},
		{Label: "UUID", Text: d.UUID},
		{Label: "Node", Text: n.Node(d.Node)},
		{Label: "Model", Text: d.Model},
		{Label: "Serial", Text: d.Serial},
		{Label: "Type", Text: d.Type},
		{Label: "Memory", Text: words.Size(d.MemoryMiB)},
		{Label: "Source", Text: deviceSource(d)},
		{Label: "State", Text: string(d.State)},
		{Label: "Health", Text: deviceHealth(d)},
		{Label: "Reason", Text: words.Reason(d.MultiGPUProblem().Reason)},
		messageSection("Message", d.Text),
		{Label: "Drains", Rows: drainRows(d)},
		{Label: "Notices", Rows: noticeRows(d.Notices)},
		{Label: "Since", Text: output.Time(d.Since)},
		{Label: "Reserved for", Text: reservationText(d)},
		{Label: "Blocked by", Text: d.Blocked},
		{Label: "Repair", Text: repairText(d)},
		{Label: "Health check", Text: lastHealthCheckText(d)},
		{Label: "Used by", Rows: output.Map(d.Holders, func(h gpu.Holder) []string {
			return []string{n.HolderName(h.Run), words.Percent(int64(h.Milli)), holderState(h), h.Run}
		})},
		{Label: "Host processes", Text: strings.Join(d.Tolerated, ", ")},
		{Label: "Metrics", Rows: metricRows(n, d)},
		{Label: "Index", Text: n.DeviceIndex(d)},
		{Label: "Minor number", Text: strconv.FormatInt(d.Minor, 10)},
		{Label: "PCI", Text: d.PCIBusID},
		{Label: "NUMA node", Text: strconv.Itoa(d.NUMANode)},
		{Label: "Parent GPU", Text: d.Parent},
	}
}

// metricRows returns the current measurements of a device.
func metricRows(n *cli.NameResolver, d *gpu.Device) [][]string {
	values := n.Samples(d)
	quantities := slices.Sorted(maps.Keys(values))
	return output.Map(quantities, func(q gpu.Quantity) []string {
		return []string{words.Reason(string(q)), metricText(q, values[q])}
	})
}

// deviceHealth returns the text of the HEALTH column. A specific condition, such as "missing" or "worn", takes
// precedence over the device's general health.
func deviceHealth(d *gpu.Device) string {
	switch {
	case d.Missing:
		return "missing"
	case d.IsBeingTested():
		return gpu.ReasonChecking
	case d.Severity.IsBroken():
		return string(gpu.Broken)
	case d.Severity == gpu.Worn:
		return string(gpu.Worn)
	case d.IsSingleGPUOnly():
		return "single GPU only"
	}
	return string(d.Health)
}

// deviceMessages returns the full messages about a device's problem, drains and notices.
func deviceMessages(d *gpu.Device) (messages []string) {
	if d.Message != "" {
		messages = append(messages, d.Message)
	}
	// If the drain is the device's main problem, d.Message already describes it.
	if d.IsDrained() && d.Reason != gpu.ReasonDrained {
		messages = append(messages, d.DescribeDrains())
	}
	for _, notice := range d.Notices {
		messages = append(messages, notice.Message)
	}
	return messages
}

// problemCause returns the text of the PROBLEM column. It's like deviceMessages, but returns one line without advice.
func problemCause(d *gpu.Device) string {
	problem := d.MultiGPUProblem()
	problemIsDrain := problem.Reason == gpu.ReasonDrained

	var causes []string
	if problemIsDrain && d.RepairDrain() != "" {
		// The device is drained for a repair, which the problem's own message describes.
		causes = append(causes, problem.Brief())
	} else {
		if !problemIsDrain && problem.Message != "" {
			causes = append(causes, problem.Brief())
		}
		if d.IsDrained() {
			causes = append(causes, drainSummary(d))
		}
	}
	for _, notice := range d.Notices {
		causes = append(causes, notice.Brief())
	}
	return strings.Join(causes, "; ")
}

func deviceSource(d *gpu.Device) string {
	if d.Simulated {
		return "SIMULATED"
	}
	return "driver"
}

// holderText lists the instances that hold a device, with their GPU fractions. If there are none, it names the
// quarantined container that blocks the device, if any. Such a container doesn't belong to any run in this cluster.
func holderText(n *cli.NameResolver, d *gpu.Device) string {
	if len(d.Holders) == 0 && d.Blocked != "" {
		return "container " + d.Blocked
	}

	holders := output.Map(d.Holders, func(h gpu.Holder) string {
		if h.Milli < gpu.MilliPerDevice {
			return fmt.Sprintf("%s (%s)", n.HolderName(h.Run), words.Percent(int64(h.Milli)))
		}
		return n.HolderName(h.Run)
	})
	return strings.Join(holders, ", ")
}

// withHostProcesses appends a note such as " (host: Xorg)" to holders, the description of who is using a device. The
// note names the first of d.Tolerated, the processes outside containers that are allowed to use the GPU alongside runs.
func withHostProcesses(holders string, d *gpu.Device) string {
	if len(d.Tolerated) == 0 {
		return holders
	}

	names := d.Tolerated[0]
	if len(d.Tolerated) > 1 {
		names += ", …"
	}
	return strings.TrimSpace(holders + " (host: " + names + ")")
}

// reservationText names a device's current or next reservation, or returns "" if it has none.
func reservationText(d *gpu.Device) string {
	if d.Reservation == "" {
		return ""
	}
	return "reservation " + d.Reservation + " (" + output.Relative(d.ReservedFrom) + ")"
}

func holderState(h gpu.Holder) string {
	switch {
	case h.Stuck:
		return string(gpu.Stuck)
	case h.Releasing:
		return string(gpu.Releasing)
	}
	return string(gpu.Held)
}

// holderNames returns the names of the instances that hold any of the devices, without duplicates.
func holderNames(n *cli.NameResolver, devices []gpu.Device) []string {
	var found []string
	for i := range devices {
		for _, h := range devices[i].Holders {
			name := n.HolderName(h.Run)
			if !slices.Contains(found, name) {
				found = append(found, name)
			}
		}
	}
	return found
}
