// Package checkpoint persists the agent state that must survive a restart: each device's latest placement,
// unacknowledged final reports, process start times and deadlines, host ports, and device problems. It also tracks each
// device's current holders, in memory only.
package checkpoint

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"berth/gpu"
	"berth/internal/durablefile"
	"berth/internal/message"
	"berth/model"
)

// File is the checkpoint of one agent (agent.json). Every change is on disk before
// its method returns, unless the comment of the method says otherwise. File is safe
// for concurrent use.
type File struct {
	path string

	mu      sync.Mutex
	data    data
	holders map[string]map[string]int // device → run → thousandths of the device, from reservation to release
}

// data is the content of the file.
type data struct {
	Cluster      string    `json:"cluster"`
	HighestEpoch gpu.Epoch `json:"seen"` // highest Raft log position (epoch) of a placement that the agent has acted on
	// Devices has the latest placement of each device, by UUID.
	Devices map[string]placement `json:"devices"`
	// Ends has the final report of each run that has ended, until the cluster has recorded the report.
	Ends map[string]model.RunReport `json:"ends"`
	// GraceStarts has the time at which each stopping run was asked to end.
	GraceStarts map[string]model.BootTimestamp `json:"stops"`
	Lifecycles  map[string]Lifecycle           `json:"lives,omitempty"` // by run
	Ports       map[string]hostPorts           `json:"ports,omitempty"` // by instance
	LastPort    int                            `json:"last_port,omitempty"`
	PortStarts  uint64                         `json:"starts,omitempty"` // number of starts of runs with ports
	Health      map[string]DeviceHealth        `json:"health,omitempty"` // by device UUID
	// Identities names the runs, for a node that boots without a link to the cluster.
	Identities map[string]model.RunIdentity `json:"identities,omitempty"`
	// StoppedServices has the services of the host that the repair of a GPU has stopped and must start again.
	StoppedServices []string `json:"stopped_services,omitempty"`
}

// Open reads the checkpoint at path, or creates an empty one in memory if there is
// no file.
func Open(path string) (*File, error) {
	f := &File{path: path, data: newData(), holders: map[string]map[string]int{}}
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, fmt.Errorf("agent: read checkpoint: %w", err)
	default:
		if err := json.Unmarshal(text, &f.data); err != nil {
			return nil, message.Errorf("agent: %s is corrupted: %w", path, err).
				Advise("If this node has no running instances, remove the file")
		}
	}
	return f, nil
}

func newData() data {
	return data{
		Devices:     map[string]placement{},
		Ends:        map[string]model.RunReport{},
		GraceStarts: map[string]model.BootTimestamp{},
		Lifecycles:  map[string]Lifecycle{},
		Ports:       map[string]hostPorts{},
		Identities:  map[string]model.RunIdentity{},
	}
}

// AcceptView reports whether the assignments at log position at are at least as new as all placements that the agent has
// acted on. When the node has joined another cluster, AcceptView resets the data first, because epochs of two clusters
// can't be compared. AcceptView keeps the ports, because the old cluster may be restored into the new one, and the health
// of the devices except DeviceHealth.Cleared, which is an epoch too. The reset reaches the disk with the next write of
// the file.
func (f *File) AcceptView(cluster string, at gpu.Epoch) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.data.Cluster != cluster {
		health := map[string]DeviceHealth{}
		for device, h := range f.data.Health {
			h.Cleared = gpu.Epoch{}
			health[device] = h
		}

		next := newData()
		next.Cluster = cluster
		next.Health = health
		next.StoppedServices = f.data.StoppedServices
		next.Ports = f.data.Ports
		next.LastPort = f.data.LastPort
		next.PortStarts = f.data.PortStarts
		f.data = next
	}
	return !at.Less(f.data.HighestEpoch)
}

// save replaces the file atomically, and then the data in memory.
func (f *File) save(next data) error {
	text, err := json.Marshal(next)
	if err != nil {
		return fmt.Errorf("agent: encode %s: %w", f.path, err)
	}
	if err := replaceFile(f.path, text); err != nil {
		return fmt.Errorf("agent: write %s: %w", f.path, err)
	}
	f.data = next
	return nil
}

// minFileSize is the smallest size of a checkpoint in bytes. It is enough for some hundred runs.
const minFileSize = 64 << 10

// replaceFile replaces a file atomically. The old file stays as path+".new", which the next call overwrites in place.
// So both files keep their disk space, and the checkpoint can be written on a full disk. The rest of the file after the
// text is filled with blanks.
func replaceFile(path string, text []byte) error {
	draft := path + ".new"
	file, err := os.OpenFile(draft, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}

	info, err := file.Stat()
	if err == nil {
		size := max(info.Size(), minFileSize)
		for size < int64(len(text)) {
			size *= 2
		}
		_, err = file.Write(append(text, bytes.Repeat([]byte(" "), int(size)-len(text))...))
	}

	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}

	// The exchange fails if there is no old file, or if the file system can't exchange files.
	if unix.Renameat2(unix.AT_FDCWD, draft, unix.AT_FDCWD, path, unix.RENAME_EXCHANGE) != nil {
		if err := os.Rename(draft, path); err != nil {
			return err
		}
	}
	return durablefile.SyncFolder(filepath.Dir(path))
}
