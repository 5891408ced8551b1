package hostcheck

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"berth/model"
	"berth/runtime"
)

// RDMA decides which runs get the InfiniBand or RoCE devices of this host.
type RDMA struct {
	Workspaces []string                     // ids or slugs of the workspaces whose gangs get the devices
	Find       func() (runtime.RDMA, error) // may be nil without Workspaces
}

// Facts returns what the cluster learns about the devices.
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

// DevicesFor returns the devices for a rank of a gang; gang may be nil. When the cluster placed the gang, it decided
// that all members get RDMA, or none, because NCCL fails in a mixed gang. The error says what has changed on this host
// since the placement.
func (r RDMA) DevicesFor(gang *model.AssignedGang) (runtime.RDMA, error) {
	if gang == nil || gang.RDMA == "" {
		return runtime.RDMA{}, nil
	}
	if !slices.ContainsFunc(gang.WorkspaceNames, func(name string) bool { return slices.Contains(r.Workspaces, name) }) {
		return runtime.RDMA{}, errors.New("workspace is no longer listed in [rdma] workspaces")
	}
	devices, err := r.Find()
	if err == nil && linkOf(devices) != gang.RDMA {
		return runtime.RDMA{}, fmt.Errorf("no active %s port", gang.RDMA)
	}
	return devices, err
}

func linkOf(devices runtime.RDMA) model.RDMALink {
	if devices.IsRoCE {
		return model.RDMARoCE
	}
	return model.RDMAInfiniBand
}
