package fakecluster

import (
	"context"
	"errors"
	"sync"

	"berth/model"
	"berth/state"
)

// disks moves and stores no data. A backup is complete at once. A move advances by a quarter with each question about its
// progress, so that a client sees the same steps in each test.
type disks struct {
	model.DiskService
	cluster *cluster

	mu       sync.Mutex
	quarters map[string]int64 // by file
	failure  string           // of the next transfer
}

// volumeDataMiB is the data on each volume.
const volumeDataMiB = 100

func (c *cluster) Disks() model.DiskService { return &c.disks }

// BackupStore returns nil, because the API reads no backups.
func (c *cluster) BackupStore() model.ObjectStore { return nil }

// FailNextTransfer lets the next move, restore or backup end with an error.
func (c *cluster) FailNextTransfer(why string) {
	c.disks.mu.Lock()
	defer c.disks.mu.Unlock()
	c.disks.failure = why
}

func (d *disks) takeFailure() (why string) {
	why = d.failure
	d.failure = ""
	return why
}

func (d *disks) ReceiveStatus(ctx context.Context, file string) (status model.ReceiveStatus, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.quarters[file]++
	for v := range d.cluster.View().IncomingVolumes() {
		if v.Incoming.File == file && d.quarters[file] == 3 {
			err = errors.Join(d.cluster.propose(byLeader, &state.EndMove{Volume: v.ID, File: file, Error: d.takeFailure()}), d.cluster.placeRuns(ctx))
		}
	}
	return model.ReceiveStatus{MiB: d.quarters[file] * volumeDataMiB / 4}, errors.Join(err, d.beginDueMoves())
}

func (d *disks) beginDueMoves() (err error) {
	for _, due := range d.cluster.View().DueMoves(d.cluster.now()) {
		err = errors.Join(err, d.cluster.propose(byLeader, due))
	}
	return err
}

// followCommand completes the open backups, and begins the moves of a drain.
func (d *disks) followCommand() (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for c := range d.cluster.View().OpenBackups() {
		err = errors.Join(err, d.cluster.propose(byLeader, &state.EndBackup{
			ID:        c.ID,
			Error:     d.takeFailure(),
			Head:      "sum",
			DataMiB:   volumeDataMiB,
			StoredMiB: 40,
		}))
	}
	return errors.Join(err, d.beginDueMoves())
}
