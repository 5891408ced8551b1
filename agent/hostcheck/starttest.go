// Package hostcheck checks that a host can run containers. It covers free disk space, shared directories, and container
// network and disk setup.
package hostcheck

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"berth/agent/containerspec"
	"berth/internal/message"
	"berth/model"
	"berth/runtime"
)

// startTestID names the test network and disk. It's never the ID of a real run.
const startTestID = "start-test"

// startTestTimeout limits one call to StartTest.Run.
const startTestTimeout = 30 * time.Second

// startTestMiB is the size of the test disk, which is the smallest size a disk can have.
const startTestMiB = 8

// Reasons that a node reports when it can't start any containers.
const (
	ReasonNetworkFailed = "network_failed"
	ReasonVolumeFailed  = "volume_failed"
)

// StartTest tests whether containers can start on this node. It's safe for concurrent use.
type StartTest struct {
	networks runtime.Networks
	volumes  runtime.Volumes
	needed   atomic.Bool                     // whether the next Run has to test the host
	fault    atomic.Pointer[model.Readiness] // nil if containers can start
}

// NewStartTest returns a StartTest whose first Run tests the host.
func NewStartTest(networks runtime.Networks, volumes runtime.Volumes) *StartTest {
	t := &StartTest{networks: networks, volumes: volumes}
	t.needed.Store(true)
	return t
}

// Require makes the next Run test the host, even if the last test passed.
func (t *StartTest) Require() { t.needed.Store(true) }

// Fault returns why containers can't start on this node, as reported to the cluster, or nil if they can.
func (t *StartTest) Fault() *model.Readiness { return t.fault.Load() }

// Run tests the host by creating and removing a disk and a network, as starting a container would. The test runs only
// on the first call, after a failed test, and after Require. At other times, Run just reports the node as ready.
//
// Without this test, a node that can't start containers would always look idle, so the scheduler would place most runs
// there.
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
			Text: message.New("can't create container volumes: %v", err).
				Advise("New containers will start once this is fixed"),
		}
	}

	if err := t.testNetwork(ctx); err != nil {
		readiness = model.Readiness{
			Reason: ReasonNetworkFailed,
			Text: message.New("can't set up container networking: %v", err).
				Advise("New containers will start once this is fixed"),
		}
	}

	if !readiness.Ready {
		t.needed.Store(true)
	}
	return readiness
}

// SetFault updates the result of Fault from the node's overall readiness. It keeps r if its reason is a failed start
// test, and clears the fault otherwise.
func (t *StartTest) SetFault(r *model.Readiness) {
	if r.Reason != ReasonNetworkFailed && r.Reason != ReasonVolumeFailed {
		r = nil
	}
	t.fault.Store(r)
}

func (t *StartTest) testNetwork(ctx context.Context) error {
	_, err := t.networks.Attach(ctx, runtime.NetworkSpec{ID: startTestID, Hostname: startTestID})
	if errors.Is(err, runtime.ErrNoAddress) {
		return nil // the node's runs are using every address, which isn't a fault
	}
	if err != nil {
		// A failed Attach leaves nothing to detach. Unwrap the error, so that the message doesn't mention startTestID.
		if cause := errors.Unwrap(err); cause != nil {
			return cause
		}
		return err
	}
	return t.networks.Detach(ctx, startTestID)
}

func (t *StartTest) testDisk(ctx context.Context) error {
	id := containerspec.DiskID(startTestID, "")
	_, err := t.volumes.Mount(ctx, runtime.VolumeSpec{ID: id, SizeMiB: startTestMiB})
	if err != nil && !errors.Is(err, runtime.ErrNoSpace) { // a full disk is reported by Disk instead
		return err
	}
	return t.volumes.Remove(ctx, id)
}
