package state

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"berth/internal/message"
	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
	"berth/state/prose"
	"berth/test/support/tier"
)

var scrambleAll = flag.Bool("scramble", false, "pass the log of every test to replayScrambled")

// givenTexts lists the stored fields that look like prose, but are copied unchanged from a log entry.
var givenTexts = []string{
	"Device.Text", "HealthCheck.Failure", "HealthCheck.Note", "Holder.Text", "Info.UnusableAdvice",
	"NodeFacts.CapacityNote", "NodeFacts.DNSProblem", "NodeFacts.DiskProblem", "NodeFacts.GPUMessage",
	"NodeFacts.LogProblem", "Notice.Text", "NotificationTarget.LastError", "ProgramError.Message", "Project.Title",
	"RDMAFacts.Problem", "SetupImage.Notice", "Share.Note", "Share.Problem", "WithdrawnImage.Message",
	"deletedProject.Title",
}

// compoundNames lists the stored fields that can have spaces because rules join names in them, such as "user anna".
var compoundNames = []string{"Event.Object", "ReservedName.Key", "auditCount.Owner"}

var proseName = regexp.MustCompile(`(Advice|Cause|Error|Explanation|Failure|Message|Note|Notice|Problem|Text|Title|Warning)$`)

// TestProseIsDeclared requires a decision for each stored field whose name or type suggests prose. replayScrambled finds
// prose in fields with other names.
func TestProseIsDeclared(t *testing.T) {
	var untagged []string
	var search func(reflect.Type)
	search = func(typ reflect.Type) {
		switch typ.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			search(typ.Elem())
		case reflect.Struct:
			for _, field := range flatFields(typ) {
				key := field.Tag.Get("cbor")
				kind, _ := prose.KindOf(field)
				namedLikeProse := field.Type.Kind() == reflect.String && proseName.MatchString(field.Name)
				switch {
				case kind == prose.Problem && !strings.Contains(key, "omitempty"):
					t.Errorf("%s.%s needs omitempty, or it can't count whether it's set", typ, field.Name)
				case key == "" || key == "-" || kind != prose.Fact:
				case namedLikeProse || field.Type == reflect.TypeFor[message.Text]():
					untagged = append(untagged, typ.Name()+"."+field.Name)
				default:
					search(field.Type)
				}
			}
		}
	}
	for _, table := range savedTables {
		search(table.RowType())
	}

	for _, name := range untagged {
		if !slices.Contains(givenTexts, name) {
			t.Errorf("%s looks like prose: give it a text tag (state/prose), or add it to givenTexts", name)
		}
	}
	for _, name := range givenTexts {
		if !slices.Contains(untagged, name) {
			t.Errorf("%s is gone or has a text tag: remove it from givenTexts", name)
		}
	}
}

// The hash of an audit record covers all its fields, so none of them can be prose. TestKeptLogs compares them all.
func TestAuditRecordsHaveNoProse(t *testing.T) {
	if prose.FilterFor(audits.RowType()) != nil {
		t.Error("an audit record has a field with a text tag")
	}
}

func TestEntriesIgnoreProseFromVersion2(t *testing.T) {
	for version, want := range map[uint64]bool{1: false, 2: true} {
		w := newWorld(t)
		w.apply(&InitCluster{ID: "c1", Workspace: "w0", Version: version}, systemCaller)
		for _, caller := range []Caller{systemCaller, annCaller} {
			_, by, err := w.store.View().FitToVersion(&StoreAnswer{}, caller)
			if err != nil || by.IgnoresProse != want {
				t.Errorf("at version %d, the caller is %+v: %v", version, by, err)
			}
		}
	}
}

// TestTranscriptsIgnoreProse passes the log of each transcript to replayScrambled.
func TestTranscriptsIgnoreProse(t *testing.T) {
	tier.Gate(t)
	for _, file := range must(filepath.Glob("testdata/transcripts/*.txt")) {
		w := newWorld(t)
		w.play(string(must(os.ReadFile(file))))
		if err := replayScrambled(w.log); err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
}

// TestModelIgnoresProse passes logs of random commands to replayScrambled.
func TestModelIgnoresProse(t *testing.T) {
	tier.Gate(t)
	for name, value := range map[string]string{"rapid.steps": "250", "rapid.checks": "10"} {
		if err := flag.Set(name, value); err != nil {
			t.Fatal(err)
		}
	}

	wanted := max(*commandsWanted, 5000)
	for round, commands := 0, int64(0); commands < wanted && !t.Failed(); round++ {
		checkRound(t, round, func(rt *rapid.T) {
			m := newModel(rt)
			rt.Repeat(m.actions())
			commands += int64(len(m.log))
			if err := replayScrambled(m.log); err != nil {
				rt.Fatal(err)
			}
		})
	}
}

// replayScrambled applies a log to two stores, and replaces all prose in one of them before each entry, as if another
// build had written it. It returns an error if that changes anything but prose, or if a field that counts gets a phrase
// that isn't from the log. It stops at the first entry that has the rules of cluster version 1.
func replayScrambled(log []Entry) error {
	plain, other := New(), New()
	s := scrambler{done: map[any]bool{}}
	for _, e := range log {
		cmd, by, err := Decode(e.Data)
		if err != nil {
			return err
		}
		if !by.IgnoresProse && plain.View().Cluster() != nil {
			break
		}

		s.given = append(s.given, e.Data...)
		want, err := plain.ApplyInTerm(e.Index, e.Term, e.Data)
		if err != nil {
			return err
		}
		got, err := other.ApplyInTerm(e.Index, e.Term, e.Data)
		if err != nil {
			return err
		}
		if !prose.Equal(want, got) {
			return fmt.Errorf("with other prose, entry %d (%T) gives %+v, not %+v", e.Index, cmd, got, want)
		}

		s.scramble(other)
		if s.undeclared != nil {
			return fmt.Errorf("after entry %d (%T): %w", e.Index, cmd, s.undeclared)
		}
	}

	var facts [2]bytes.Buffer
	for i, store := range []*Store{plain, other} {
		if err := store.Snapshot().WriteWithoutProse(&facts[i]); err != nil {
			return err
		}
	}
	if err := compareRows(facts[0].Bytes(), facts[1].Bytes()); err != nil {
		return fmt.Errorf("a rule depends on prose: with other prose, %w", err)
	}
	return nil
}

// scrambler replaces the prose in a store.
type scrambler struct {
	done       map[any]bool // rows that have no prose left
	replaced   int          // how many strings were replaced
	given      []byte       // the log so far
	undeclared error        // set if a field that counts has a phrase that the log doesn't have
}

func (s *scrambler) scramble(store *Store) {
	db := store.db.Load()
	txn := db.Begin()
	scrambleRow := func(table memdb.AnyTable, row any) {
		if s.done[row] {
			return
		}

		// Stored rows are immutable, so work on a deep copy.
		clone := reflect.New(table.RowType())
		must(0, memdb.Unmarshal(must(memdb.Marshal(row)), clone.Interface()))

		before := s.replaced
		s.scrambleValue(clone.Elem(), prose.Fact, table.TableName())
		if s.replaced == before {
			s.done[row] = true
			return
		}
		must(0, table.DecodeRow(snapshotTx{txn}, must(memdb.Marshal(clone.Interface()))))
	}

	for _, table := range savedTables {
		if table == memdb.AnyTable(billing.Meters) {
			for meter := range billing.Meters.All(txn) {
				scrambleRow(table, meter)
			}
			continue
		}
		for row := range table.Rows(txn) {
			scrambleRow(table, row)
		}
	}
	restoreAssignedTimes(txn)
	db.Commit(txn)
}

// scrambleValue replaces the prose in v, which is part of a field of the given kind and name.
func (s *scrambler) scrambleValue(v reflect.Value, kind prose.Kind, name string) {
	switch v.Kind() {
	case reflect.String:
		s.scrambleString(v, kind, name)
	case reflect.Pointer:
		s.scrambleValue(v.Elem(), kind, name)
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			s.scrambleValue(v.Index(i), kind, name)
		}
	case reflect.Map:
		for key, old := range v.Seq2() {
			value := reflect.New(old.Type()).Elem()
			value.Set(old)
			s.scrambleValue(value, kind, name)
			v.SetMapIndex(key, value)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.Tag.Get("cbor") == "-" || !field.IsExported() && !field.Anonymous {
				continue
			}

			fieldKind, condition := prose.KindOf(field)
			if fieldKind == prose.Fact || condition != "" && v.FieldByName(condition).IsZero() {
				fieldKind = kind
			}
			s.scrambleValue(value, fieldKind, v.Type().Name()+"."+field.Name)
		}
	}
}

func (s *scrambler) scrambleString(v reflect.Value, kind prose.Kind, name string) {
	const marker = "other words "
	text := v.String()
	switch {
	case kind == prose.Fact:
		phrase := strings.TrimPrefix(text, model.FormerUserPrefix)
		isPhrase := strings.Contains(phrase, " ") && !slices.Contains(compoundNames, name)
		namesNode := strings.HasPrefix(name, "Text.") && strings.Contains(text, "berth admin ") // see withSafeCommand
		if isPhrase && !namesNode && !bytes.Contains(s.given, []byte(phrase)) {
			s.undeclared = fmt.Errorf("%s has the words %q, which aren't from the log, but no text tag (state/prose)", name, text)
		}
	case kind == prose.Problem && text == "", strings.HasPrefix(text, marker):
	default:
		s.replaced++
		v.SetString(fmt.Sprint(marker, s.replaced))
	}
}

// A new message for the same reason reaches the run, its instance and its gang, but modifies none of them.
func TestNewMessageIsNoModification(t *testing.T) {
	tx := scratch(t)()
	tx.env.IgnoresProse = true
	run := &model.Run{ID: "r1", Instance: "rank", Phase: model.PhasePending, Reason: "waiting", Message: "old", ModifyIndex: 1}
	runs.Put(tx.Txn, run)
	instances.Put(tx.Txn, &model.Instance{ID: "gang", Name: "gang", Run: "r1", Message: "old", ModifyIndex: 1})
	instances.Put(tx.Txn, &model.Instance{ID: "rank", Name: "rank", Run: "r1", Group: "gang", Message: "old", ModifyIndex: 1})

	tx.runs.setWaiting(run, "waiting", "new")
	if got := runs.Get(tx, "id", "r1"); got.Message != "new" || got.ModifyIndex != 1 || len(tx.events) > 0 {
		t.Errorf("the run has the message %q at index %d, and there are %d events", got.Message, got.ModifyIndex, len(tx.events))
	}
	for _, id := range []string{"rank", "gang"} {
		if got := instances.Get(tx, "id", id); got.Message != "new" || got.ModifyIndex != 1 {
			t.Errorf("%s has the message %q at index %d", id, got.Message, got.ModifyIndex)
		}
	}
}
