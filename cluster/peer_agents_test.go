package cluster

import (
	"context"
	"testing"

	"berth/model"
)

type fakeAgent struct{ model.NodeService }

func TestNodeServices(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		c := start(t, Config{Dir: t.TempDir()})
		_, err := c.Node(testNode)
		wantCode(t, err, model.CodeNotFound)
		c.withNode(0)
		_, err = c.Node(testNode)
		wantCode(t, err, model.CodeUnavailable)
		agent := &fakeAgent{}
		c.SetAgent(agent)
		if got, err := c.Node(testNode); err != nil || got != agent {
			t.Errorf("got %v, %v", got, err)
		}
	})
}

func TestHeartbeatsReachTheLeadersWork(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		var got []model.Heartbeat
		c := start(t, Config{Dir: t.TempDir(), OnHeartbeat: func(b model.Heartbeat) { got = append(got, b) }})
		if err := c.AgentServer(testNode).Heartbeat(context.Background(), model.Heartbeat{Node: testNode}); err != nil || len(got) != 1 {
			t.Errorf("%d beats came, %v", len(got), err)
		}
		wantCode(t, c.AgentServer(testNode).Heartbeat(context.Background(), model.Heartbeat{Node: "node-2"}), model.CodeDenied)
	})
}
