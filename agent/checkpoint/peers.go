package checkpoint

import (
	"maps"
	"slices"

	"berth/gpu"
)

// PeerNotices is the key in DeviceHealth.Notices for the notice that the host blocks copies between GPUs.
const PeerNotices = "peers"

// Peer is what the latest test of two GPUs has shown about copies between them.
type Peer struct {
	Works    bool `json:"works,omitempty"`
	IsStaged bool `json:"staged,omitempty"` // see gpu.HealthCheck.StagedPeers
	// IsBlocked reports that the copies fail because of the host, or that an operator has accepted the failure.
	IsBlocked bool `json:"blocked,omitempty"`
}

// SetPeer changes Peers, which copies of a TestHistory share.
func (t *TestHistory) SetPeer(uuid string, peer Peer) {
	peers := map[string]Peer{}
	maps.Copy(peers, t.Peers)
	peers[uuid] = peer
	t.Peers = peers
}

// BlockPeer stops counting the failed copies to a peer as a fault of the device.
func (h *DeviceHealth) BlockPeer(uuid string) {
	h.Test.SetPeer(uuid, Peer{IsBlocked: true})
	h.Test.FailedPeers = slices.DeleteFunc(slices.Clone(h.Test.FailedPeers), func(peer string) bool { return peer == uuid })
	if len(h.Test.FailedPeers) == 0 && h.HealthCheck.Reason == gpu.ReasonPeerCopiesFail {
		h.HealthCheck = gpu.Fault{}
	}
}
