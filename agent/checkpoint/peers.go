package checkpoint

import (
	"maps"
	"slices"

	"berth/gpu"
)

// PeerNotices is the key in DeviceHealth.Notices for the notice that the host blocks copies between GPUs.
const PeerNotices = "peers"

// Peer is the result of the latest test of copying data between a GPU and one other GPU on the node, its peer.
type Peer struct {
	Works bool `json:"works,omitempty"`
	// IsStaged means that the driver offers no direct copies between the two, so data goes through host memory.
	IsStaged bool `json:"staged,omitempty"`
	// IsBlocked means that copies fail because of the host, or that an operator has accepted the failure.
	IsBlocked bool `json:"blocked,omitempty"`
}

// SetPeer stores the result for a peer. It clones t.Peers first, because copies of t share that map.
func (t *TestHistory) SetPeer(uuid string, peer Peer) {
	peers := map[string]Peer{}
	maps.Copy(peers, t.Peers)
	peers[uuid] = peer
	t.Peers = peers
}

// BlockPeer marks a peer as blocked, so that failed copies to it no longer count as a fault of this device.
func (h *DeviceHealth) BlockPeer(uuid string) {
	h.Test.SetPeer(uuid, Peer{IsBlocked: true})
	failed := slices.Clone(h.Test.FailedPeers)
	h.Test.FailedPeers = slices.DeleteFunc(failed, func(peer string) bool { return peer == uuid })
	if len(h.Test.FailedPeers) == 0 && h.HealthCheck.Reason == gpu.ReasonPeerCopiesFail {
		h.HealthCheck = gpu.Fault{}
	}
}
