package fakecluster

import (
	"context"
	"errors"
	"sync"

	"berth/model"
	"berth/state"
)

// disks is a fake of the service that backs up volumes and moves them between nodes. It only updates the cluster state,
// and never touches data. Backups complete immediately. A move advances by a quarter each time its progress is
// requested, so that a client sees the same progress in every test.
type disks struct {
	model.DiskService
	cluster *cluster

	mu       sync.Mutex
	quarters map[string]int64 // quarters of each move that are done, keyed by the name of the destination file
	failure  string           // error message for the next transfer, if it should fail
}

// volumeDataMiB is the amount of data on every volume.
const volumeDataMiB = 100

// Disks returns the fake disk service.
func (c *cluster) Disks() model.DiskService { return &c.disks }

// DiskFiles describes a disk of 1 TiB with the volumes of all nodes, and 10 GiB of images.
func (c *cluster) DiskFiles(context.Context) (model.DiskFiles, error) {
	const imageBytes = 10 << 30
	files := model.DiskFiles{
		Size:    1 << 40,
		Used:    imageBytes,
		Volumes: map[string]int64{},
		Images:  map[string]int64{"": imageBytes},
	}

	view := c.View()
	for node := range view.Nodes() {
		for v := range view.NodeVolumes(node.ID) {
			files.Volumes[v.FileID()] = volumeDataMiB << 20
			files.Used += volumeDataMiB << 20
		}
	}
	files.Free = files.Size - files.Used
	return files, nil
}

// BackupStore returns nil, because the API reads no backups.
func (c *cluster) BackupStore() model.ObjectStore { return nil }

// FailNextTransfer makes the next move, restore or backup fail with the given message.
func (c *cluster) FailNextTransfer(why string) {
	c.disks.mu.Lock()
	defer c.disks.mu.Unlock()
	c.disks.failure = why
}

// takeFailure returns and clears the message set by FailNextTransfer. The caller must hold d.mu.
func (d *disks) takeFailure() (why string) {
	why = d.failure
	d.failure = ""
	return why
}

// ReceiveStatus advances the move into the given file by a quarter, and returns its progress. The third call finishes
// the move.
func (d *disks) ReceiveStatus(ctx context.Context, file string) (status model.ReceiveStatus, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.quarters[file]++
	for v := range d.cluster.View().IncomingVolumes() {
		if v.Incoming.File == file && d.quarters[file] == 3 {
			end := &state.EndMove{Volume: v.ID, File: file, Error: d.takeFailure()}
			err = errors.Join(d.cluster.propose(byLeader, end), d.cluster.placeRuns(ctx))
		}
	}

	status = model.ReceiveStatus{MiB: d.quarters[file] * volumeDataMiB / 4}
	return status, errors.Join(err, d.startDueMoves())
}

// startDueMoves starts moving volumes off nodes that are being drained.
func (d *disks) startDueMoves() (err error) {
	for _, due := range d.cluster.View().DueMoves(d.cluster.now()) {
		err = errors.Join(err, d.cluster.propose(byLeader, due))
	}
	return err
}

// afterCommand does a real server's background work after a state change. It completes all pending backups, and starts
// the moves that are due.
func (d *disks) afterCommand() (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for backup := range d.cluster.View().OpenBackups() {
		end := &state.EndBackup{
			ID:        backup.ID,
			Error:     d.takeFailure(),
			Head:      "sum",
			DataMiB:   volumeDataMiB,
			StoredMiB: 40,
		}
		err = errors.Join(err, d.cluster.propose(byLeader, end))
	}
	return errors.Join(err, d.startDueMoves())
}
