// Package hostcheck checks that a host can run containers. It covers free disk space, shared directories, and container
// network and disk setup.
package hostcheck

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"berth/agent/containerspec"
	"berth/internal/message"
	"berth/model"
	"berth/runtime"
)

// startTestID is the id of the network and of the disk with which the agent tests this host. No run has the id.
const startTestID = "start-test"

// startTestTimeout limits Run.
const startTestTimeout = 30 * time.Second

// startTestMiB is the smallest size of a disk.
const startTestMiB = 8

// Reasons of a host on which no container can start.
const (
	ReasonNetworkFailed = "network_failed"
	ReasonVolumeFailed  = "volume_failed"
)

// StartTest tests whether a container could start on this host. All methods are safe for concurrent use.
type StartTest struct {
	networks runtime.Networks
	volumes  runtime.Volumes
	needed   atomic.Bool
	fault    atomic.Pointer[model.Readiness] // nil: containers can start
}

// NewStartTest returns a StartTest whose first Run tests the host.
func NewStartTest(networks runtime.Networks, volumes runtime.Volumes) *StartTest {
	t := &StartTest{networks: networks, volumes: volumes}
	t.needed.Store(true)
	return t
}

// Require makes the next Run test the host.
func (t *StartTest) Require() { t.needed.Store(true) }

// Fault returns why no container can start on this host, as reported to the cluster; nil: containers can start.
func (t *StartTest) Fault() *model.Readiness { return t.fault.Load() }

// Run makes and removes a network and a disk, as for a container. Run tests only at the first call, after a failed
// test, and after Require. Without this test, a host on which no container can start would always look free, and the
// scheduler would place most runs there.
func (t *StartTest) Run(ctx context.Context) model.Readiness {
	if !t.needed.Swap(false) {
		return model.Readiness{Ready: true}
	}

	ctx, cancel := context.WithTimeout(ctx, startTestTimeout)
	defer cancel()

	readiness := model.Readiness{Ready: true}
	if err := t.testDisk(ctx); err != nil {
		readiness = model.Readiness{
			Reason: ReasonVolumeFailed,
			Text:   message.New("can't create container volumes: %v", err).Advise("New containers will start once this is fixed"),
		}
	}

	if err := t.testNetwork(ctx); err != nil {
		readiness = model.Readiness{
			Reason: ReasonNetworkFailed,
			Text:   message.New("can't set up container networking: %v", err).Advise("New containers will start once this is fixed"),
		}
	}

	if !readiness.Ready {
		t.needed.Store(true)
	}
	return readiness
}

// SetFault stores why no container can start on this host, if the readiness says so.
func (t *StartTest) SetFault(r *model.Readiness) {
	if r.Reason != ReasonNetworkFailed && r.Reason != ReasonVolumeFailed {
		r = nil
	}
	t.fault.Store(r)
}

func (t *StartTest) testNetwork(ctx context.Context) error {
	_, err := t.networks.Attach(ctx, runtime.NetworkSpec{ID: startTestID, Hostname: startTestID})
	if errors.Is(err, runtime.ErrNoAddress) { // the runs of this host use all addresses
		return nil
	}
	if err != nil { // a failed Attach leaves nothing to detach
		return cmp.Or(errors.Unwrap(err), err) // unwrapped, so that the message doesn't name startTestID
	}
	return t.networks.Detach(ctx, startTestID)
}

func (t *StartTest) testDisk(ctx context.Context) error {
	id := containerspec.DiskID(startTestID, "")
	_, err := t.volumes.Mount(ctx, runtime.VolumeSpec{ID: id, SizeMiB: startTestMiB})
	if err != nil && !errors.Is(err, runtime.ErrNoSpace) { // a separate check (Disk) reports a full disk
		return err
	}
	return t.volumes.Remove(ctx, id)
}
