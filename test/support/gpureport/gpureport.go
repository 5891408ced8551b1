// Package gpureport lets GPU driver tests check that the cluster state accepts an inventory.
package gpureport

import (
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
)

// NewNode creates a cluster with one node, and returns a function that reports an inventory, unchanged, for that node.
// The function returns an error if the state rejects the report.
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

		report, _, _ = model.SplitReport(report)
		_, err := store.Propose(&state.Report{Report: report}, statetest.Node(node), at)
		return err
	}
}
