// Package format0 reads the data of commit f5d7cb0eb, the last one before berth promised to keep its formats.
//
// That commit's Raft log can't be replayed, because the rules have changed. Its snapshot files can be restored: Open
// converts their rows to format 1 before the state machine sees them. So the log only ever holds converted bytes, all
// servers load the same ones, and a later fix to the conversion doesn't change the meaning of any log entry.
//
// The output is a state of cluster version 1, which every later berthd reads. Nothing outside the state needs
// converting: keys, volumes, logs, uploads, images and backup stores have only gained optional parts.
//
// # Telling the formats apart
//
// Formats 0 and 1 both call themselves cluster version 1. Data counts as format 0 only if it has a mark that no later
// berthd writes, and never because it failed to decode:
//
//   - The name of the berthd that wrote it, which make takes from the commit (IsRelease).
//   - A part that only format 0 has (IsState, IsEntry). Every cluster that has had a GPU has some.
//
// A berthd that was built without a name, in a cluster that never had a GPU, leaves neither mark. Its data has the
// shape of format 1, and is read as such.
package format0

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"

	"berth/model/snapshotfile"
	"berth/state/memdb"
)

// Commit is the commit that defines format 0, as git abbreviates it.
const Commit = "f5d7cb0eb"

const (
	fullCommit = Commit + "50f02e62c2cebfda94581e499343000"

	// shortestCommit is the length of git's shortest default abbreviation.
	shortestCommit = 7
)

// ClusterVersion is the cluster version of all data in format 0. Data with a higher one needs no closer look.
const ClusterVersion = 1

// Open returns the state in a snapshot file, converted if it's in format 0.
func Open(file *snapshotfile.Reader) (io.Reader, error) {
	if file.Header.Version != ClusterVersion {
		return file, nil
	}

	// A mark can be near the end. Holding the state in memory costs little, because a restore has to do so anyway.
	state, err := io.ReadAll(file)
	if err != nil {
		return nil, err
	}
	if !IsRelease(file.Header.Release) && !IsState(bytes.NewReader(state)) {
		return bytes.NewReader(state), nil
	}

	converted, err := Convert(state)
	if err != nil {
		return nil, snapshotfile.Errorf("can't convert the state of berthd %s: %v", Commit, err)
	}
	return bytes.NewReader(converted), nil
}

// IsRelease reports whether version, as "berthd version" prints it, names Commit.
func IsRelease(version string) bool {
	commit := strings.TrimSuffix(version, "-dirty")
	return len(commit) >= shortestCommit && strings.HasPrefix(fullCommit, commit)
}

// IsState reports whether an encoded state has a part that only format 0 has. It returns false for what it can't read.
func IsState(state io.Reader) bool {
	errFound := errors.New("found a mark")
	err := readRows(state, func(table string, row []byte) error {
		if table == cardsTable || (table == devicesTable && hasBoard(fieldAt(row, deviceInfo))) {
			return errFound
		}
		return nil
	})
	return errors.Is(err, errFound)
}

// These describe the log entry in which a node reports its GPUs. The numbers are CBOR keys, unless noted otherwise.
const (
	entryHeaderSize = 5 // in bytes
	envelopeType    = 1
	envelopeBody    = 8

	reportCommand    = 50 // a value of envelopeType
	reportContent    = 1
	reportInventory  = 4
	inventoryDevices = 5
)

// IsEntry reports whether a command in the Raft log has a part that only format 0 has. It returns false for what it
// can't read.
func IsEntry(entry []byte) bool {
	if len(entry) < entryHeaderSize {
		return false
	}
	envelope := entry[entryHeaderSize:]

	var command uint64
	err := memdb.Unmarshal(fieldAt(envelope, envelopeType), &command)
	if err != nil || command != reportCommand {
		return false
	}

	var infos []encoded
	err = memdb.Unmarshal(fieldAt(envelope, envelopeBody, reportContent, reportInventory, inventoryDevices), &infos)
	return err == nil && slices.ContainsFunc(infos, hasBoard)
}
