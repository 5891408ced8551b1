package leader

import (
	"slices"
	"sync"
	"time"

	"berth/internal/retry"
	"berth/model"
)

// unreachableAfter is how long a node can go without a heartbeat before it counts as unreachable.
const unreachableAfter = 5 * model.HeartbeatInterval

// maxHeartbeatAge is how old a heartbeat may be and still start a run's first lease (the time that the run may
// continue without contacting the cluster). The lease counts from the heartbeat's timestamp, so the older the
// heartbeat, the less of the lease is left when the run is placed.
const maxHeartbeatAge = 2 * model.HeartbeatInterval

// maxBootsPerNode limits how many heartbeats the table keeps for a node. The table keeps one for each boot of the node,
// because heartbeats can arrive out of order, and only Node.PastBoots in the replicated state says which boots have
// ended.
const maxBootsPerNode = 4

// heartbeatTable holds each node's latest heartbeats, in the leader's memory. All methods are safe for concurrent use.
type heartbeatTable struct {
	boottime func() time.Duration // reads this server's CLOCK_BOOTTIME
	received chan struct{}        // signals a new heartbeat

	mu sync.Mutex
	// beats maps a node ID to the latest heartbeat from each of the node's boots, in order of arrival.
	beats map[string][]receivedBeat
}

// receivedBeat is a heartbeat with the time at which this server received it.
type receivedBeat struct {
	beat       model.Heartbeat
	receivedAt time.Duration // on this server's boot clock
	unanswered bool          // the leader hasn't yet checked whether to renew leases for this heartbeat
}

func newHeartbeatTable(boottime func() time.Duration) *heartbeatTable {
	return &heartbeatTable{boottime: boottime, received: make(chan struct{}, 1), beats: map[string][]receivedBeat{}}
}

// record stores a node's heartbeat. It ignores one that was delivered late, meaning that it's no newer than the
// stored heartbeat from the same boot.
func (h *heartbeatTable) record(beat model.Heartbeat) {
	h.mu.Lock()
	defer h.mu.Unlock()

	beats := h.beats[beat.Node]
	sameBoot := func(r receivedBeat) bool { return r.beat.Stamp.BootID == beat.Stamp.BootID }
	if i := slices.IndexFunc(beats, sameBoot); i >= 0 {
		if beats[i].beat.Stamp.BoottimeMS >= beat.Stamp.BoottimeMS {
			return
		}
		beats = slices.Delete(beats, i, i+1)
	}

	beats = append(beats, receivedBeat{beat: beat, receivedAt: h.boottime(), unanswered: true})
	if extra := len(beats) - maxBootsPerNode; extra > 0 {
		beats = beats[extra:]
	}
	h.beats[beat.Node] = beats
	retry.Notify(h.received)
}

// recentStamp returns the timestamp of a node's latest heartbeat, to start a new lease from. It returns nil if there
// has been no heartbeat within maxHeartbeatAge.
func (h *heartbeatTable) recentStamp(node *model.Node) *model.BootTimestamp {
	latest, ok := h.latest(node)
	if !ok || h.boottime()-latest.receivedAt > maxHeartbeatAge {
		return nil
	}
	return &latest.beat.Stamp
}

// latest returns the latest heartbeat from a node's current boot. It discards any from earlier boots, which must have
// been delivered late.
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

// markAnswered records that the leader has checked whether to renew leases for beat.
func (h *heartbeatTable) markAnswered(beat model.Heartbeat) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, r := range h.beats[beat.Node] {
		if r.beat.Stamp == beat.Stamp {
			h.beats[beat.Node][i].unanswered = false
		}
	}
}
