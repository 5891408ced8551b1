package workload

import (
	"context"
	"crypto/rand"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

const (
	// A setup's default storage stays within these bounds. PyTorch and its download cache alone take 9 GiB.
	minSetupStorageMiB = 1 << 10
	maxSetupStorageMiB = 50 << 10

	// setupCopies is how many copies of a setup's files its node holds while it saves them. One is on the job's
	// volume, whose unused space has been released by then. The other is the new image, which takes about as much
	// space when both its compressed and unpacked forms are counted. For PyTorch, each copy is 9 GiB.
	setupCopies = 2
)

// planSetup does a dry run of r, the request for the job that runs berth.yaml's setup and saves the result as an
// image. Unless r sets the job's storage, planSetup chooses it and stores it in r. instanceMiB is the storage of the
// instance that needs the image, or nil for the default.
func planSetup(
	ctx context.Context, cl *client.Client, r *model.CreateInstanceRequest, instanceMiB *int64,
) (*model.Instance, error) {
	if r.Resources.StorageMiB != nil {
		return planUnnamed(ctx, cl, *r)
	}

	// First try a size that suits the node with the most free space. Skip this if the nodes can't be listed.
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

	// That can fail if the setup isn't allowed on that node. A size that berth chose must never get the job refused,
	// so fall back to the storage that the instance needs anyway.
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

// noteStorage tells the user how much storage berth has chosen for the setup. It can be half of the node's free
// space, which other jobs and setups can't use in the meantime.
func (s *setup) noteStorage(a *cli.App) {
	if s.hasDefaultStorage {
		a.PrintNote("It reserves %s of disk space while it runs. To change that, add storage to the setup in %s",
			words.Size(s.planned.Resources.StorageMiB), berthFileName)
	}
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
