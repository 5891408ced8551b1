package state

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
	"berth/test/support/tier"
)

var commandsWanted = flag.Int64("model.commands", 0, "how many commands TestModel sends at least; 0: as many as befits")

// TestModel sends random commands, valid and invalid, to two replicas. Now and then one replica
// is restored from a snapshot. After each command the invariants must hold and the results must
// be equal; at the end the bytes must be equal. The commands must have covered all paths of
// fsm_model_paths_test.go. BERTH_TORTURE=1 makes the test longer, and -short and -race shorter.
func TestModel(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	steps, atLeast := "250", int64(105_000)
	switch {
	case os.Getenv("BERTH_TORTURE") != "":
		steps, atLeast = "1000", 1_050_000
	case tier.IsRaceBuild(): // a few commands show a race between the two parallel halves
		atLeast = 2_500
	case testing.Short():
		atLeast = 25_000
	}
	if *commandsWanted > 0 {
		atLeast = *commandsWanted
	}
	for name, value := range map[string]string{"rapid.steps": steps, "rapid.checks": "10"} {
		if err := flag.Set(name, value); err != nil {
			t.Fatal(err)
		}
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	var commands atomic.Int64
	began, gone := time.Now(), newPaths()
	// A rare situation can be missing by chance, so the test goes on until all situations have occurred.
	needsAll := atLeast >= 100_000
	isDone := func() bool {
		n := commands.Load()
		return n >= atLeast && (!needsAll || len(gone.missing()) == 0 || n >= 10*atLeast)
	}
	halves := 2 // so that each has a processor
	if fixedSeed() != 0 {
		halves = 1 // the seed is a global variable
	}
	t.Run("seeds", func(t *testing.T) {
		for half := range halves {
			t.Run(fmt.Sprint(half), func(t *testing.T) {
				t.Parallel()
				for round := 0; !isDone() && !t.Failed(); round++ {
					checkRound(t, round, func(rt *rapid.T) {
						m := newModel(rt)
						rt.Repeat(m.actions())
						m.sameBytes(rt)
						m.regrouped(rt)
						commands.Add(int64(m.index))
						gone.merge(m.gone)
					})
				}
			})
		}
	})
	if t.Failed() {
		return
	}
	t.Logf("%d commands, %.0f a second", commands.Load(), float64(commands.Load())/time.Since(began).Seconds())
	gone.log(t)
	if missing := gone.missing(); needsAll && len(missing) > 0 {
		t.Errorf("the model has never reached these situations: %q", missing)
	}
}

// modelRun has two replicas, and what the generators know of the simulated hosts.
type modelRun struct {
	replicas [2]*Store
	index    uint64
	term     uint64
	now      int64 // true time, µs since 1970
	skew     int64 // error of the leader's clock in µs
	ids      int
	nodes    []string // node ids; a removed host joins with a new id
	boots    map[string]*boot
	lives    map[string]int64 // start of each run's process, µs since 1970
	asked    answers
	gone     paths
	saved    []byte // an earlier snapshot
	log      []Entry
	answered [][]byte // results by entry
	seenBy   witnesses

	savedAsked answers    // asked, when the snapshot was taken
	migSlices  []gpu.Info // of slicedGPU
}

// boot is the present boot of a host.
type boot struct {
	id string
	at int64 // µs since 1970
}

func newModel(t *rapid.T) *modelRun {
	m := &modelRun{replicas: [2]*Store{New(), New()}, now: 1_767_225_600_000_000, term: 1, seenBy: witnesses{},
		boots: map[string]*boot{}, lives: map[string]int64{}, asked: newAnswers(), gone: newPaths(), nodes: slices.Clone(nodeNames)}
	for _, node := range nodeNames {
		m.boots[node] = &boot{id: "boot1", at: m.now - 5e6}
	}
	m.do(t, &InitCluster{ID: "c1", Workspace: "w1", Version: Version}, Caller{Role: model.RoleSystem, Principal: "root"})
	for _, node := range nodeNames {
		m.introduce(t, node)
	}
	root := Caller{Role: model.RoleClusterAdmin, Principal: "root"}
	m.do(t, &SetPrice{Resource: "gpu", GPUType: "*", Amount: 2_500_000}, root)
	m.do(t, &SetPrice{Resource: "cpu", Amount: 33_333}, root)
	return m
}

// nodeNames are the hosts, and their first node ids.
var nodeNames = []string{"n1", "n2"}

// hostOf returns the host of a node id, such as n2 for n2.17.
func hostOf(node string) string {
	host, _, _ := strings.Cut(node, ".")
	return host
}

// introduce proposes the first report of a node.
func (m *modelRun) introduce(t *rapid.T, node string) {
	m.report(t, node, func(r *model.Report) {
		r.Facts = &model.NodeFacts{Name: node, CPUMilli: 16000, MemoryMiB: 16000, StorageMiB: 8000, Sharing: sharing[hostOf(node)], OnFault: onFault[hostOf(node)],
			GangAddress: gangAddressOf(node), GPUNodePercent: map[string]int64{"n2": 50}[hostOf(node)]}
		r.Ready = &model.Readiness{Ready: true}
		r.Devices = m.inventory(node)
	})
}

var onFault = map[string]model.FaultPolicy{"n1": model.FaultEvict}

// hardware has the devices of each host. One device has slices, and one is listed by both
// hosts.
var hardware = map[string][]gpu.Info{
	"n1": {info("a", ""), info("b", ""), info("c", ""), info("p", ""), info("m1", "p"), info("m2", "p"), info("wanders", "")},
	"n2": {info("d", ""), info("e", ""), info("wanders", "")},
}

func info(uuid, parent string) gpu.Info {
	i := gpu.Info{UUID: uuid, Type: "A100", MemoryMiB: 40960, Parent: parent}
	if parent != "" {
		i.Type = "A100-MIG-1G"
	}
	return i
}

// sharing says which hosts let runs share a GPU.
var sharing = map[string]string{"n1": "timeslice"}

// do applies a command to both replicas and checks the result.
func (m *modelRun) do(t *rapid.T, cmd Command, by Caller) Result {
	m.index++
	at := unixMicro(m.now + m.skew)
	by.IgnoresProse = isAtVersion2(m.replicas[0].View())
	by.ChecksNames = by.IgnoresProse && by.Role != model.RoleSystem && by.Role != model.RoleNode
	by.AuditsChanges = by.ChecksNames
	entry, err := Encode(cmd, by, at)
	if err != nil {
		t.Fatal(err)
	}
	before := m.replicas[0].View()
	var answers [2][]byte
	var res Result
	for i, s := range m.replicas {
		if res, err = s.ApplyInTerm(m.index, m.term, entry); err != nil {
			t.Fatal(err)
		}
		if err := m.asked.check(by, res, latest(before.At(), s.View().At())); err != nil {
			t.Fatalf("entry %d, %T %+v: replica %d: %v", m.index, cmd, cmd, i, err)
		}
		answers[i] = must(memdb.Marshal(res))
	}
	m.log, m.answered = append(m.log, Entry{m.index, m.term, entry}), append(m.answered, answers[0])
	if !bytes.Equal(answers[0], answers[1]) {
		t.Fatalf("%T: one replica answers %x, the other %x", cmd, answers[0], answers[1])
	}
	after := m.replicas[0].View()
	_, external := cmd.(*StartExternal)
	run := after.Run(res.Run)
	m.asked.keep(cmd, by, res, after.At(), external && run != nil && run.Phase.IsTerminal())
	if _, restores := cmd.(*RestoreSnapshot); !restores && after.ClockResets() > before.ClockResets() { // also by a retry
		m.asked.redate(before.At(), after)
	}
	for _, err := range []error{
		holds(before, after, cmd, res), nothingChanged(before, after, res), authorityHolds(before, cmd, by, res), leasesExpire(before, after, cmd, m.term),
		tickDone(after, cmd, res), m.seenBy.check(after, cmd, by, res), holdersAreMembers(before, after, cmd, by),
	} {
		if err != nil {
			t.Fatalf("entry %d at %s, %T %+v by %+v, which gave %+v: %v", m.index, at.Format(time.RFC3339Nano), cmd, cmd, by, res, err)
		}
	}
	m.gone.note(before, after, cmd, res)
	return res
}

// stamp returns the present time of a node's boot clock.
func (m *modelRun) stamp(node string) model.BootTimestamp {
	b := m.boots[node]
	return model.BootTimestamp{BootID: b.id, BoottimeMS: (m.now - b.at) / 1000}
}

// report proposes a report of a node.
func (m *modelRun) report(t *rapid.T, node string, fill func(*model.Report)) {
	m.now += 1000
	r := &Report{model.Report{Node: node, Stamp: m.stamp(node)}}
	fill(&r.Report)
	m.do(t, r, Caller{Role: model.RoleNode, Principal: node})
}

func (m *modelRun) sameBytes(t *rapid.T) { m.same(t, m.replicas[0], m.replicas[1]) }

func (m *modelRun) same(t *rapid.T, a, b *Store) {
	var out [2]bytes.Buffer
	for i, s := range []*Store{a, b} {
		if err := s.Snapshot().Write(&out[i]); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(out[0].Bytes(), out[1].Bytes()) {
		t.Fatalf("I11: after %d entries the replicas' snapshots differ (%d and %d bytes)", m.index, out[0].Len(), out[1].Len())
	}
}

// restore sometimes replaces one replica by a snapshot of the other.
func (m *modelRun) restore(t *rapid.T) {
	if upTo(t, 3, "restore") > 0 {
		m.report(t, m.nodes[0], func(*model.Report) {})
		return
	}
	from := upTo(t, 1, "from")
	var b bytes.Buffer
	if err := m.replicas[from].Snapshot().Write(&b); err != nil {
		t.Fatal(err)
	}
	if err := m.replicas[1-from].Restore(&b); err != nil {
		t.Fatal(err)
	}
	if rarely(t, "compare") {
		m.sameBytes(t)
	}
	m.again(t)
}
