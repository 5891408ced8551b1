package state

import (
	"cmp"
	"iter"
	"reflect"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/state/memdb"
)

// A card is a physical GPU. Its history has the hosts, faults and repairs of the card, and outlasts the row in the table
// devices. To "review" a card means to decide from its history whether to advise a replacement.

// cards has the histories of GPUs, with one row for each GPU and node. No command writes the table: its rows follow
// from the writes to the table devices, and from the events about devices.
var cards = &memdb.Table[gpu.CardRecord]{Name: "cards", Indexes: []memdb.Index[gpu.CardRecord]{
	{Name: "id", Key: func(r *gpu.CardRecord) []byte { return memdb.Key(r.UUID, r.Node) }},
	{Name: "node", Key: func(r *gpu.CardRecord) []byte { return memdb.Key(r.Node, r.UUID) }},
	{Name: "serial", Key: func(r *gpu.CardRecord) []byte {
		return memdb.KeyIf(r.Board.Serial != "", r.Board.Serial, r.UUID, r.Node)
	}},
}}

// Bounds of the table cards: the rows of one node, and the rows of all removed nodes together.
const (
	maxNodeCards        = 128
	maxRemovedNodeCards = 2048
)

// cardNote is an entry for the history of a card. The entry is written after the faults that the same command records.
type cardNote struct {
	card   cardKey
	kind   gpu.CardEntryKind
	text   string
	repair gpu.Repair
}

// cardKey is the key of a row in the table cards.
type cardKey struct{ uuid, node string }

func cardKeyOf(d *gpu.Device) cardKey { return cardKey{cmp.Or(d.Parent, d.UUID), d.Node} }

// noteDevice is called after each write of a device. A change of health is recorded at once, because one report can
// have a fault and its end. Everything else waits for updateAll.
func (t cardRules) noteDevice(old, now *gpu.Device) {
	if old != nil && now != nil && hasOnlyOtherHolders(old, now) {
		return
	}
	for _, d := range []*gpu.Device{old, now} {
		if d != nil {
			t.markStale(cardKeyOf(d))
		}
	}
	if old != nil && now != nil && (old.Reason != now.Reason || old.Severity != now.Severity) {
		t.record(cardKeyOf(now))
	}
}

// hasOnlyOtherHolders reports whether a write of a healthy device only gives it to a run or takes it away, as each start and
// each end does.
func hasOnlyOtherHolders(old, now *gpu.Device) bool {
	if old.Reason != "" || slices.Equal(old.Holders, now.Holders) {
		return false
	}
	same := *now
	same.Holders, same.State, same.Since = old.Holders, old.State, old.Since
	return reflect.DeepEqual(old, &same)
}

func (t cardRules) markStale(key cardKey) {
	if !slices.Contains(t.staleCards, key) {
		t.staleCards = append(t.staleCards, key)
	}
}

// updateAll is called at the end of a command. updateAll updates the histories and the notices of the written devices.
func (t cardRules) updateAll() {
	for _, key := range t.staleCards {
		t.record(key)
	}
	for _, note := range t.cardNotes {
		t.recordNote(note)
	}
	for _, key := range t.staleCards {
		t.review(key.uuid)
	}
	t.staleCards, t.cardNotes = nil, nil
}

// record makes a row agree with the device. A restored state is older than the histories, so a restore changes only the
// histories of devices that are gone.
func (t cardRules) record(key cardKey) {
	old, d, node := cards.Get(t, "id", key.uuid, key.node), devices.Get(t, "id", key.uuid), nodes.Get(t, "id", key.node)
	r := gpu.CardRecord{UUID: key.uuid, Node: key.node}
	if old != nil {
		r = *old
	}
	isNewFault := false
	switch isGone := d == nil || d.Node != key.node || d.Parent != "" || d.LeftHost; {
	case isGone && old == nil:
		return
	case node == nil:
		r.Leave("node removed from the cluster", t.at)
	case isGone:
		r.Leave("no longer detected by the driver", t.at)
	case t.replacement != nil, old == nil && (!isAcceptedGPU(node, d) || !t.makeRoom(node.ID)):
		return
	default:
		r.Describe(t.trustedInfo(d), node.Name, node.Facts.DriverVersion, t.at)
		if faults, isKnown := t.faultsOf(d, r.FaultEndedAt()); isKnown {
			isNewFault = r.SetFaults(faults, node.Stamp.BootID, t.at)
		}
	}
	if old == nil || !reflect.DeepEqual(old, &r) {
		cards.Put(t, &r)
	}
	if isNewFault {
		t.blameHostIfAllFail(key.node)
	}
}

// isAcceptedGPU reports whether the cluster believes a node's report of a GPU. Servers are trusted. The GPU of a worker
// must have been accepted, by a cluster admin or automatically. Without this check, a worker could add to the history of
// any card that is in no host at the moment.
func isAcceptedGPU(node *model.Node, d *gpu.Device) bool {
	return node.Role != model.NodeWorker ||
		node.Offers != nil && slices.ContainsFunc(node.Offers.Accepted, func(o model.Offer) bool { return o.GPU == d.UUID })
}

// trustedInfo returns the description of a GPU, without a serial number that another node has reported for another GPU.
// The GPUs of one board are always in the same host.
func (t cardRules) trustedInfo(d *gpu.Device) *gpu.Info {
	info := d.Info
	for r := range cards.Scan(t, "serial", info.Board.Serial) {
		if r.Node != d.Node && r.UUID != d.UUID {
			info.Board.Serial = ""
		}
	}
	return &info
}

// faultsOf returns the faults of a GPU and of its MIG devices, and their tests that have just failed. isKnown is false if
// the driver lists no GPU at all, or if a fault is older than endedAt, the end of the latest fault in the history. That
// happens after the restore of a snapshot.
func (t cardRules) faultsOf(d *gpu.Device, endedAt time.Time) (faults []gpu.Fault, isKnown bool) {
	if d.Missing {
		isListed := func(o *gpu.Device) bool { return !o.Missing }
		return []gpu.Fault{d.Problem()}, memdb.First(memdb.Filter(devices.Scan(t, "node", d.Node), isListed)) != nil
	}
	for _, part := range slices.AppendSeq([]*gpu.Device{d}, devices.Scan(t, "parent", d.UUID)) {
		if part.Node != d.Node || part.Missing || part.Reason == "" {
			continue
		}
		fault := gpu.Fault{Reason: part.Reason, Text: part.Text, Severity: part.Severity, Repair: part.Repair}
		// SingleGPUOnly is exempt: a link to another GPU can stay down after the end of the fault in the history.
		if fault.Severity != "" && fault.Severity != gpu.SingleGPUOnly && part.Since.Before(endedAt) {
			return nil, false
		}
		if !slices.ContainsFunc(faults, func(f gpu.Fault) bool { return f.Reason == part.Reason }) {
			faults = append(faults, fault)
		}
		// A failed test is added only beside a fault of the card itself. Otherwise the host or a link may be the cause.
		if v := part.HealthCheck; v != nil && v.HasFailed() && v.At.Equal(t.at) && part.Reason != gpu.ReasonHealthCheckFailed && fault.CountsAgainstCard() {
			faults = append(faults, gpu.Fault{Reason: gpu.ReasonHealthCheckFailed,
				Text: message.Plain("health check failed: " + v.Failure), Severity: part.Severity})
		}
	}
	return faults, true
}

// blameHostIfAllFail stops counting a fault against the cards if all cards of a host have just got the fault.
func (t cardRules) blameHostIfAllFail(node string) {
	installed := slices.Collect(memdb.Filter(cards.Scan(t, "node", node), (*gpu.CardRecord).IsInHost))
	if !gpu.AreFaultyTogether(installed, t.at) {
		return
	}
	for _, old := range installed {
		r := *old
		r.BlameHost()
		cards.Put(t, &r)
		t.markStale(cardKey{r.UUID, node})
	}
}

// addNote queues an entry for the history of a card. repair is empty unless the entry is about a repair.
func (t cardRules) addNote(d *gpu.Device, kind gpu.CardEntryKind, text string, repair gpu.Repair) {
	t.cardNotes = append(t.cardNotes, cardNote{cardKeyOf(d), kind, text, repair})
}

func (t cardRules) recordNote(note cardNote) {
	if old := cards.Get(t, "id", note.card.uuid, note.card.node); old != nil {
		r := *old
		r.AddEntry(note.kind, note.text, t.at)
		if note.kind == gpu.CardRepaired || note.repair == gpu.RepairReboot { // a repair can fail before its reset
			r.Entries[len(r.Entries)-1].Repair = note.repair
		}
		cards.Put(t, &r)
	}
}

// review gives a GPU the notice that its card should be replaced, or takes the notice away.
func (t cardRules) review(uuid string) {
	d := devices.Get(t, "id", uuid)
	if d == nil {
		return
	}
	card := &gpu.Card{}
	if r := cards.Get(t, "id", uuid, d.Node); r != nil && r.IsInHost() {
		card = CardOf(t, uuid, t.at)
	}
	if !d.ReviewAt.Equal(card.ReviewAt) {
		n := *d
		n.ReviewAt = card.ReviewAt
		t.devices.put(&n)
		d = &n
	}
	t.devices.setNotices(d, joinNotices(card.Notices(), d.Notices))
}

// joinNotices returns the notice about a replacement from the first list, and all other notices from the second list.
func joinNotices(ofCluster, ofNode []gpu.Notice) []gpu.Notice {
	isReplace := func(n gpu.Notice) bool { return n.Reason == gpu.ReasonReplace }
	others := slices.DeleteFunc(slices.Clone(ofNode), isReplace)
	if i := slices.IndexFunc(ofCluster, isReplace); i >= 0 {
		return slices.Insert(others, 0, ofCluster[i])
	}
	return others
}

func deviceReviewAt(d *gpu.Device) time.Time { return d.ReviewAt }

// tick reviews a card whose oldest fault has stopped counting.
func (t cardRules) tick(d *gpu.Device) {
	t.review(d.UUID)
}

// makeRoom reports whether a node may have one more row. If necessary, makeRoom deletes a row of the same node.
func (t cardRules) makeRoom(node string) bool { return t.trim(node, maxNodeCards-1) }

// trim deletes rows of cards that have left a node until the node has no more rows than most. Cards without faults are
// deleted first, in the order in which they have left. The result is false if too many rows remain.
func (t cardRules) trim(node string, most int) bool {
	rows := slices.Collect(cards.Scan(t, "node", node))
	excess := len(rows) - most
	if excess <= 0 {
		return true
	}
	left := slices.DeleteFunc(rows, (*gpu.CardRecord).IsInHost)
	slices.SortStableFunc(left, func(a, b *gpu.CardRecord) int {
		return cmp.Or(min(a.CountFaults(), 1)-min(b.CountFaults(), 1), a.LeftAt.Compare(b.LeftAt))
	})
	for _, r := range left[:min(excess, len(left))] {
		cards.Delete(t, r)
		t.markStale(cardKey{r.UUID, node})
	}
	return excess <= len(left)
}

// noteRemovedNode records that all cards have left a removed node, and keeps the rows of removed nodes within their
// bound. The node with the most rows loses rows first, so a hostile node that has reported many invented cards can't push
// out the histories of nodes with fewer cards.
func (t cardRules) noteRemovedNode(node string) {
	for r := range cards.Scan(t, "node", node) {
		t.record(cardKey{r.UUID, node})
	}
	counts, total := map[string]int{}, 0
	var removed []string
	for r := range cards.Scan(t, "node") {
		if nodes.Get(t, "id", r.Node) == nil {
			counts[r.Node]++
			removed, total = append(removed, r.Node), total+1
		}
	}
	for removed = slices.Compact(removed); total > maxRemovedNodeCards; total-- {
		largest := slices.MaxFunc(removed, func(a, b string) int { return counts[a] - counts[b] })
		counts[largest]--
		t.trim(largest, counts[largest])
	}
}

// restore keeps the histories of the present state, because a restore doesn't undo what has happened to a card.
func (t cardRules) restore(present View) {
	for n := range present.Nodes() {
		cards.DeleteAll(t, "node", n.ID)
	}
	for n := range removedNodes.Scan(present.txn, "id") {
		cards.DeleteAll(t, "node", n.Node)
	}
	for r := range cards.Scan(present.txn, "id") {
		cards.Put(t, r)
	}
	t.reviewAll()
}

// redate changes the times in histories that are in the future after the clock was set back.
func (t cardRules) redate(ahead time.Duration) {
	for old := range cards.Scan(t, "id") {
		r := *old
		r.Redate(t.at, ahead)
		if !reflect.DeepEqual(old, &r) {
			cards.Put(t, &r)
		}
	}
	t.reviewAll()
}

func (t cardRules) reviewAll() {
	for d := range devices.Scan(t, "id") {
		t.review(d.UUID)
	}
}

// CardOf returns the history of a GPU at a time; nil: there is none.
func CardOf(in memdb.Reader, uuid string, now time.Time) *gpu.Card {
	records := slices.Collect(cards.Scan(in, "id", uuid))
	if len(records) == 0 {
		return nil
	}
	return gpu.NewCard(records, now)
}

// Cards returns the histories of all GPUs by UUID, or only the histories with serial, if serial isn't empty.
func Cards(in memdb.Reader, serial string, now time.Time) iter.Seq[*gpu.Card] {
	rows := cards.Scan(in, "id")
	if serial != "" {
		rows = cards.Scan(in, "serial", serial)
	}
	return func(yield func(*gpu.Card) bool) {
		var last *gpu.Card
		for r := range rows {
			if last != nil && last.UUID == r.UUID {
				continue
			}
			last = CardOf(in, r.UUID, now)
			if (serial == "" || last.Board.Serial == serial) && !yield(last) {
				return
			}
		}
	}
}
