package snapshots

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"pgregory.net/rapid"

	"berth/model"
	"berth/model/snapshotfile"
	"berth/state"
	"berth/state/statetest"
)

// fakeCluster applies every proposal at once.
type fakeCluster struct {
	store  *statetest.Store
	now    time.Time
	keys   []string
	refuse func(state.Command) error // nil: no command is refused
}

func (c *fakeCluster) Propose(_ context.Context, cmd state.Command, by state.Caller) (state.Result, error) {
	if c.refuse != nil {
		if err := c.refuse(cmd); err != nil {
			return state.Result{}, err
		}
	}
	c.now = c.now.Add(time.Second)
	return c.store.Propose(cmd, by, c.now)
}

func (c *fakeCluster) Consistent(context.Context) (state.View, error) { return c.store.View(), nil }

func (c *fakeCluster) Missing(keys []string) (missing []string, file string) {
	for _, k := range keys {
		if !strings.Contains(strings.Join(c.keys, " "), k) {
			missing = append(missing, k)
		}
	}
	return missing, "/data/secret.key"
}

var (
	system = state.Caller{Role: model.RoleSystem}
	admin  = state.Caller{RequestID: "q1", Principal: "root", Role: model.RoleClusterAdmin}
)

func (c *fakeCluster) mustPropose(t testing.TB, cmd state.Command, by state.Caller) {
	t.Helper()
	if _, err := c.Propose(t.Context(), cmd, by); err != nil {
		t.Fatalf("%T: %v", cmd, err)
	}
}

func newFakeCluster(t testing.TB, id string) *fakeCluster {
	c := &fakeCluster{store: statetest.New(), now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), keys: []string{"k1"}}
	c.mustPropose(t, &state.InitCluster{ID: id, Name: "lab", Workspace: "w0"}, system)
	return c
}

func (c *fakeCluster) create(t testing.TB, name string) {
	c.mustPropose(t, &state.CreateInstance{ID: name, Workspace: "w0", Name: name, Kind: model.KindJob, Spec: model.RunSpec{Image: "demo"},
		Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100}, Secrets: map[string]model.SealedSecret{"token": {KeyID: "k1", Ciphertext: []byte{1}}},
	}, state.Caller{Principal: "root", Role: model.RoleClusterAdmin})
}

func (c *fakeCluster) save(t testing.TB) []byte {
	t.Helper()
	f, err := New(c.store.View(), 3, c.now)
	if err != nil {
		t.Fatal(err)
	}
	var first, second bytes.Buffer
	if err := errors.Join(f.Write(&first), f.Write(&second)); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(first.Bytes(), second.Bytes()) {
		t.Error("two writes of one snapshot differ")
	}
	return first.Bytes()
}

func TestSaveAndRestore(t *testing.T) {
	c := newFakeCluster(t, "c1")
	for _, name := range []string{"kept", "deleted"} {
		c.create(t, name)
	}
	file := c.save(t)
	head, err := snapshotfile.Verify(iotest.OneByteReader(bytes.NewReader(file)))
	if err != nil || head.Index != 3 || head.Term != 3 || head.Contents.Instances != 2 || strings.Join(head.Keys, " ") != "k1" {
		t.Errorf("the head is %+v, %v", head, err)
	}
	c.mustPropose(t, &state.DeleteInstance{ID: "deleted"}, admin)
	c.create(t, "new")
	before := c.store.View()
	plan, err := PlanRestore(t.Context(), c, bytes.NewReader(file))
	if err != nil || plan.Applied || strings.Join(plan.LostInstances, " ") != "default/new" || strings.Join(plan.RestoredInstances, " ") != "default/deleted" {
		t.Errorf("the plan is %+v, %v", plan, err)
	}
	if c.store.View().Index() != before.Index() {
		t.Error("a plan went into the log")
	}
	by := admin
	by.RequestID = "q2"
	done, err := Restore(t.Context(), c, by, bytes.NewReader(file))
	if err != nil || !done.Applied || done.Incarnation != 2 {
		t.Fatalf("the restore gave %+v, %v", done, err)
	}
	v := c.store.View()
	if v.Cluster().Incarnation != 2 || v.Instance("deleted") == nil || v.Instance("new") != nil || v.HasSnapshotParts() {
		t.Errorf("the state is %+v, %+v, %+v", v.Cluster(), v.Instance("deleted"), v.Instance("new"))
	}
}

func TestHeaderListsKeysOfAllSecrets(t *testing.T) {
	c := newFakeCluster(t, "c1")
	sealed := func(key string) model.SealedSecret { return model.SealedSecret{KeyID: key, Ciphertext: []byte{1}} }
	c.create(t, "a")
	for _, cmd := range []state.Command{
		&state.SetSecret{Workspace: "w0", Name: "A", Value: sealed("k2")},
		&state.SetSecret{Workspace: "w0", Name: "A", Value: sealed("k3")},
		&state.UpdateCluster{Bucket: &model.Bucket{URL: "https://s3.example.com/lab", SecretKey: sealed("k4")}},
		&state.AddTarget{ID: "t", Destination: model.Destination{Service: "webhook", URL: sealed("k5"), SigningSecret: new(sealed("k6"))}},
	} {
		c.mustPropose(t, cmd, state.Caller{Principal: "root", Role: model.RoleClusterAdmin})
	}
	if head, err := snapshotfile.Verify(bytes.NewReader(c.save(t))); err != nil || strings.Join(head.Keys, " ") != "k1 k2 k3 k4 k5 k6" {
		t.Errorf("the header lists the keys %v, %v", head.Keys, err)
	}
}

// A failed restore changes nothing and leaves no parts of the snapshot in the state.
func TestRestoreBrokenOff(t *testing.T) {
	c := newFakeCluster(t, "c1")
	c.create(t, "kept")
	file := c.save(t)
	c.create(t, "new")
	other := newFakeCluster(t, "c2")
	other.create(t, "own")
	for name, test := range map[string]struct {
		cluster *fakeCluster
		file    io.Reader
		refuse  func(state.Command) error
		keys    string
		want    string
	}{
		"of another cluster": {cluster: other, file: bytes.NewReader(file), want: "into non-empty cluster"},
		"without the key":    {file: bytes.NewReader(file), keys: "k2", want: "key k1, which isn't in /data/secret.key"},
		"cut off":            {file: bytes.NewReader(file[:len(file)-1]), want: "truncated after"},
		"longer":             {file: io.MultiReader(bytes.NewReader(file), strings.NewReader("x")), want: "trailing data"},
		"sender gone":        {file: io.MultiReader(bytes.NewReader(file[:len(file)-1]), iotest.ErrReader(io.ErrUnexpectedEOF)), want: "unexpected EOF"},
		"leader gone": {file: bytes.NewReader(file), want: "no leader", refuse: func(cmd state.Command) error {
			if _, commits := cmd.(*state.RestoreSnapshot); commits {
				return model.Errorf(model.CodeUnavailable, "no leader")
			}
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			on := c
			if test.cluster != nil {
				on = test.cluster
			}
			if test.keys != "" {
				defer func(keys []string) { on.keys = keys }(on.keys)
				on.keys = []string{test.keys}
			}
			on.refuse = test.refuse
			defer func() { on.refuse = nil }()
			_, err := Restore(t.Context(), on, admin, test.file)
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("it gave %v, want %q", err, test.want)
			}
			if v := on.store.View(); v.Cluster().Incarnation != 1 || v.HasSnapshotParts() {
				t.Errorf("incarnation %d, parts left: %v", v.Cluster().Incarnation, v.HasSnapshotParts())
			}
		})
	}
}

// Verify rejects every file with a flipped bit or a changed length.
func TestDamagedFile(t *testing.T) {
	c := newFakeCluster(t, "c1")
	c.create(t, "one")
	file := c.save(t)
	rapid.Check(t, func(t *rapid.T) {
		bad := bytes.Clone(file)
		switch rapid.IntRange(0, 2).Draw(t, "how") {
		case 0:
			for range rapid.IntRange(1, 3).Draw(t, "flips") {
				bad[rapid.IntRange(0, len(bad)-1).Draw(t, "byte")] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
			}
		case 1:
			bad = bad[:rapid.IntRange(0, len(bad)-1).Draw(t, "length")]
		case 2:
			bad = append(bad, rapid.SliceOfN(rapid.Byte(), 1, 50).Draw(t, "more")...)
		}
		if bytes.Equal(bad, file) {
			return // flipped back
		}
		_, err := snapshotfile.Verify(bytes.NewReader(bad))
		if model.CodeOf(err) != model.CodeInvalid {
			t.Fatalf("a damaged file gave %v", err)
		}
	})
	for i := range file { // bit 5 turns a lower-case letter into upper case
		bad := bytes.Clone(file)
		bad[i] ^= 0x20
		if _, err := snapshotfile.Verify(bytes.NewReader(bad)); err == nil {
			t.Errorf("byte %d flipped: it was accepted", i)
		}
	}
	const negative = snapshotfile.FileType + "1\n" + `{"bytes":-1}` + "\n"
	for name, test := range map[string]struct{ file, want string }{
		"empty":         {"", "file is empty"},
		"foreign":       {"PK\x03\x04 some archive", "not a berth snapshot"},
		"newer":         {snapshotfile.FileType + "2\n{}\n", "Upgrade berth"},
		"cut off":       {string(file[:len(file)-7]), "truncated after"},
		"endless":       {snapshotfile.FileType + "1\n" + strings.Repeat("x", snapshotfile.MaxHeaderLine), "header is too long"},
		"negative size": {fmt.Sprintf("%s%x\n", negative, sha256.Sum256([]byte(negative))), "file: checksum mismatch"},
		"head":          {string(file[:90]), "header is truncated"},
		"longer":        {string(file) + "x", "trailing data"},
	} {
		if _, err := snapshotfile.Verify(strings.NewReader(test.file)); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v, want %q", name, err, test.want)
		}
	}
}

// No log entry carries more than partSize bytes of a snapshot, and no entry is empty.
func TestParts(t *testing.T) {
	for _, c := range []struct{ size, parts int }{{0, 0}, {1, 1}, {partSize, 1}, {partSize + 1, 2}, {2 * partSize, 2}} {
		cluster := newFakeCluster(t, "c1")
		parts := 0
		cluster.refuse = func(cmd state.Command) error {
			if n := len(cmd.(*state.LoadSnapshot).Data); n == 0 || n > partSize {
				t.Errorf("%d bytes: an entry has %d", c.size, n)
			}
			parts++
			return nil
		}
		s := &partSender{ctx: t.Context(), cluster: cluster, id: "r", sum: sha256.New()}
		if _, err := s.Write(make([]byte, c.size)); err != nil {
			t.Fatal(err)
		}
		if err := s.flush(); err != nil || parts != c.parts {
			t.Errorf("%d bytes: %d parts, %v; want %d", c.size, parts, err, c.parts)
		}
	}
}
