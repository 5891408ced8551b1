package format0

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"berth/model"
	"berth/model/snapshotfile"
	"berth/state/memdb"
	"berth/test/formats"
)

// The files in testdata come from TestKeptShapes and TestKeptLogs of Commit: the description of its commands and rows,
// and the state at the end of each of its transcripts. They never change.

const format1Dir = "../../test/formats/testdata/v0.0.1/"

// recordedLog is a transcript's log and final state. The recordings of format 0 have only the state.
type recordedLog struct {
	Name     string
	Entries  []struct{ Data []byte }
	Snapshot []byte
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func readCompressed(path string) []byte {
	compressed := must(os.ReadFile(path))
	return must(io.ReadAll(must(gzip.NewReader(bytes.NewReader(compressed)))))
}

func readLogs(t *testing.T, path string) (logs []recordedLog) {
	t.Helper()
	err := cbor.Unmarshal(readCompressed(path), &logs)
	if err != nil || len(logs) == 0 {
		t.Fatalf("%d logs in %s: %v", len(logs), path, err)
	}
	return logs
}

func readParts(t *testing.T, path string) map[string]formats.Part {
	t.Helper()
	var description formats.Description
	if err := json.Unmarshal(readCompressed(path), &description); err != nil {
		t.Fatal(err)
	}
	return description.Parts
}

// leaf is a value in a row. Its path is like those of formats.Description.
type leaf struct {
	path  string
	row   int
	value string
}

// leavesOf returns all values in an encoded state.
func leavesOf(t *testing.T, state []byte) map[leaf]bool {
	t.Helper()
	leaves := map[leaf]bool{}
	var add func(path string, row int, value any)
	add = func(path string, row int, value any) {
		switch value := value.(type) {
		case []any:
			for _, element := range value {
				add(path, row, element)
			}
		case map[any]any:
			for key, field := range value {
				if number, ok := key.(uint64); ok {
					add(fmt.Sprint(path, ".", number), row, field)
				} else {
					add(path, row, []any{key, field})
				}
			}
		default:
			leaves[leaf{path, row, fmt.Sprint(value)}] = true
		}
	}

	for table, rows := range must(decodeTables(state)).rows {
		for i, row := range rows {
			var value any
			if err := memdb.Unmarshal(row, &value); err != nil {
				t.Fatal(err)
			}
			add("table "+table, i, value)
		}
	}
	return leaves
}

// droppedParts lists the parts of format 0 that have no meaning any more, and the board, whose serial number moves.
var droppedParts = []string{
	"table cards", "table devices.20", "table devices.21", "table devices.470", "table devices.1.15", "table devices.1.470",
}

func isWithin(path string, parts ...string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.HasPrefix(path+".", part+".") })
}

// sampleOf returns a value for a part of a description, in which every field is set.
func sampleOf(parts map[string]formats.Part, path, shape string) any {
	shape = strings.TrimPrefix(shape, "*")
	if element, ok := strings.CutPrefix(shape, "map[string]"); ok {
		return map[string]any{"key": sampleOf(parts, path, element)}
	}
	if shape == "[]uint8" {
		return []byte{1}
	}
	if element, ok := strings.CutPrefix(shape, "[]"); ok {
		return []any{sampleOf(parts, path, element)}
	}

	switch shape {
	case "struct":
		sample := map[uint64]any{}
		for fieldPath, field := range parts {
			key, err := strconv.ParseUint(strings.TrimPrefix(fieldPath, path+"."), 10, 64)
			if field.Parent == path && err == nil {
				sample[key] = sampleOf(parts, fieldPath, strings.Fields(field.Type)[0])
			}
		}
		return sample
	case "string":
		return path
	case "bool":
		return true
	case "time":
		return time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	default:
		return 1
	}
}

// TestEveryPart converts a state that has every table and field of format 0. Each must keep its value or be among
// droppedParts, and the result must have only parts of format 1.
func TestEveryPart(t *testing.T) {
	oldParts := readParts(t, "testdata/description.json.gz")
	newParts := readParts(t, format1Dir+"state.json.gz")

	full := &tables{rows: map[string][]encoded{}}
	for path, part := range oldParts {
		if table, ok := strings.CutPrefix(path, "table "); ok && part.Parent == "" {
			full.add(table, must(memdb.Marshal(sampleOf(oldParts, path, "struct"))))
		}

		isRowPart := strings.HasPrefix(path, "table ") && !isWithin(path, droppedParts...)
		if kept, exists := newParts[path]; isRowPart && (!exists || kept.Type != part.Type) {
			t.Errorf("%s (%s) is neither kept nor dropped", path, part.Name)
		}
	}

	old := must(full.encode())
	converted := leavesOf(t, must(Convert(old)))
	for l := range leavesOf(t, old) {
		if !converted[l] && !isWithin(l.path, droppedParts...) {
			t.Errorf("%s (%s) is lost", l.path, oldParts[l.path].Name)
		}
	}
	for l := range converted {
		if _, exists := newParts[l.path]; !exists {
			t.Errorf("%s isn't a part of format 1", l.path)
		}
	}
	if serial := (leaf{path: "table devices.1.470", value: "table devices.1.470.1"}); !converted[serial] {
		t.Error("the GPU's serial number is lost")
	}
}

// TestRecordedStates requires that the conversion of real states loses nothing else either.
func TestRecordedStates(t *testing.T) {
	// See TestConvertRows for these.
	changedParts := []string{"table devices.27"}

	for _, log := range readLogs(t, "testdata/states.cbor.gz") {
		converted := must(Convert(log.Snapshot))
		if IsState(bytes.NewReader(converted)) {
			t.Errorf("%s: the converted state still counts as format 0", log.Name)
		}

		old := must(decodeTables(log.Snapshot))
		if hadGPUs := len(old.rows[cardsTable]) > 0; hadGPUs && !IsState(bytes.NewReader(log.Snapshot)) {
			t.Errorf("%s: the state doesn't count as format 0", log.Name)
		}

		kept := leavesOf(t, converted)
		for l := range leavesOf(t, log.Snapshot) {
			if !kept[l] && !isWithin(l.path, slices.Concat(droppedParts, changedParts)...) {
				t.Errorf("%s: %+v is lost", log.Name, l)
			}
		}
	}
}

func TestFormat1HasNoMarks(t *testing.T) {
	for _, log := range readLogs(t, format1Dir+"logs.cbor.gz") {
		if IsState(bytes.NewReader(log.Snapshot)) {
			t.Errorf("%s: the state counts as format 0", log.Name)
		}
		for i, entry := range log.Entries {
			if IsEntry(entry.Data) {
				t.Errorf("%s: entry %d counts as format 0", log.Name, i)
			}
		}
	}
}

func TestIsRelease(t *testing.T) {
	for version, want := range map[string]bool{
		"f5d7cb0": true, "f5d7cb0eb": true, "f5d7cb0eb5-dirty": true, fullCommit: true,
		"": false, "dev": false, "f5d7cb": false, "f5d7cb0ec": false, "1e3de0fb4": false, "v0.1.0-3-gf5d7cb0": false,
	} {
		if IsRelease(version) != want {
			t.Errorf("IsRelease(%q) isn't %v", version, want)
		}
	}
}

func TestConvertRefusesCorruptState(t *testing.T) {
	state := readLogs(t, "testdata/states.cbor.gz")[0].Snapshot
	for _, corrupt := range [][]byte{nil, state[:len(state)-1], bytes.Replace(state, []byte("meta"), []byte("beta"), 1)} {
		if _, err := Convert(corrupt); err == nil {
			t.Errorf("a corrupt state of %d bytes was converted", len(corrupt))
		}
	}
}

// Open converts a file that has either mark, and no other.
func TestOpen(t *testing.T) {
	// The conversion changes this row, which has the same shape in both formats.
	rows := &tables{rows: map[string][]encoded{}}
	rows.add("image_names", must(memdb.Marshal(model.ImageName{SavedBy: "i"})))
	plain := must(rows.encode())

	rows.add(cardsTable, must(memdb.Marshal(map[int]string{cardUUID: "GPU-1"})))
	withCard := must(rows.encode())

	for _, test := range []struct {
		release  string
		state    []byte
		converts bool
	}{
		{Commit, plain, true},
		{"dev", withCard, true},
		{"dev", plain, false},
		{"1e3de0fb4", plain, false},
	} {
		header := must(snapshotfile.EncodeHeader(model.SnapshotHeader{
			Version: ClusterVersion,
			Release: test.release,
			Bytes:   int64(len(test.state)),
			SHA256:  fmt.Sprintf("%x", sha256.Sum256(test.state)),
		}))
		file := must(snapshotfile.Open(bytes.NewReader(slices.Concat(header, test.state))))

		state := must(io.ReadAll(must(Open(file))))
		if converted := !bytes.Equal(state, test.state); converted != test.converts {
			t.Errorf("berthd %s, %d bytes: converted is %v", test.release, len(test.state), converted)
		}
	}
}
