package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/gpu"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

func nodeCheckCommand(a *cli.App) *cobra.Command {
	var load time.Duration
	c := &cobra.Command{
		Use:   "check [NODE...]",
		Short: "Run GPU health checks",
		Long: `Run a health check on the free GPUs of the given nodes (default: all nodes). The exit code
is 1 if a check fails or can't run.

The health check runs a small computation on each GPU in a container and verifies the result.
It also measures host-to-GPU and GPU-to-GPU bandwidth. Add --load for a sustained stress test.
Nodes also run this check automatically, without the load.

GPUs in use are skipped. A GPU is unschedulable during its check. If it fails, it stays
unschedulable until it passes.`,
		Example: `  berth admin node check gpu-1
  berth admin node check --load 60s`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, nodes []string) (err error) {
			if load < 0 || load > model.MaxHealthCheckLoad*time.Second {
				return cli.Usagef("--load must be between 0s and %s (got %s)",
					words.Seconds(model.MaxHealthCheckLoad), load)
			}

			if len(nodes) == 0 {
				nodes, err = reachableNodes(c.Context(), cl)
				if err != nil {
					return err
				}
			}
			return checkNodes(c.Context(), a, cl, nodes, load)
		}),
	}
	c.Flags().DurationVar(&load, "load", 0, "stress test the GPUs for this long, e.g. 60s")
	return c
}

// reachableNodes lists the names of the nodes that are sending heartbeats.
var reachableNodes = cli.Nodes.All().
	Only(func(n *model.Node) bool { return n.Reachable }).
	Names(func(n *model.Node) string { return n.Name })

// checkNodes runs the health check on all nodes concurrently, and prints the results for all GPUs in one table.
func checkNodes(ctx context.Context, a *cli.App, cl *client.Client, nodes []string, load time.Duration) error {
	if len(nodes) > 1 {
		if err := cli.FindAll(ctx, cl.Nodes, nodes); err != nil {
			return err
		}
	}

	progress := a.NewProgress()
	progress.Show("checking GPUs on " + strings.Join(nodes, ", "))

	results := make([]*model.NodeHealthCheck, len(nodes))
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() {
			result, err := cl.CheckNodeHealth(ctx, node, load)
			if err != nil {
				errs[i] = fmt.Errorf("node %s: %w", node, err)
			}
			results[i] = result
		})
	}
	wg.Wait()
	progress.Clear()

	var gpus []model.DeviceHealthCheck
	for _, r := range results {
		if r != nil {
			gpus = append(gpus, r.GPUs...)
		}
	}

	if err := output.PrintList(a.Printer, healthCheckView(), gpus); err != nil {
		return err
	}

	errs = append(errs, healthCheckErrors(gpus)...)
	return errors.Join(errs...)
}

// healthCheckErrors returns up to two errors: one that counts the GPUs that failed, and one that counts those whose
// check was inconclusive. The total that each error mentions doesn't include skipped GPUs.
func healthCheckErrors(gpus []model.DeviceHealthCheck) (errs []error) {
	counts := map[string]int{} // keyed by result
	for _, g := range gpus {
		counts[healthCheckResult(g.Result)]++
	}

	checked := words.Count(len(gpus)-counts["skipped"], "GPU")
	if failed := counts["failed"]; failed > 0 {
		errs = append(errs, message.Errorf("%d of %s failed the health check", failed, checked).
			Advise("Failed GPUs are unschedulable until they pass"))
	}

	if untested := counts["untested"]; untested > 0 {
		errs = append(errs, fmt.Errorf("couldn't check %d of %s; scheduling isn't affected", untested, checked))
	}
	return errs
}

func healthCheckView() output.View[model.DeviceHealthCheck] {
	// speed returns a column for one of the measured bandwidths. bytesPerSecond picks that bandwidth from a result.
	speed := func(title string, bytesPerSecond func(*gpu.HealthCheck) int64) output.Column[model.DeviceHealthCheck] {
		return output.Column[model.DeviceHealthCheck]{
			Title: title,
			Cell: func(d *model.DeviceHealthCheck) string {
				if d.Result == nil || bytesPerSecond(d.Result) == 0 { // not measured
					return ""
				}
				return fmt.Sprintf("%.1f GB/s", float64(bytesPerSecond(d.Result))/1e9)
			},
		}
	}

	return output.View[model.DeviceHealthCheck]{
		Name: func(d *model.DeviceHealthCheck) string { return d.UUID },
		Columns: []output.Column[model.DeviceHealthCheck]{
			{Title: "GPU", Cell: func(d *model.DeviceHealthCheck) string { return d.Name }},
			{Title: "UUID", Wide: true, Cell: func(d *model.DeviceHealthCheck) string { return d.UUID }},
			{Title: "RESULT", Cell: func(d *model.DeviceHealthCheck) string { return healthCheckResult(d.Result) }},
			speed("TO GPU", func(check *gpu.HealthCheck) int64 { return check.ToDevice }),
			speed("FROM GPU", func(check *gpu.HealthCheck) int64 { return check.FromDevice }),
			speed("TO PEER", func(check *gpu.HealthCheck) int64 { return check.ToPeer }),
			{Title: "MESSAGE", HasAdvice: true, Cell: healthCheckMessage},
		},
	}
}

// healthCheckResult sums up a health check in one word. check is nil if the GPU was skipped.
func healthCheckResult(check *gpu.HealthCheck) string {
	switch {
	case check == nil:
		return "skipped"
	case check.IsInconclusive:
		return "untested"
	case check.HasFailed():
		return "failed"
	}
	return "ok"
}

// healthCheckMessage says why a GPU was skipped or failed the check. For a GPU that passed, it gives the details.
func healthCheckMessage(d *model.DeviceHealthCheck) string {
	check := d.Result
	if check == nil {
		return d.Skipped
	}
	if check.Failure != "" {
		return check.Failure
	}

	var parts []string
	if check.LoadSeconds > 0 {
		parts = append(parts, "under load for "+words.Seconds(int64(check.LoadSeconds)))
	}
	if check.Temperature > 0 {
		parts = append(parts, fmt.Sprintf("peak %d °C", check.Temperature))
	}
	if check.Note != "" {
		parts = append(parts, check.Note)
	}
	return strings.Join(parts, ", ")
}

// lastHealthCheckText returns the result and time of a GPU's latest health check, or "" if it has never had one.
func lastHealthCheckText(d *gpu.Device) string {
	if d.HealthCheck == nil {
		return ""
	}
	return healthCheckResult(d.HealthCheck) + " " + output.Time(d.HealthCheck.At)
}
