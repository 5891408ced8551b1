package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/gpu"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/model/label"
)

func nodeView(n *cli.NameResolver) output.View[model.Node] {
	return output.View[model.Node]{
		ID: func(w *model.Node) string { return w.ID },
		Columns: []output.Column[model.Node]{
			{Title: "NAME", Cell: func(w *model.Node) string { return w.Name }},
			{Title: "STATUS", Cell: nodeStatus},
			{Title: "ROLE", Wide: true, Cell: func(w *model.Node) string { return w.Role }},
			{Title: "GPUS", Cell: func(w *model.Node) string { return inventoryText(n.NodeDevices(w.ID)) }},
			{Title: "FREE GPUS", Cell: func(w *model.Node) string { return strconv.Itoa(freeDevices(n.NodeDevices(w.ID))) }},
			{Title: "USED BY", Wide: true, Cell: func(w *model.Node) string { return strings.Join(holderNames(n, n.NodeDevices(w.ID)), ", ") }},
			{Title: "FREE CPUS", Cell: func(w *model.Node) string {
				return words.Milli(w.Free.CPUMilli) + "/" + words.Milli(w.Facts.CPUMilli)
			}},
			{Title: "FREE MEMORY", Cell: func(w *model.Node) string {
				return words.PartOfSize(w.Free.MemoryMiB, w.Facts.MemoryMiB)
			}},
			{Title: "FREE STORAGE", Wide: true, Cell: func(w *model.Node) string {
				return words.PartOfSize(w.Free.StorageMiB, w.Facts.StorageMiB)
			}},
			{Title: "AGE", Cell: func(w *model.Node) string { return output.Age(w.CreatedAt) }},
			{Title: "LABELS", Cell: func(w *model.Node) string { return label.Format(w.Labels) }},
			{Title: "VERSION", Wide: true, Cell: func(w *model.Node) string { return w.Facts.Version }},
			{Title: "RUNTIME", Wide: true, Cell: func(w *model.Node) string { return w.Facts.Runtime }},
			{Title: "KERNEL", Wide: true, Cell: func(w *model.Node) string { return w.Facts.Kernel }},
			{Title: "ID", Wide: true, Cell: func(w *model.Node) string { return w.ID }},
			{Title: "MESSAGE", HasAdvice: true, Wide: true, Cell: func(w *model.Node) string { return w.Message }},
		},
		Detail: func(w *model.Node) []output.Section { return nodeDetail(n, w) },
	}
}

func nodeStatus(w *model.Node) string {
	status := "ready"
	switch {
	case !w.Reachable:
		status = "unreachable for " + output.Age(w.Since)
	case !w.Ready:
		status = "not ready"
	}

	switch {
	case w.IsLost:
		status += ", lost"
	// Fenced means that an operator has confirmed that no run is left on the host.
	case !w.FencedAt.IsZero():
		status += ", fenced"
	case w.Draining && len(w.Runs) == 0:
		status += ", drained"
	case w.Draining && w.DrainDeadline.IsZero():
		status += fmt.Sprintf(", draining for repair (%s)", words.Count(len(w.Runs), "run"))
	case w.Draining && !w.DrainDeadlinePassed:
		status += fmt.Sprintf(", draining (%s, %s left)", words.Count(len(w.Runs), "run"), words.RoughDuration(time.Until(w.DrainDeadline)))
	case w.Draining:
		status += fmt.Sprintf(", draining (stopping %s)", words.Count(len(w.Runs), "run"))
	case w.Cordoned:
		status += ", cordoned"
	}

	if w.NoRuns {
		status += ", runs off"
	}
	if w.Waiting != nil {
		status += ", hardware not accepted"
	}
	return status
}

// waitingHardwareSection lists a node's new or changed hardware that a cluster admin hasn't accepted yet.
func waitingHardwareSection(w *model.Node) output.Section {
	s := output.Section{Label: "New hardware"}
	if w.Waiting != nil {
		s.Text = "unschedulable until a cluster admin accepts it"
		s.Rows = output.Map(w.Waiting.Items, func(item string) []string { return []string{item} })
		s.Rows = append(s.Rows, []string{"To accept it: berth admin node accept " + w.Name})
	}
	return s
}

// nodeRunCells returns the table row for a run on a node, including what a drain would do to it.
func nodeRunCells(r model.NodeRun) []string {
	ends := ""
	if !r.EndsAt.IsZero() {
		ends = "ends " + output.Remaining(r.EndsAt)
	}
	return []string{cmp.Or(r.Name, r.Run, "(hidden)"), r.User, string(r.Phase), ends, afterDrainTexts[r.AfterStop]}
}

var afterDrainTexts = map[model.AfterStop]string{
	model.AfterStopMoves: "if drained: moves to another node",
	model.AfterStopWaits: "if drained: waits for this node",
	model.AfterStopNone:  "if drained: won't restart",
}

func nodeDetail(n *cli.NameResolver, w *model.Node) []output.Section {
	f := &w.Facts
	devices := n.NodeDevices(w.ID)
	whyNoGPUs := ""
	if len(devices) == 0 {
		whyNoGPUs = cmp.Or(f.GPUMessage, "none")
	}

	return []output.Section{
		{Label: "Name", Text: w.Name},
		{Label: "ID", Text: w.ID},
		{Label: "Role", Text: w.Role},
		{Label: "Pending role", Text: w.NextRole},
		{Label: "Role problem", Text: w.RoleProblem},
		{Label: "Demoted", Text: output.Time(w.DemotedAt)},
		{Label: "Labels", Text: label.Format(w.Labels)},
		{Label: "Status", Text: nodeStatus(w)},
		{Label: "Reason", Text: words.Reason(w.Reason)},
		messageSection("Message", w.Text),
		{Label: "Cordoned", Text: w.CordonReason},
		waitingHardwareSection(w),
		{Label: "Since", Text: output.Time(w.Since)},
		{Label: "Run status", Text: w.RunsMessage},
		{Label: "Remaining volumes", Rows: output.Map(w.Volumes, nodeVolumeCells)},
		{Label: "Address", Text: w.Address},
		{Label: "Joined from", Text: w.JoinedFrom},
		{Label: "Capacity", Text: fmt.Sprintf("%s, %s memory, %s storage", words.Cores(f.CPUMilli), words.Size(f.MemoryMiB), words.Size(f.StorageMiB))},
		{Label: "Free", Text: freeText(w)},
		{Label: "Per GPU", Text: oneGPUText(w.OneGPU)},
		{Label: "Capacity note", Text: f.CapacityNote},
		{Label: "Runtime", Text: f.Runtime},
		{Label: "Weak isolation", Text: f.Weakness},
		{Label: "RDMA", Text: rdmaText(f.RDMA)},
		messageSection("DNS", f.DNSProblem),
		{Label: "Disk", Text: f.DiskProblem},
		messageSection("Gang network", cmp.Or(f.GangNetworkProblem(), message.Plain(cmp.Or(f.GangInterface.String(), f.GangAddress)))),
		{Label: "GPU source", Text: gpuSourceText(f)},
		{Label: "GPUs", Text: whyNoGPUs, Rows: output.Map(devices, func(d gpu.Device) []string {
			row := []string{n.DeviceIndex(&d), d.UUID, d.Type, string(d.State), deviceHealth(&d), holderText(n, &d), problemCause(&d)}
			if checked := checkedText(&d); checked != "" {
				row = append(row, "health check: "+checked)
			}
			return row
		})},
		{Label: "Runs", Rows: output.Map(w.Runs, nodeRunCells)},
		{Label: "Images", Rows: output.Map(w.Images, func(i model.NodeImage) []string {
			return []string{i.Reference, i.Digest, words.Bytes(i.Size)}
		})},
		{Label: "Quarantined containers", Rows: output.Map(w.Orphans, func(o model.Orphan) []string {
			return []string{o.Container, o.Reason, strings.Join(o.Devices, ", ")}
		})},
		{Label: "Publish address", Text: f.PublishAddress},
		{Label: "berthd", Text: f.Version},
		{Label: "Kernel", Text: strings.TrimSpace(f.Kernel + " " + f.Arch)},
		{Label: "Boot ID", Text: f.BootID},
		{Label: "Joined", Text: output.Time(w.CreatedAt)},
	}
}

func gpuSourceText(f *model.NodeFacts) string {
	switch {
	case f.GPUSource == "simulated":
		return "SIMULATED (no real hardware)"
	case f.CUDAVersion != "":
		return fmt.Sprintf("driver %s, CUDA %s", f.DriverVersion, f.CUDAVersion)
	case f.DriverVersion != "":
		return "driver " + f.DriverVersion
	}
	return f.GPUSource
}

// inventoryText counts devices by type, such as "8×A100-SXM4-80GB". A GPU with MIG slices counts as its slices.
func inventoryText(devices []gpu.Device) string {
	counts := map[string]int{}
	for i := range devices {
		if !devices[i].Missing && !hasSlices(devices, &devices[i]) {
			counts[devices[i].Type]++
		}
	}

	if len(counts) == 0 {
		return "0"
	}

	return strings.Join(output.Map(slices.Sorted(maps.Keys(counts)), func(t string) string {
		return fmt.Sprintf("%d×%s", counts[t], t)
	}), ", ")
}

// freeDevices counts the devices that can be allocated.
func freeDevices(devices []gpu.Device) int {
	free := 0
	for i := range devices {
		if devices[i].State == gpu.Free {
			free++
		}
	}
	return free
}

// rdmaText describes a node's RDMA devices, or says why gangs can't use RDMA there.
func rdmaText(f model.RDMAFacts) string {
	if f.Link == "" {
		return f.Problem
	}
	return fmt.Sprintf("%s (%s), available to gangs in trusted workspaces", f.Link, f.Devices)
}

func freeText(n *model.Node) string {
	text := func(c model.FreeCapacity) string {
		return fmt.Sprintf("%s, %s memory, %s storage", words.Cores(c.CPUMilli), words.Size(c.MemoryMiB), words.Size(c.StorageMiB))
	}
	if n.OneGPU == nil {
		return text(n.Free)
	}
	return text(n.Free) + " (for CPU-only runs: " + text(n.FreeWithoutGPUs) + ")"
}

func oneGPUText(r *model.Resources) string {
	if r == nil {
		return ""
	}
	return words.Cores(r.CPUMilli) + ", " + words.Size(r.MemoryMiB) + " memory"
}
