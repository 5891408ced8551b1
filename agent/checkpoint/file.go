// Package checkpoint persists the node agent's state that must survive a restart: the latest run placed on each device,
// the final reports of runs until the cluster acknowledges them, process start times and deadlines, host ports, and
// device problems. It also tracks which runs currently hold each device, in memory only.
//
// A run is one execution of a workload's container. An epoch is a position in the cluster's Raft log.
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

// File is an agent's checkpoint, agent.json. Methods write their changes to disk before they return, unless their
// documentation says otherwise. File is safe for concurrent use.
type File struct {
	path string

	mu   sync.Mutex
	data data
	// holders records how many thousandths of a device each run has reserved, keyed by device UUID and then by run ID.
	holders map[string]map[string]int
	// textLen and draftLen are the lengths of the text in the file and in its draft (see replaceFile), without the
	// padding. Each is 0 unless this process has written that text successfully.
	textLen, draftLen int
}

// data is what's stored in the file.
type data struct {
	Cluster string `json:"cluster"`
	// HighestEpoch is the Raft log position of the newest placement that the agent has acted on.
	HighestEpoch gpu.Epoch `json:"seen"`
	// Devices holds the latest placement on each device, keyed by UUID.
	Devices map[string]placement `json:"devices"`
	// Ends holds each finished run's final report until the cluster has recorded it.
	Ends map[string]model.RunReport `json:"ends"`
	// GraceStarts records when each stopping run was asked to stop.
	GraceStarts map[string]model.BootTimestamp `json:"stops"`
	Lifecycles  map[string]Lifecycle           `json:"lives,omitempty"` // keyed by run ID
	Ports       map[string]hostPorts           `json:"ports,omitempty"` // keyed by instance ID
	// LastPort is the most recently allocated host port.
	LastPort int `json:"last_port,omitempty"`
	// PortStarts counts the starts of runs that have ports.
	PortStarts uint64                  `json:"starts,omitempty"`
	Health     map[string]DeviceHealth `json:"health,omitempty"` // keyed by device UUID
	// Identities lets the node show its runs by name even if it boots without a connection to the cluster.
	Identities map[string]model.RunIdentity `json:"identities,omitempty"`
	// StoppedServices lists the host services that a GPU repair has stopped and still has to restart.
	StoppedServices []string `json:"stopped_services,omitempty"`
}

// Open reads the checkpoint at path. If the file doesn't exist, Open returns an empty checkpoint without creating it.
func Open(path string) (*File, error) {
	f := &File{path: path, data: newData(), holders: map[string]map[string]int{}}

	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return f, nil
	}
	if err != nil {
		return nil, fmt.Errorf("agent: read checkpoint: %w", err)
	}

	if err := json.Unmarshal(text, &f.data); err != nil {
		return nil, message.Errorf("agent: %s is corrupted: %w", path, err).
			Advise("If this node has no running instances, remove the file")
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

// AcceptView reports whether the agent can act on a view, the list of runs that the cluster has assigned to this node
// as of log position at. A view is rejected if it's older than a placement that the agent has already acted on.
//
// If the node has joined a different cluster, AcceptView first resets the checkpoint, because epochs from different
// clusters can't be compared. The reset is saved with the next write.
func (f *File) AcceptView(cluster string, at gpu.Epoch) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.data.Cluster != cluster {
		f.data = f.data.forNewCluster(cluster)
	}
	return !at.Less(f.data.HighestEpoch)
}

// forNewCluster returns the data that a node keeps when it joins a different cluster. That includes the host ports,
// since the old cluster may be restored into the new one. It also includes the stopped services and device health,
// except for DeviceHealth.Cleared, which is an epoch.
func (d *data) forNewCluster(cluster string) data {
	health := map[string]DeviceHealth{}
	for device, h := range d.Health {
		h.Cleared = gpu.Epoch{}
		health[device] = h
	}

	next := newData()
	next.Cluster = cluster
	next.Health = health
	next.StoppedServices = d.StoppedServices
	next.Ports = d.Ports
	next.LastPort = d.LastPort
	next.PortStarts = d.PortStarts
	return next
}

// save writes next to disk atomically and, if that succeeds, makes it the current data. The caller must hold f.mu.
func (f *File) save(next data) error {
	text, err := json.Marshal(next)
	if err != nil {
		return fmt.Errorf("agent: encode %s: %w", f.path, err)
	}
	if err := replaceFile(f.path, text, f.draftLen); err != nil {
		// There's no telling what has reached the disk.
		f.textLen = 0
		f.draftLen = 0
		return fmt.Errorf("agent: write %s: %w", f.path, err)
	}

	f.draftLen = f.textLen
	f.textLen = len(text)
	f.data = next
	return nil
}

// minFileSize is the smallest size of the checkpoint file, in bytes. It's enough for a few hundred runs.
const minFileSize = 64 << 10

// replaceFile replaces a file atomically. The old file is kept as path+".new", and the next call overwrites it in
// place. Both files thus keep their disk space, so the checkpoint can be written even when the disk is full. The text
// is padded with spaces to fill the file. draftLen is the length of the text in path+".new", or 0 if that's unknown.
func replaceFile(path string, text []byte, draftLen int) error {
	draft := path + ".new"
	file, err := os.OpenFile(draft, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}

	writeErr := writePadded(file, text, draftLen)
	syncErr := file.Sync()
	closeErr := file.Close()
	if err := errors.Join(writeErr, syncErr, closeErr); err != nil {
		return err
	}

	if err := unix.Renameat2(unix.AT_FDCWD, draft, unix.AT_FDCWD, path, unix.RENAME_EXCHANGE); err != nil {
		// Either there's no old file, or the filesystem can't exchange files.
		if err := os.Rename(draft, path); err != nil {
			return err
		}
	}
	return durablefile.SyncDir(filepath.Dir(path))
}

// writePadded makes file hold text followed by spaces. It doubles the file's size until the text fits. oldLen is the
// length of the text that the file holds now, or 0 if that's unknown.
func writePadded(file *os.File, text []byte, oldLen int) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}

	size := max(info.Size(), minFileSize)
	for size < int64(len(text)) {
		size *= 2
	}

	// Most of the file is padding, so don't rewrite the part that's already there.
	end := int(size)
	if oldLen > 0 && size == info.Size() {
		end = max(len(text), oldLen)
	}

	padding := bytes.Repeat([]byte(" "), end-len(text))
	_, err = file.Write(append(text, padding...))
	return err
}
