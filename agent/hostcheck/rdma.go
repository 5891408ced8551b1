package hostcheck

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"berth/model"
	"berth/runtime"
)

// RDMA decides which runs can use this node's InfiniBand or RoCE devices. They're only for gangs. A gang is a
// distributed job whose containers, called ranks, are scheduled together and communicate with each other.
type RDMA struct {
	// Workspaces lists the IDs or slugs of the workspaces whose gangs can use the devices.
	Workspaces []string
	// Find looks up the devices. It may be nil if Workspaces is empty.
	Find func() (runtime.RDMA, error)
}

// Facts describes the devices for the node's report to the cluster.
func (r RDMA) Facts() model.RDMAFacts {
	if len(r.Workspaces) == 0 {
		return model.RDMAFacts{}
	}

	devices, err := r.Find()
	if err != nil {
		return model.RDMAFacts{Problem: "RDMA is unavailable for gangs: " + err.Error()}
	}
	return model.RDMAFacts{Link: linkOf(devices), Devices: strings.Join(devices.Names, ", ")}
}

// DevicesFor returns the RDMA devices for one rank of a gang, or none if gang is nil or doesn't use RDMA.
//
// NCCL fails if only some ranks have RDMA, so the cluster decides for the whole gang at scheduling time. If this node
// can no longer provide the devices, DevicesFor returns an error that says what has changed.
func (r RDMA) DevicesFor(gang *model.AssignedGang) (runtime.RDMA, error) {
	if gang == nil || gang.RDMA == "" {
		return runtime.RDMA{}, nil
	}

	allowed := slices.ContainsFunc(gang.WorkspaceNames, func(name string) bool {
		return slices.Contains(r.Workspaces, name)
	})
	if !allowed {
		return runtime.RDMA{}, errors.New("workspace is no longer listed in [rdma] workspaces")
	}

	devices, err := r.Find()
	if err != nil {
		return devices, err
	}
	if linkOf(devices) != gang.RDMA {
		return runtime.RDMA{}, fmt.Errorf("no active %s port", gang.RDMA)
	}
	return devices, nil
}

// linkOf returns the kind of network that the devices are on.
func linkOf(devices runtime.RDMA) model.RDMALink {
	if devices.IsRoCE {
		return model.RDMARoCE
	}
	return model.RDMAInfiniBand
}
