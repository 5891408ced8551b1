package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

// topInterval is how often the display refreshes. Nodes take a sample every 10 seconds.
const topInterval = 5 * time.Second

// TopCommand returns the "berth top" command.
func TopCommand(a *cli.App) *cobra.Command {
	var once, instances bool
	c := &cobra.Command{
		Use:   "top",
		Short: "Show live GPU utilization",
		Long: `Show each GPU's utilization, memory, power, temperature and idle time, and who's using it.
In a terminal, the display refreshes until you press Ctrl-C.

A dash means the metric is unavailable or the node isn't responding. Names from workspaces
you don't belong to are hidden. For usage history, open the web UI: berth ui`,
		Example: `  berth top
  berth top --instances     # CPU, memory and GPU usage per instance
  berth top --once -o json`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			if instances {
				return cli.ShowLive(c.Context(), a, cl, once, topInterval, fetchInstanceLoad, instanceLoadView)
			}
			return cli.ShowLive(c.Context(), a, cl, once, topInterval, fetchGPULoad, gpuLoadView)
		}),
	}
	c.Flags().BoolVar(&once, "once", false, "print once and exit")
	c.Flags().BoolVar(&instances, "instances", false, "show the workspace's running instances instead of GPUs")
	return c
}

// gpuLoad is a GPU with its current measurements.
type gpuLoad struct {
	gpu.Device
	Values    metrics   `json:"values"`
	IdleSince time.Time `json:"idle_since,omitzero"`

	// Owners lists the owners of the instances that hold the GPU, leaving out instances that the caller can't see.
	Owners []string `json:"owners,omitempty"`
}

func fetchGPULoad(ctx context.Context, cl *client.Client) ([]gpuLoad, error) {
	devices, err := cli.AllDevices(ctx, cl, client.ListOptions{})
	if err != nil {
		return nil, err
	}

	sampleList, err := cli.ListAll(ctx, cl.DeviceMetrics, client.ListOptions{})
	if err != nil {
		return nil, err
	}

	samples := map[string]gpu.Sample{} // keyed by GPU UUID
	for _, sample := range sampleList {
		samples[sample.UUID] = sample
	}

	n := cli.NewNameResolver(ctx, cl)
	loads := output.Map(devices, func(d gpu.Device) gpuLoad {
		sample := samples[d.UUID]
		load := gpuLoad{Device: d, Values: sample.Values, IdleSince: sample.IdleSince}
		for _, h := range d.Holders {
			owner := n.HolderOwner(h.Run)
			if owner != "" && !slices.Contains(load.Owners, owner) {
				load.Owners = append(load.Owners, owner)
			}
		}
		return load
	})
	return loads, nil
}

func gpuLoadView(n *cli.NameResolver) output.View[gpuLoad] {
	return output.View[gpuLoad]{
		Name: func(l *gpuLoad) string { return l.UUID },
		Columns: []output.Column[gpuLoad]{
			{Title: "NODE", Cell: func(l *gpuLoad) string { return n.Node(l.Node) }},
			{Title: "GPU", Cell: func(l *gpuLoad) string { return strconv.Itoa(l.Index) }},
			{Title: "TYPE", Cell: func(l *gpuLoad) string { return l.Type }},
			{Title: "UTIL", Cell: func(l *gpuLoad) string { return l.Values.text(gpu.Utilization) }},
			{Title: "MEMORY", Cell: func(l *gpuLoad) string {
				return l.Values.gpuMemory(gpu.MemoryUsed, float64(l.MemoryMiB*bytesPerMiB))
			}},
			{Title: "POWER", Cell: func(l *gpuLoad) string { return l.Values.text(gpu.Power) }},
			{Title: "TEMP", Cell: func(l *gpuLoad) string { return l.Values.text(gpu.Temperature) }},
			{Title: "IDLE", Cell: func(l *gpuLoad) string { return output.Age(l.IdleSince) }},
			{Title: "OWNER", Cell: func(l *gpuLoad) string { return strings.Join(l.Owners, ", ") }},
			{Title: "USED BY", Cell: func(l *gpuLoad) string {
				usedBy := cmp.Or(holderText(n, &l.Device), string(l.State))
				return usedBy + pressureText(n, l.Holders) + findingsText(&l.Device)
			}},
			{Title: "UUID", Wide: true, Cell: func(l *gpuLoad) string { return l.UUID }},
		},
	}
}

// findingsText returns a tag such as " [hardware slowdown]" for a GPU's problem and for each of its notices.
func findingsText(d *gpu.Device) (text string) {
	if reason := d.MultiGPUProblem().Reason; reason != "" {
		text = " [" + words.Reason(reason) + "]"
	}
	for _, notice := range d.Notices {
		text += " [" + words.Reason(notice.Reason) + "]"
	}
	return text
}

// pressureText returns a tag such as " [storage full]" for each run on a GPU that is low on some resource.
func pressureText(n *cli.NameResolver, holders []gpu.Holder) (text string) {
	for _, h := range holders {
		if pressure := words.Reason(n.ResourcePressure(h.Run)); pressure != "" {
			text += " [" + pressure + "]"
		}
	}
	return text
}

// instanceLoad is a running instance with its current measurements.
type instanceLoad struct {
	model.Instance
	Values metrics `json:"values"`
}

func fetchInstanceLoad(ctx context.Context, cl *client.Client) ([]instanceLoad, error) {
	// Array: "*" includes the tasks of every job array.
	filter := client.ListOptions{Status: string(model.StatusRunning), Array: "*"}
	running, err := cli.ListAll(ctx, cl.Instances, filter)
	if err != nil {
		return nil, err
	}

	samples, err := cl.RunMetrics(ctx, "")
	if err != nil {
		return nil, err
	}

	values := map[string]metrics{} // keyed by instance ID
	for _, r := range samples.Items {
		values[r.Instance] = r.Values
	}

	// Leave out job arrays and gangs (multi-node jobs). Each of their parts is an instance with its own row.
	running = slices.DeleteFunc(running, func(i model.Instance) bool { return i.HasParts() })
	loads := output.Map(running, func(i model.Instance) instanceLoad {
		return instanceLoad{Instance: i, Values: values[i.ID]}
	})
	return loads, nil
}

func instanceLoadView(*cli.NameResolver) output.View[instanceLoad] {
	return output.View[instanceLoad]{
		Columns: []output.Column[instanceLoad]{
			{Title: "NAME", Cell: func(l *instanceLoad) string { return l.Name }},
			{Title: "OWNER", Cell: func(l *instanceLoad) string { return l.Owner }},
			{Title: "CPUS", Cell: (*instanceLoad).cores},
			{Title: "MEMORY", Cell: (*instanceLoad).memory},
			{Title: "GPUS", Cell: func(l *instanceLoad) string { return strconv.Itoa(l.ResourcesInUse().GPUCount) }},
			{Title: "GPU UTIL", Cell: func(l *instanceLoad) string { return l.Values.text(model.RunGPUUtilization) }},
			{Title: "GPU MEMORY", Cell: func(l *instanceLoad) string {
				return l.Values.gpuMemory(model.RunGPUMemoryUsed, l.Values[model.RunGPUMemoryTotal])
			}},
			{Title: "PRESSURE", Cell: func(l *instanceLoad) string { return words.Reason(l.ResourcePressure()) }},
			{Title: "ID", Wide: true, Cell: func(l *instanceLoad) string { return l.ID }},
		},
	}
}

const bytesPerMiB = 1 << 20

// metrics maps each measured quantity, such as power or temperature, to its current value.
type metrics map[gpu.Quantity]float64

// format returns the value of q as formatted by toText, or "" if q wasn't measured.
func (m metrics) format(q gpu.Quantity, toText func(value float64) string) string {
	value, known := m[q]
	if !known {
		return ""
	}
	return toText(value)
}

// text returns a measurement with its unit.
func (m metrics) text(q gpu.Quantity) string {
	return m.format(q, func(value float64) string { return metricText(q, value) })
}

// gpuMemory returns used and total GPU memory, such as "54/80 GiB". q is the quantity that measures used memory.
func (m metrics) gpuMemory(q gpu.Quantity, totalBytes float64) string {
	return m.format(q, func(used float64) string {
		return words.PartOfSize(int64(used)/bytesPerMiB, int64(totalBytes)/bytesPerMiB)
	})
}

// cores returns the cores in use and the limit, such as 1.5/4.
func (l *instanceLoad) cores() string {
	limit := words.Milli(l.ResourcesInUse().CPUMilli)
	return l.Values.format(model.RunCPU, func(used float64) string { return fmt.Sprintf("%.1f/%s", used, limit) })
}

// memory returns the memory in use and the limit, such as 15.5/16 GiB.
func (l *instanceLoad) memory() string {
	limit := l.ResourcesInUse().MemoryMiB
	return l.Values.format(model.RunMemoryUsed, func(used float64) string {
		return words.PartOfSize(int64(used)/bytesPerMiB, limit)
	})
}
