package leader

import (
	"slices"
	"sync"
	"time"

	"berth/internal/retry"
	"berth/model"
)

// unreachableAfter is the time without a heartbeat after which a node counts as
// unreachable: five intervals.
const unreachableAfter = 5 * model.HeartbeatInterval

// maxHeartbeatAge is the age up to which a heartbeat's timestamp may begin a run's first lease (the time that the run
// may live without contact to the cluster). A lease begins at the timestamp, so the run loses the time between the
// timestamp and the placement.
const maxHeartbeatAge = 2 * model.HeartbeatInterval

// maxBootsPerNode is the number of boots of one node whose latest heartbeats are
// stored. Heartbeats can arrive out of order, so only Node.PastBoots in the state tells which boots have ended.
const maxBootsPerNode = 4

// heartbeatTable has the latest heartbeats of each node. All methods are safe for
// concurrent use.
type heartbeatTable struct {
	boottime func() time.Duration // CLOCK_BOOTTIME of this server
	received chan struct{}        // signals a new heartbeat

	mu    sync.Mutex
	beats map[string][]receivedBeat // by node: the latest heartbeat of each boot, the newest last
}

// receivedBeat is a heartbeat with the time at which this server received it.
type receivedBeat struct {
	beat       model.Heartbeat
	receivedAt time.Duration // by this server's boot clock
	unanswered bool          // the leader hasn't yet checked whether to renew leases for this heartbeat
}

func newHeartbeatTable(boottime func() time.Duration) *heartbeatTable {
	return &heartbeatTable{boottime: boottime, received: make(chan struct{}, 1), beats: map[string][]receivedBeat{}}
}

// record stores a node's heartbeat. A heartbeat that is no newer than the stored one
// of the same boot was delivered late and is ignored.
func (h *heartbeatTable) record(beat model.Heartbeat) {
	h.mu.Lock()
	defer h.mu.Unlock()

	beats := h.beats[beat.Node]
	if i := slices.IndexFunc(beats, func(r receivedBeat) bool { return r.beat.Stamp.BootID == beat.Stamp.BootID }); i >= 0 {
		if beats[i].beat.Stamp.BoottimeMS >= beat.Stamp.BoottimeMS {
			return
		}
		beats = slices.Delete(beats, i, i+1)
	}

	beats = append(beats, receivedBeat{beat: beat, receivedAt: h.boottime(), unanswered: true})
	h.beats[beat.Node] = beats[max(0, len(beats)-maxBootsPerNode):]
	retry.Notify(h.received)
}

// recentStamp returns the timestamp of a node's latest heartbeat, for a lease that
// begins now; nil: the latest heartbeat is older than maxHeartbeatAge.
func (h *heartbeatTable) recentStamp(node *model.Node) *model.BootTimestamp {
	latest, ok := h.latest(node)
	if !ok || h.boottime()-latest.receivedAt > maxHeartbeatAge {
		return nil
	}
	return &latest.beat.Stamp
}

// latest returns the latest heartbeat of a node's present boot. Heartbeats of earlier
// boots were delivered late and are removed.
func (h *heartbeatTable) latest(node *model.Node) (latest receivedBeat, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	beats := h.beats[node.ID]
	isPast := func(r receivedBeat) bool { return slices.Contains(node.PastBoots, r.beat.Stamp.BootID) }
	if len(node.PastBoots) > 0 && slices.ContainsFunc(beats, isPast) {
		beats = slices.DeleteFunc(beats, isPast)
		h.beats[node.ID] = beats
	}

	if len(beats) == 0 {
		return receivedBeat{}, false
	}
	return beats[len(beats)-1], true
}

func (h *heartbeatTable) markAnswered(beat model.Heartbeat) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, r := range h.beats[beat.Node] {
		if r.beat.Stamp == beat.Stamp {
			h.beats[beat.Node][i].unanswered = false
		}
	}
}
