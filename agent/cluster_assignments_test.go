package agent

import (
	"testing"

	"berth/gpu"
	"berth/model"
)

func TestRestoredView(t *testing.T) {
	a := &Agent{view: clusterView{received: true, clusterID: "c", at: gpu.Epoch{Incarnation: 2, Index: 9}}}
	for _, test := range []struct {
		cluster     string
		incarnation uint64
		want        bool
	}{{"c", 2, false}, {"c", 3, true}, {"other", 2, true}} {
		if got := a.isRestored(&model.AssignmentView{Cluster: test.cluster, At: gpu.Epoch{Incarnation: test.incarnation}}); got != test.want {
			t.Errorf("cluster %s, incarnation %d: %v", test.cluster, test.incarnation, got)
		}
	}
}
