package simrack

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"berth/agent"
	"berth/backupstore"
	"berth/cluster"
	"berth/cluster/recovery"
	"berth/test/support/membucket"
)

// This file has helpers for testing disaster recovery, in which a cluster is restored from a stored snapshot of its
// state.

// BucketURL names a bucket on the fake server in Rack.Bucket. Pass it to "berth admin cluster set --bucket". Other
// buckets and prefixes work too.
const BucketURL = "https://s3.example.com/lab"

// SnapshotDelay is the longest time until a change to the cluster's state appears in a stored snapshot.
const SnapshotDelay = 31 * time.Second

// newBucket returns a fake server that receives all bucket requests for the duration of the test.
func newBucket(t *testing.T) *membucket.Server {
	t.Setenv("AWS_ACCESS_KEY_ID", "access")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")

	server := &membucket.Server{}
	original := backupstore.BucketTransport
	backupstore.BucketTransport = server
	t.Cleanup(func() { backupstore.BucketTransport = original })
	return server
}

// Key returns the content of a server's secret.key.
func (h *Host) Key() []byte {
	key, err := os.ReadFile(filepath.Join(h.Dir, "secret.key"))
	h.rack.Must(err)
	return key
}

// BackupsDir returns the directory where a backup node stores backups.
func (h *Host) BackupsDir() string { return agent.BackupsDir(h.Dir) }

// TryRestore runs the equivalent of berthd restore on a stopped host. store says where the snapshots are, such as
// BucketURL. TryRestore fills in the options that identify the host and the store.
func (h *Host) TryRestore(store string, o recovery.Options) error {
	h.connect()
	source, err := recovery.OpenSource(store)
	if err != nil {
		return err
	}

	o.Dir = h.Dir
	o.BackupsDir = h.BackupsDir()
	o.Name = h.Name
	o.Log = h.log
	o.Source = source
	_, err = recovery.Restore(h.rack.t.Context(), o)
	return err
}

// Restore runs berthd restore, starts berthd, and waits until the host is ready. A restored cluster gives its other
// nodes some time to come back. If o.Wait is zero, that time is one second, and Restore also waits for it to end.
func (h *Host) Restore(store string, o recovery.Options) {
	h.rack.t.Helper()
	h.Stop()
	h.rack.Must(h.TryRestore(store, o))
	h.Start()

	h.rack.Within(time.Minute, h.checkReady(h))
	h.rack.Within(time.Minute, func(context.Context) error {
		if o.Wait == 0 && h.process.current.Load().Server.View().Cluster().Recovery.WaitSeconds > 0 {
			return errors.New("the recovery still waits for nodes")
		}
		return nil
	})
}

// Connect runs the equivalent of berthd connect, which points this host at the given server.
func (h *Host) Connect(server *Host) {
	h.rack.t.Helper()
	h.rack.Within(time.Minute, func(ctx context.Context) error {
		_, err := cluster.Connect(ctx, h.Dir, []string{server.Address()})
		return err
	})
}

// LoseAllNodes powers off all hosts, restores the cluster from BucketURL on a new host, and returns that host. Changes
// made during the last SnapshotDelay may be missing.
func (r *Rack) LoseAllNodes() *Host {
	r.t.Helper()
	key := r.Leader().Key()

	poweredOn := slices.DeleteFunc(slices.Clone(r.Hosts), func(h *Host) bool { return !h.isOn })
	r.PowerOff(poweredOn...)

	h := r.AddHost()
	h.Restore(BucketURL, recovery.Options{Key: key, TakeOver: true, TrustBackups: true})
	return h
}

// At returns a User that sends the same person's requests to h. It doesn't work for root.
func (u *User) At(h *Host) *User { return h.newUser(apiPort, u.options.Token) }
