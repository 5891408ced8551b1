package state

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"berth/model"
	"berth/state/memdb"
	"berth/state/prose"
	"berth/test/formats"
)

const keptFormats = formats.Store("../test/formats/testdata")

// TestKeptShapes requires that the commands and rows of all releases are unchanged, and that all new ones have a gate.
func TestKeptShapes(t *testing.T) {
	now := formats.DescribeCBOR(persistedTypes(), Version)
	for _, path := range []string{"envelope.4", "command 50.1.3.480", "table runs.1", "table cluster.8=anyone", "table meters.1"} {
		if _, ok := now.Parts[path]; !ok {
			t.Errorf("the description lacks %s", path)
		}
	}
	for path, part := range now.Parts {
		if part.Since > Version {
			t.Errorf("%s needs cluster version %d, but the source has %d (docs/internals/formats.md)", path, part.Since, Version)
		}
	}
	keptFormats.Check(t, "state", now)
}

// keptLog is the log of a transcript, and the state after the log.
type keptLog struct {
	Name     string
	Start    []byte // snapshot before the entries; empty: the empty state
	Entries  []Entry
	Snapshot []byte
}

// TestKeptLogs requires that the logs of all releases lead to the same state as in the release, apart from prose.
// Servers of two releases apply the same log, and they compare their states as soon as both have the newer release.
func TestKeptLogs(t *testing.T) {
	keptFormats.Freeze(t, "logs.cbor", func() []byte { return recordTranscripts(t) })
	keptFormats.ForEachRelease(t, "logs.cbor", func(release string, content []byte) {
		replayAll(t, release, content)
	})
}

// recordTranscripts returns the encoded logs of all transcripts.
func recordTranscripts(t *testing.T) []byte {
	var logs []keptLog
	for _, file := range must(filepath.Glob("testdata/transcripts/*.txt")) {
		logs = append(logs, recordLogs(t, filepath.Base(file), string(must(os.ReadFile(file))))...)
	}
	return must(memdb.Marshal(logs))
}

// replayAll replays what recordTranscripts returned in a release.
func replayAll(t *testing.T, release string, content []byte) {
	var logs []keptLog
	if err := memdb.Unmarshal(content, &logs); err != nil || len(logs) == 0 {
		t.Fatalf("%d logs of %s: %v", len(logs), release, err)
	}

	previous := map[string]*Store{} // the last replay of each transcript
	for _, log := range logs {
		s, err := log.start(previous[log.Name])
		if err == nil {
			previous[log.Name] = s
			err = log.replayOn(t, s)
		}
		if err != nil {
			t.Errorf("the log of %s in %s: %v\n"+
				"Let the changed rule depend on a new field, so that old entries keep their meaning (docs/internals/formats.md)",
				log.Name, release, err)
		}
	}
}

// TestAuditCodesAreKept checks the chained fields of audit records that come from Go's names and the order of fields,
// also for the commands that no kept log has. renames.txt doesn't apply to them.
func TestAuditCodesAreKept(t *testing.T) {
	keptFormats.ForEachRelease(t, "state.json", func(release string, content []byte) {
		var kept formats.Description
		if err := json.Unmarshal(content, &kept); err != nil {
			t.Fatal(err)
		}
		for number, action := range auditActions {
			command, existed := kept.Parts[fmt.Sprint("command ", number)]
			want := strings.ToLower(wordStart.ReplaceAllString(command.Name, "_$0"))
			if existed && action != want {
				t.Errorf("command %d has the action %s, but in %s it had %s", number, action, release, want)
			}
		}
	})

	// commandTarget takes the first field, and keys never change.
	for _, kind := range commandKinds {
		command := kind.body.Elem()
		for field := range command.Fields() {
			isTarget := field.Index[0] == 0 && field.Type.Kind() == reflect.String
			mustBeTarget := strings.HasPrefix(field.Tag.Get("cbor"), "1,") && field.Type.Kind() == reflect.String
			if isTarget != mustBeTarget {
				t.Errorf("%s.%s has moved: the target of an audit record is the string with CBOR key 1", command, field.Name)
			}
		}
	}
}

var wordStart = regexp.MustCompile(`\B[A-Z]`)

// recordLogs plays a transcript. Some of its commands change the state without an entry; the next log then continues
// with the snapshot of the changed state.
func recordLogs(t *testing.T, name, transcript string) (logs []keptLog) {
	w, replica := newWorld(t), New()
	log := keptLog{Name: name}
	for block := range strings.SplitSeq(strings.TrimSpace(transcript), "\n\n") {
		w.log = nil
		w.play(block)
		for _, e := range w.log {
			must(replica.Apply(e.Index, e.Data))
		}
		now := snapshotOf(t, w.store)
		if bytes.Equal(snapshotOf(t, replica), now) {
			log.Entries, log.Snapshot = append(log.Entries, w.log...), now
			continue
		}
		if len(log.Entries) > 0 {
			logs = append(logs, log)
		}
		log, replica = keptLog{Name: name, Start: now}, restored(t, w.store)
	}
	if len(log.Entries) > 0 {
		logs = append(logs, log)
	}
	return logs
}

func (l *keptLog) replay(t *testing.T) error {
	s, err := l.start(nil)
	if err != nil {
		return err
	}
	return l.replayOn(t, s)
}

// start returns the state before the log's entries. previous is the replay of the log that this one continues, or nil.
//
// The rules of cluster version 1 compare new messages with stored ones, so they only ignore wording if one build wrote
// both (docs/internals/formats.md). Such a log therefore continues with the words of the previous replay. Logs of later
// versions start with the release's own words.
func (l *keptLog) start(previous *Store) (*Store, error) {
	s := New()
	if len(l.Start) == 0 {
		return s, nil
	}
	if err := s.Restore(bytes.NewReader(l.Start)); err != nil {
		return nil, err
	}
	if previous == nil || isAtVersion2(s.View()) {
		return s, nil
	}

	db := s.db.Load()
	txn := db.Begin()
	for _, table := range savedTables {
		filter := prose.FilterFor(table.RowType())
		if filter == nil {
			continue
		}

		reworded := map[string][]byte{} // the previous replay's rows, keyed by all but their prose
		for row, err := range table.EncodeRows(previous.View().txn) {
			reworded[string(must(filter.Append(nil, must(row, err))))] = row
		}
		for row, err := range table.EncodeRows(s.View().txn) {
			if same := reworded[string(must(filter.Append(nil, must(row, err))))]; same != nil {
				must(0, table.DecodeRow(snapshotTx{txn}, same))
			}
		}
	}
	restoreAssignedTimes(txn)
	db.Commit(txn)
	return s, nil
}

// replayOn applies the log's entries to its starting state, and compares the result with the release's.
func (l *keptLog) replayOn(t *testing.T, s *Store) error {
	for _, e := range l.Entries {
		if _, err := s.Apply(e.Index, e.Data); err != nil {
			return err
		}
	}

	// Reading the release's own snapshot must lose nothing, not even prose.
	kept := New()
	if err := kept.Restore(bytes.NewReader(l.Snapshot)); err != nil {
		return err
	}
	if err := compareRows(l.Snapshot[len(snapshotMagic):], snapshotOf(t, kept)[len(snapshotMagic):]); err != nil {
		return fmt.Errorf("the restored snapshot gives another state: %w", err)
	}

	if err := compareRows(withoutProse(t, kept), withoutProse(t, s)); err != nil {
		return fmt.Errorf("the replay gives another state: %w", err)
	}
	return nil
}

func withoutProse(t testing.TB, s *Store) []byte {
	t.Helper()
	var out bytes.Buffer
	if err := s.Snapshot().WriteWithoutProse(&out); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// compareRows returns the first different row of two sequences of CBOR items.
func compareRows(want, got []byte) error {
	if bytes.Equal(want, got) {
		return nil
	}
	for {
		var wantRow, gotRow string
		wantRow, want, _ = cbor.DiagnoseFirst(want)
		gotRow, got, _ = cbor.DiagnoseFirst(got)
		if wantRow != gotRow || wantRow == "" {
			return fmt.Errorf("the row\n%s\nwas\n%s", gotRow, wantRow)
		}
	}
}

// TestReplay shows the replay a log whose meaning has changed.
func TestReplay(t *testing.T) {
	logs := recordLogs(t, "example", "init\n\ntemplate first\n\nrecover\n\ntemplate second")
	if len(logs) != 2 || len(logs[0].Entries) != 2 || len(logs[1].Entries) != 1 {
		t.Fatalf("the logs are %+v", logs)
	}
	for _, log := range logs {
		expectEqual(t, "unchanged", log.replay(t), nil)
	}

	// edited returns the first log, as recorded by a release that made another event of its last entry.
	edited := func(edit func(*model.Event)) *keptLog {
		s := New()
		if err := s.Restore(bytes.NewReader(logs[0].Snapshot)); err != nil {
			t.Fatal(err)
		}
		edit(&events.Last(s.View()).Events[0])
		return &keptLog{Entries: logs[0].Entries, Snapshot: snapshotOf(t, s)}
	}
	expectEqual(t, "other words", edited(func(e *model.Event) { e.Message = "Saved it" }).replay(t), nil)
	for _, edit := range []func(*model.Event){
		func(e *model.Event) { e.Reason = "code" },
		func(e *model.Event) { e.Object = "name" },
		func(e *model.Event) { e.At = e.At.Add(time.Second) },
	} {
		wantText(t, edited(edit).replay(t), `the replay gives another state: the row`)
	}
}
