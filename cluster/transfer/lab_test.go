package transfer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"berth/backupstore"
	"berth/internal/chunks"
	"berth/internal/keyset"
	"berth/internal/keyset/keysettest"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
)

// lab is a Cluster without Raft, with the servers a, b and c. Each has a driver.
type lab struct {
	*testing.T
	keptDir     string // of all nodes
	stopDrivers func()

	mu       sync.Mutex
	store    *statetest.Store
	fault    fault
	files    map[string]*chunks.List // by the id of the move
	complete map[string]bool
	received int // chunks

	blobs          map[string][]byte // the content of image blobs, by digest
	blobReads      int               // parts that nodes have sent
	laterBlobReads int               // those that weren't a blob's first
}

// fault is called at each step of a node. stream is nil except for the steps of a sender.
type fault func(ctx context.Context, node, step string, stream *chunks.Writer) error

const volumeChunks = 3

func runLab(t *testing.T, f fault, test func(*lab)) {
	synctest.Test(t, func(t *testing.T) {
		l := &lab{T: t, keptDir: t.TempDir(), store: statetest.New(), fault: f, files: map[string]*chunks.List{}, complete: map[string]bool{}}
		l.applyAs(state.Caller{Role: model.RoleSystem}, &state.InitCluster{ID: "c", Name: "test", Workspace: "ws"})
		for _, node := range []string{"a", "b", "c"} {
			l.report(node, model.Report{Ready: &model.Readiness{Ready: true},
				Facts: &model.NodeFacts{Name: node, BootID: "boot", CPUMilli: 8000, MemoryMiB: 8000, StorageMiB: 8000, GPUSource: "none"}})
		}
		l.addVolume("nb", "a")
		l.startDrivers()
		defer func() { l.stopDrivers() }()
		test(l)
	})
}

func (l *lab) startDrivers() {
	ctx, cancel := context.WithCancel(l.Context())
	var drivers sync.WaitGroup
	for node := range l.View().Nodes() {
		d := &Driver{Cluster: l, NodeID: node.ID, IsLeader: func() bool { return node.ID == "c" }, Now: time.Now, Log: slog.New(slog.DiscardHandler)}
		drivers.Go(func() { d.Run(ctx) })
	}
	l.stopDrivers = func() { cancel(); drivers.Wait() }
}

func (l *lab) applyAs(by state.Caller, cmd state.Command) {
	l.Helper()
	if _, err := l.Propose(l.Context(), cmd, by); err != nil {
		l.Fatal(err)
	}
}

func (l *lab) apply(cmd state.Command) { l.applyAs(statetest.Admin("root"), cmd) }

func (l *lab) report(node string, r model.Report) {
	r.Node, r.Stamp = node, model.BootTimestamp{BootID: "boot", BoottimeMS: int64(l.View().LogIndex())}
	l.applyAs(statetest.Node(node), &state.Report{Report: r})
}

// addVolume adds a stopped instance.
func (l *lab) addVolume(name, node string) {
	run := "run-" + name
	l.apply(&state.CreateInstance{ID: name, Workspace: "ws", Name: name, Kind: model.KindInteractive, Start: true, Run: run,
		Spec: model.RunSpec{Image: "demo", VolumePath: "/home", Stoppable: true}, Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100, StorageMiB: 100}})
	l.applyAs(state.Caller{Role: model.RoleSystem}, statetest.PlaceRun(run, state.Suggestion{Node: node}))
	l.report(node, model.Report{Runs: []model.RunReport{{Run: run, Epoch: l.View().Run(run).Epoch, Phase: model.PhaseStopped}}})
	l.report(node, model.Report{Volumes: []model.VolumeReport{{ID: l.volume(name).ID, OnDisk: true, IdleMiB: volumeChunks}}})
}

func (l *lab) volume(name string) *model.Volume {
	return l.View().Volume(l.View().Instance(name).Volume)
}

func (l *lab) move(name, to string) { l.apply(&state.MoveVolume{ID: l.volume(name).ID, Node: to}) }

func (l *lab) View() state.View                               { return l.store.View() }
func (l *lab) Consistent(context.Context) (state.View, error) { return l.View(), nil }
func (l *lab) DeriveKeys(string) keyset.Set                   { return keysettest.New("test") }
func (l *lab) Open(model.SealedSecret) (model.Secret, error)  { return model.Secret{}, nil }
func (l *lab) Node(id string) (model.NodeService, error)      { return fakeNode{lab: l, id: id}, nil }

func (l *lab) Propose(_ context.Context, cmd state.Command, by state.Caller) (state.Result, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.store.Propose(cmd, by, time.Now())
}

type fakeNode struct {
	model.NodeService
	lab *lab
	id  string
}

func (n fakeNode) Disks() model.DiskService       { return n }
func (n fakeNode) BackupStore() model.ObjectStore { return backupstore.NewDir(n.lab.keptDir) }

func (n fakeNode) SendDisk(ctx context.Context, _ string, base io.Reader, stream io.Writer) error {
	list, err := chunks.Decode(base, volumeChunks)
	if err != nil {
		return err
	}
	w, err := chunks.NewWriter(stream, list, volumeChunks)
	for i := int64(0); i < volumeChunks && err == nil; i++ {
		data := bytes.Repeat([]byte{byte(i + 1)}, chunks.Size)
		if err = w.Put(i, chunks.SumOf(data), data); err == nil && i == 0 {
			err = n.lab.fault(ctx, n.id, "send", w)
		}
	}
	if err != nil {
		return err
	}
	return w.Finish()
}

func (n fakeNode) listOf(file string) *chunks.List {
	n.lab.mu.Lock()
	defer n.lab.mu.Unlock()
	if n.lab.files[file] == nil {
		n.lab.files[file] = &chunks.List{}
	}
	return n.lab.files[file]
}

func (n fakeNode) ListReceived(ctx context.Context, file string, w io.Writer) error {
	if err := n.lab.fault(ctx, n.id, "list", nil); err != nil {
		return err
	}
	return n.listOf(file).Encode(w)
}

func (n fakeNode) ReceiveDisk(ctx context.Context, file string, stream io.Reader) error {
	r, err := chunks.NewReader(stream, n.listOf(file), volumeChunks)
	for buffer := make([]byte, chunks.Size); err == nil; {
		if err = n.lab.fault(ctx, n.id, "receive", nil); err != nil {
			return err
		}
		_, _, err = r.Next(buffer)
		n.lab.mu.Lock()
		if n.lab.complete[file] = err == io.EOF; err == nil {
			n.lab.received++
		}
		n.lab.mu.Unlock()
	}
	if err != io.EOF {
		return errors.New("the stream was cut")
	}
	return n.lab.fault(ctx, n.id, "answer", nil)
}

func (n fakeNode) ReceiveStatus(_ context.Context, file string) (model.ReceiveStatus, error) {
	n.lab.mu.Lock()
	defer n.lab.mu.Unlock()
	return model.ReceiveStatus{IsComplete: n.lab.complete[file]}, nil
}
