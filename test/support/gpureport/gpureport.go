// Package gpureport lets GPU driver tests check that the cluster state accepts an inventory, which is the list of GPUs
// and faults that a driver finds on a node.
package gpureport

import (
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
)

// NewNode creates the state of a cluster with one node. Each call of the returned function submits an inventory as that
// node's report, and returns an error if the state rejects the report.
func NewNode(t testing.TB) func(*gpu.Inventory) error {
	const node = "01980000-0000-7000-8000-000000000003"
	store := statetest.New()
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

	initCluster := &state.InitCluster{
		ID:        "01980000-0000-7000-8000-000000000001",
		Name:      "test",
		Workspace: "01980000-0000-7000-8000-000000000002",
	}
	store.MustPropose(t, initCluster, state.Caller{Role: model.RoleSystem, Principal: "leader"}, at)

	return func(inventory *gpu.Inventory) error {
		report := model.Report{
			Node:    node,
			Stamp:   model.BootTimestamp{BootID: "boot", BoottimeMS: 1},
			Devices: inventory,
		}

		for uuid, f := range inventory.Faults {
			report.Health = append(report.Health, model.DeviceHealth{
				Device:   uuid,
				Health:   gpu.Unhealthy,
				Reason:   f.Reason,
				Text:     f.Text,
				Severity: f.Severity,
				Repair:   f.Repair,
			})
		}

		// Like a real node, send only as much as fits in one report.
		report, _, _ = model.SplitReport(report)
		_, err := store.Propose(&state.Report{Report: report}, statetest.Node(node), at)
		return err
	}
}
