package workload

import (
	"context"
	"crypto/rand"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/model"
)

const (
	// A setup's default storage stays within these bounds. PyTorch and its download cache alone take 9 GiB.
	minSetupStorageMiB = 1 << 10
	maxSetupStorageMiB = 50 << 10

	// setupCopies is how many times a node needs the space that a setup has written. The image, compressed and unpacked,
	// is about as large as the volume at its fullest: 9 GiB each for PyTorch. The unused part of the volume is released
	// before the save.
	setupCopies = 2
)

// planSetup does a dry run of a setup's job. Unless r sets the storage, planSetup chooses it and stores it in r.
// instanceMiB is the storage of the instance that needs the image, or nil for the default.
func planSetup(
	ctx context.Context, cl *client.Client, r *model.CreateInstanceRequest, instanceMiB *int64,
) (*model.Instance, error) {
	if r.Resources.StorageMiB != nil {
		return planUnnamed(ctx, cl, *r)
	}

	// Without the list of nodes, the dry run still checks the request.
	if nodes, err := cl.Nodes.List(ctx, client.ListOptions{}); err == nil {
		var freeMiB int64
		for _, node := range nodes.Items {
			freeMiB = max(freeMiB, node.FreeWithoutGPUs.StorageMiB)
		}

		r.Resources.StorageMiB = new(defaultSetupStorage(freeMiB, instanceMiB))
		planned, err := planUnnamed(ctx, cl, *r)
		if err == nil && !planned.Plan.Placement.Impossible {
			return planned, nil
		}
	}

	// The setup may not be allowed on the node with the most space. A default must never be the reason for a refusal, so
	// fall back to what the instance needs anyway.
	r.Resources.StorageMiB = instanceMiB
	return planUnnamed(ctx, cl, *r)
}

// defaultSetupStorage returns the storage for a setup on a node with freeMiB. It leaves space for the image, unless the
// instance itself asks for more.
func defaultSetupStorage(freeMiB int64, instanceMiB *int64) int64 {
	mib := min(freeMiB/setupCopies, maxSetupStorageMiB)
	if instanceMiB != nil {
		mib = max(mib, min(*instanceMiB, freeMiB))
	}
	return max(mib, minSetupStorageMiB)
}

// checkSetupSpace fails if the node can't save a setup's image, and warns if it may not be able to.
func checkSetupSpace(a *cli.App, plan *model.InstancePlan) error {
	if plan.SetupRefusal.Message != "" {
		return &message.Error{Text: plan.SetupRefusal}
	}
	if plan.SetupWarning.Message != "" {
		for _, line := range plan.SetupWarning.Prefix("Warning: ").Lines() {
			a.PrintNote("%s", line)
		}
	}
	return nil
}

// planUnnamed does a dry run of r under a name that can't be taken.
func planUnnamed(ctx context.Context, cl *client.Client, r model.CreateInstanceRequest) (*model.Instance, error) {
	r.Name = model.Slugify("setup-" + rand.Text())
	return planInstance(ctx, cl, r, true /* checkRegistry */)
}
